// SPDX-License-Identifier: Apache-2.0
#include "doctor/diagnosis.h"

#include <algorithm>
#include <cstdint>
#include <utility>

#include "doctor/setup.h"
#include "doctor/sites.h"

namespace keyway::doctor {
namespace {

// Where a cause has its consequences: on its own subject, on the members of its site, or anywhere.
enum class Reach : uint8_t { kSubject, kSite, kCluster };

using CauseSet = __uint128_t;

template <typename... Causes>
constexpr CauseSet MakeCauseSet(Causes... causes) {
  static_assert(std::size(kFindingKinds) <= 128);
  return ((CauseSet{1} << static_cast<unsigned>(causes)) | ...);
}

struct Consequences {
  Cause cause;
  Reach reach;
  CauseSet effects;
};

constexpr CauseSet kUnsteadyService = MakeCauseSet(Cause::kMemberUnstable, Cause::kRequestsSlow);
constexpr CauseSet kSlowService =
    kUnsteadyService | MakeCauseSet(Cause::kMemberLagging, Cause::kReadsFailing, Cause::kRequestsFailing);
constexpr CauseSet kNoService = kSlowService | MakeCauseSet(Cause::kMemberCutOff, Cause::kPeerLinkDown);
constexpr CauseSet kNoBackup = MakeCauseSet(Cause::kBackupFailing, Cause::kBackupStale);
constexpr CauseSet kClosedService =
    kNoBackup | MakeCauseSet(Cause::kRequestsFailing, Cause::kRequestsSlow, Cause::kBackupUnattended,
                             Cause::kStoreNearQuota, Cause::kNotChecked);
constexpr CauseSet kLateReport = MakeCauseSet(Cause::kNotChecked);
constexpr CauseSet kSlowMachine = MakeCauseSet(Cause::kDiskSlow, Cause::kThreadSaturated);

// No chain of these rows may lead back to its start.
constexpr Consequences kConsequences[] = {
    {Cause::kClusterSplit, Reach::kCluster,
     kNoService | MakeCauseSet(Cause::kMemberUnreachable, Cause::kBackupAmbiguous, Cause::kStandbyUnusable,
                               Cause::kStandbyLagging, Cause::kSiteHasVoters, Cause::kLearnerNotPromoted)},
    {Cause::kPrimarySiteLost, Reach::kCluster, MakeCauseSet(Cause::kNoQuorum)},
    {Cause::kPrimarySiteLost, Reach::kSite, MakeCauseSet(Cause::kMemberDown)},
    {Cause::kAdoptionPending, Reach::kCluster, MakeCauseSet(Cause::kNoQuorum)},
    {Cause::kNoQuorum, Reach::kCluster,
     kNoService | kNoBackup |
         MakeCauseSet(Cause::kLearnerNotPromoted, Cause::kBackupUnattended, Cause::kNotChecked)},
    {Cause::kRestoreUnfinished, Reach::kCluster, kClosedService | MakeCauseSet(Cause::kNewClusterWaiting)},
    {Cause::kNewClusterWaiting, Reach::kCluster, kClosedService},
    {Cause::kClusterBeganEmpty, Reach::kCluster, MakeCauseSet(Cause::kBackupAmbiguous)},
    {Cause::kMemberDamaged, Reach::kSubject, kNoService},
    {Cause::kMemberDamaged, Reach::kCluster, kNoBackup | MakeCauseSet(Cause::kRequestsFailing)},
    {Cause::kMigrationFence, Reach::kCluster,
     kNoBackup | MakeCauseSet(Cause::kWayBackLost, Cause::kRequestsFailing)},
    {Cause::kDiskStalled, Reach::kSubject,
     kNoService | kSlowMachine | kNoBackup | MakeCauseSet(Cause::kCpuStarved)},
    {Cause::kDiskStalled, Reach::kCluster,
     kUnsteadyService | MakeCauseSet(Cause::kReadsFailing, Cause::kRequestsFailing)},
    {Cause::kDiskStalled, Reach::kSubject, MakeCauseSet(Cause::kPluginHung)},
    {Cause::kPluginHung, Reach::kSubject,
     kNoService | kLateReport |
         MakeCauseSet(Cause::kMemberUnreachable, Cause::kThreadSaturated, Cause::kAuditFailing)},
    {Cause::kStoreFull, Reach::kCluster, MakeCauseSet(Cause::kRequestsFailing)},
    {Cause::kMemberCutOff, Reach::kSubject, kSlowService},
    {Cause::kMemberDown, Reach::kSubject, MakeCauseSet(Cause::kPeerNotAccepting)},
    {Cause::kMemberCutOff, Reach::kSubject, MakeCauseSet(Cause::kPeerNotAccepting)},
    {Cause::kDiskUnusable, Reach::kSubject, MakeCauseSet(Cause::kCannotRestart)},
    {Cause::kReloadFailed, Reach::kSubject, MakeCauseSet(Cause::kCannotRestart)},
    {Cause::kCertificateRejected, Reach::kSubject, MakeCauseSet(Cause::kCannotRestart)},
    {Cause::kSiteFenced, Reach::kSite, MakeCauseSet(Cause::kSiteFenced)},
    {Cause::kMemoryExhausted, Reach::kSubject, MakeCauseSet(Cause::kRequestsFailing)},
    {Cause::kBackupUnusable, Reach::kCluster, kNoBackup},
    {Cause::kStandbyUnusable, Reach::kSite, kNoService | MakeCauseSet(Cause::kMemberDown)},
    {Cause::kCpuStarved, Reach::kSubject, kSlowService | kSlowMachine},
    {Cause::kMemberLagging, Reach::kSubject,
     kUnsteadyService |
         MakeCauseSet(Cause::kReadsFailing, Cause::kRequestsFailing, Cause::kLearnerNotPromoted)},
    {Cause::kReadsFailing, Reach::kSubject, kUnsteadyService | MakeCauseSet(Cause::kRequestsFailing)},
    {Cause::kStandbyLagging, Reach::kSite, MakeCauseSet(Cause::kMemberCutOff, Cause::kReadsFailing)},
    {Cause::kMemberRestarting, Reach::kCluster, kUnsteadyService},
    {Cause::kDiskSlow, Reach::kSubject, kUnsteadyService},
    {Cause::kRequestsDelayed, Reach::kCluster, MakeCauseSet(Cause::kRequestsSlow)},
    {Cause::kMemberUnstable, Reach::kSubject, MakeCauseSet(Cause::kRequestsSlow)},
    {Cause::kRequestsFailing, Reach::kSubject, MakeCauseSet(Cause::kRequestsSlow)},
    {Cause::kClusterSplit, Reach::kCluster, kLateReport},
    {Cause::kDiskStalled, Reach::kSubject, kLateReport},
    {Cause::kMemberCutOff, Reach::kSubject, kLateReport},
    {Cause::kSiteFenced, Reach::kSubject, kLateReport},
    {Cause::kStandbyUnusable, Reach::kSite, kLateReport},
    {Cause::kCpuStarved, Reach::kSubject, kLateReport},
    {Cause::kMemberLagging, Reach::kSubject, kLateReport},
    {Cause::kReadsFailing, Reach::kSubject, kLateReport},
    {Cause::kStandbyLagging, Reach::kSite, kLateReport},
    {Cause::kBackupUnattended, Reach::kCluster, kNoBackup | MakeCauseSet(Cause::kBackupDestinationDiffers)},
    {Cause::kBackupFailing, Reach::kCluster, MakeCauseSet(Cause::kBackupStale)},
};

std::string ExtractCommand(const std::string& advice) {
  const size_t begin = advice.find('`');
  if (begin == std::string::npos) return "";
  return advice.substr(begin + 1, advice.find('`', begin + 1) - begin - 1);
}

}  // namespace

std::string Diagnosis::WordAdvice(Cause cause, const std::string& subject, const std::string& advice) const {
  const bool is_member = std::ranges::count(survey_.members, subject, &MemberView::name) != 0;
  return AdaptAdvice(FindSetup(survey_, subject), cause, is_member ? subject : "", advice) + ".";
}

void Diagnosis::Add(Cause cause, const std::string& subject, const std::string& text,
                    const std::string& advice, const std::string& client) {
  keywaypb::Finding finding;
  finding.set_name(GetKind(cause).name);
  finding.set_severity(GetKind(cause).severity);
  finding.set_member(subject);
  finding.set_finding(text);
  finding.set_advice(WordAdvice(cause, subject, advice));
  finding.set_command(ExtractCommand(finding.advice()));
  finding.set_client(client);
  for (const keywaypb::Finding& known : survey_.known_findings) {
    if (known.name() == finding.name() && known.member() == subject) finding.set_since_ms(known.since_ms());
  }
  Include(GetKind(cause).promise);
  entries_.insert(std::ranges::upper_bound(entries_, cause, {}, &Entry::cause), {cause, std::move(finding)});
}

bool Diagnosis::Has(Cause cause, const std::string& subject) const {
  return std::ranges::any_of(
      entries_, [&](const Entry& one) { return one.cause == cause && one.finding.member() == subject; });
}

bool Diagnosis::Blame(Cause cause, Promise promise) {
  const auto entry = std::ranges::find(entries_, cause, &Entry::cause);
  if (entry != entries_.end()) entry->second_promise = promise;
  return entry != entries_.end();
}

void Diagnosis::Skip(std::initializer_list<Promise> promises, const std::string& reason) {
  for (const Promise promise : promises) skip_reasons_.at(static_cast<size_t>(promise)).insert(reason);
}

void Diagnosis::AddUnchecked(std::initializer_list<Promise> promises, const std::string& subject,
                             const std::string& text, const std::string& advice) {
  Skip(promises, subject + " " + text);
  const auto same = std::ranges::find_if(entries_, [&](const Entry& entry) {
    return entry.cause == Cause::kNotChecked && entry.finding.member() == subject;
  });
  if (same == entries_.end()) return Add(Cause::kNotChecked, subject, text, advice);
  keywaypb::Finding& finding = same->finding;
  finding.set_finding(finding.finding() + ". It also " + text);
  const std::string worded = WordAdvice(Cause::kNotChecked, subject, advice);
  if (finding.advice().find(worded) == std::string::npos) finding.set_advice(finding.advice() + " " + worded);
  finding.set_command(ExtractCommand(finding.advice()));
}

bool Diagnosis::Explains(const Entry& cause, const Entry& effect) const {
  const auto is_in_site = [&](const MemberView& member) {
    return member.name() == effect.finding.member() && NameSiteSubject(member.site) == cause.finding.member();
  };
  return std::ranges::any_of(kConsequences, [&](const Consequences& row) {
    if (row.cause != cause.cause || (row.effects & MakeCauseSet(effect.cause)) == 0) return false;
    if (row.reach == Reach::kSite) return std::ranges::any_of(survey_.members, is_in_site);
    return row.reach == Reach::kCluster || cause.finding.member() == effect.finding.member();
  });
}

const Diagnosis::Entry& Diagnosis::FindRootCause(const Entry& entry) const {
  const auto cause =
      std::ranges::find_if(entries_, [&](const Entry& other) { return Explains(other, entry); });
  return cause == entries_.end() ? entry : FindRootCause(*cause);
}

bool Diagnosis::Applies(Promise promise) const {
  return (promise != Promise::kBackup && promise != Promise::kStandby) || included_.contains(promise);
}

Report Diagnosis::Finish() const {
  Report report;
  report.notes = notes_;
  std::array<std::set<std::string>, std::size(kPromiseKinds) + 1> violations;
  for (const Entry& entry : entries_) {
    const Entry& root = FindRootCause(entry);
    if (&root == &entry) report.findings.push_back(entry.finding);
    for (const Promise promise : {GetKind(entry.cause).promise, entry.second_promise})
      violations.at(static_cast<size_t>(promise)).insert(root.finding.name());
  }
  for (size_t i = 0; i < std::size(kPromiseKinds); ++i) {
    if (!Applies(static_cast<Promise>(i))) continue;
    keywaypb::Check& check = report.checks.emplace_back();
    check.set_name(kPromiseKinds[i].name);
    check.set_promise(kPromiseKinds[i].text);
    if (!violations[i].empty()) {
      check.set_state("violated");
      check.set_detail(Joined(violations[i], ", "));
    } else {
      check.set_state(skip_reasons_[i].empty() ? "verified" : "could_not_run");
      check.set_detail(Joined(skip_reasons_[i], "; "));
    }
  }
  return report;
}

}  // namespace keyway::doctor
