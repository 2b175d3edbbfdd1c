// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/cluster/cluster_upgrade.h"

#include <algorithm>
#include <format>
#include <utility>

#include "kernel/state/proposal.h"

namespace keyway::core {
namespace {

// These times are in election timeouts. Within the first, a cluster that has reached the floor refuses an old member.
constexpr uint64_t kOldMemberElections = 3;
constexpr uint64_t kFloorLogElections = 10;

std::string NameMember(const Member& member) {
  // The text of an error has 240 bytes, and a name may be longer.
  constexpr size_t kNameBytesMax = 64;
  return member.name.empty() ? HexId(member.id) : member.name.substr(0, kNameBytesMax);
}

}  // namespace

ClusterUpgrade::ClusterUpgrade(const Parts& parts, MetricsRegistry* metrics)
    : parts_(parts),
      version_gauge_(
          metrics->Gauge("keyway_cluster_version", "The cluster version that this member has applied.")) {
  Set(metrics->Gauge("keyway_cluster_version_supported",
                     "The newest cluster version that this member supports."),
      parts.self->supported_version);
}

// ---- the members' reports --------------------------------------------------------------------------------

uint64_t ClusterUpgrade::election_ms() const {
  return uint64_t{parts_.self->config.election_ticks} * parts_.self->config.tick_ms;
}

Peers::Versions ClusterUpgrade::VersionsOf(uint64_t member) const {
  if (member != parts_.self->identity.member_id) return parts_.peers->VersionsOf(member);
  return {.report = parts_.peers->OwnReport(), .is_current = true};
}

// A cluster that waits for its restore needs the newest version, even if a machine is permanently lost.
bool ClusterUpgrade::IsLeftOut(const Member& member) const {
  return parts_.state->closure.is_waiting() && member.incarnation == 0 &&
         VersionsOf(member.id).report.supported == 0;
}

ClusterUpgrade::Survey ClusterUpgrade::SurveyMembers() const {
  Survey survey;
  uint32_t bootstrapped_with = UINT32_MAX;
  for (const auto& [id, member] : parts_.state->members.members()) {
    if (IsLeftOut(member)) continue;
    const auto [report, is_current] = VersionsOf(id);
    if (survey.oldest == nullptr || report.supported < survey.common) {
      survey.common = report.supported;
      survey.oldest = &member;
    }
    if (!is_current) survey.absent = &member;
    survey.newest = std::max(survey.newest, report.supported);
    survey.is_manual = survey.is_manual || report.finalize_after_ms == 0;
    survey.delay_ms = std::max(survey.delay_ms, report.finalize_after_ms);
    // Members may join before the first finalization, as they do after a restore or a migration's copy on one member.
    // They delay it only if they leave finalizing to the operator.
    const bool has_joined = member.is_learner || report.bootstrapped_with == 0;
    if (!has_joined || report.finalize_after_ms == 0)
      bootstrapped_with = std::min(bootstrapped_with, report.bootstrapped_with);
  }
  survey.is_new_cluster = bootstrapped_with != UINT32_MAX && bootstrapped_with >= survey.common;
  return survey;
}

uint32_t ClusterUpgrade::StateOf(const Survey& survey) const {
  if (survey.newest <= version()) return KW_UPGRADE_NONE;
  if (survey.common <= version() || survey.absent != nullptr) return KW_UPGRADE_BLOCKED;
  return survey.is_manual && !survey.is_new_cluster ? KW_UPGRADE_MANUAL : KW_UPGRADE_SCHEDULED;
}

uint64_t ClusterUpgrade::MsUntilDue(const Survey& survey) const {
  if (survey.is_new_cluster) return 0;
  const uint64_t waited_ms = survey.common == common_version_ ? parts_.self->now_ms() - common_since_ms_ : 0;
  return survey.delay_ms - std::min(survey.delay_ms, waited_ms);
}

// The delay restarts when a member is rolled back or added. A member that is only unreachable does not restart it.
void ClusterUpgrade::NoteCommonVersion(const Survey& survey) {
  if (std::exchange(common_version_, survey.common) == survey.common) return;
  common_since_ms_ = parts_.self->now_ms();
  if (survey.common <= std::max(version(), floor_version()) || survey.is_new_cluster) return;
  Log(parts_.self->logger, KW_LOG_INFO, "upgrade_ready",
      {{"cluster_version", version()},
       {"target_version", survey.common},
       {"finalize_after_ms", survey.is_manual ? 0 : survey.delay_ms},
       {"hint",
        "a member can be rolled back until the upgrade is finalized; `keywayctl cluster finalize` does that "
        "now"}});
}

// ---- requests --------------------------------------------------------------------------------------------

void ClusterUpgrade::AnswerVersions(Answer answer) const {
  ReplyPtr reply = answer.NewReply();
  Arena& arena = reply->arena;
  const Survey survey = SurveyMembers();
  auto* const versions = arena.New<kw_versions>();
  versions->size = sizeof *versions;
  versions->upgrade = StateOf(survey);
  versions->cluster_version = version();
  versions->target_version = survey.common > version() ? survey.common : std::max(survey.newest, version());
  if (versions->upgrade == KW_UPGRADE_SCHEDULED) versions->finalize_in_ms = MsUntilDue(survey);

  auto* const members = arena.NewArray<kw_member_version>(parts_.state->members.members().size());
  for (const auto& [id, member] : parts_.state->members.members()) {
    const auto [report, is_current] = VersionsOf(id);
    members[versions->member_count++] = {id, arena.CopyOf(member.name), report.supported,
                                         is_current ? 1U : 0U};
  }
  versions->members = members;

  auto* const features = arena.NewArray<kw_feature>(std::size(kFeatures));
  for (const Feature& feature : kFeatures) {
    features[versions->feature_count++] = {arena.CopyOf(feature.name), feature.cluster_version, 0};
  }
  versions->features = features;
  reply->versions = versions;
  answer.Ok(std::move(reply));
}

std::string ClusterUpgrade::ExplainBlock(const Survey& survey) const {
  const std::string failed = "cannot finalize the upgrade: member ";
  if (survey.common != 0 && survey.common <= version()) {
    return failed + NameMember(*survey.oldest) + " supports only cluster version " +
           std::to_string(survey.common) + ". Upgrade Keyway on that member, or remove it from the cluster";
  }
  return failed + NameMember(survey.absent != nullptr ? *survey.absent : *survey.oldest) +
         " is unreachable. Start it with the new release, or remove it from the cluster";
}

void ClusterUpgrade::Finalize(Answer answer) {
  const Survey survey = SurveyMembers();
  const uint32_t state = StateOf(survey);
  if (state == KW_UPGRADE_NONE) return AnswerVersions(std::move(answer));
  if (state == KW_UPGRADE_BLOCKED)
    return answer.Fail(Failure(KW_DETAIL_UPGRADE_NOT_READY), ExplainBlock(survey));
  // From here on the outcome is unknown until it succeeds, so the only failure is the usual timeout.
  waiters_.push_back({std::move(answer), survey.common});
  if (waiters_.size() == 1) parts_.peers->RequestFinalization();
}

void ClusterUpgrade::AnswerWaiters() {
  for (Waiter& waiter : waiters_) {
    if (waiter.answer && waiter.answer.IsLeft()) waiter.answer.Fail(kLeft);
    if (waiter.answer && version() >= waiter.version) AnswerVersions(std::move(waiter.answer));
  }
  std::erase_if(waiters_, [](const Waiter& waiter) { return !waiter.answer; });
}

// ---- finalization ----------------------------------------------------------------------------------------

void ClusterUpgrade::Step() {
  if (!waiters_.empty()) AnswerWaiters();
  const bool is_requested = parts_.peers->TakeFinalizationRequest() || !waiters_.empty();
  is_new_cluster_ = false;
  if (version() >= parts_.self->supported_version || parts_.state->is_partial || is_closed_) return;
  const Survey survey = SurveyMembers();
  NoteCommonVersion(survey);
  const uint32_t state = StateOf(survey);
  is_new_cluster_ = state == KW_UPGRADE_SCHEDULED && survey.is_new_cluster;
  if (is_new_cluster_ && parts_.raft->leader() != 0)
    finalizing_until_ms_ = std::min(finalizing_until_ms_, parts_.self->now_ms() + 2 * election_ms());
  if (version() < floor_version()) {
    if (parts_.raft->committed_in_term() && parts_.peers->FindMemberBelowFloor() == 0)
      ProposeVersion(floor_version());
    return;
  }
  const bool is_possible = state == KW_UPGRADE_SCHEDULED || state == KW_UPGRADE_MANUAL;
  if (!is_possible || !parts_.raft->committed_in_term()) {
    challenge_ = 0;
    return;
  }
  StepAsLeader(survey, is_requested);
}

void ClusterUpgrade::StepAsLeader(const Survey& survey, bool is_requested) {
  raft::Raft& raft = *parts_.raft;
  const uint64_t now_ms = parts_.self->now_ms();
  if (now_ms >= next_round_ms_ || raft.term() != challenge_term_) challenge_ = 0;
  const bool is_due = survey.is_new_cluster || (!survey.is_manual && MsUntilDue(survey) == 0);
  if (challenge_ == 0 && (is_due || is_requested) && now_ms >= next_round_ms_) {
    challenge_ = parts_.self->random() | 1;
    challenge_term_ = raft.term();
    next_round_ms_ = now_ms + election_ms();
    parts_.peers->SendChallenge(challenge_);
  }
  if (challenge_ != 0 && HaveAllConfirmed() && ProposeVersion(survey.common)) challenge_ = 0;
}

// Raft refuses the entry while another configuration entry is pending. A later step then sees the result of that one.
bool ClusterUpgrade::ProposeVersion(uint32_t version) {
  std::string command;
  EncodeClusterVersionProposal(version, &command);
  return parts_.raft->ProposeConfiguration(SharedBytes::Copy(command)) != 0;
}

bool ClusterUpgrade::HaveAllConfirmed() const {
  const auto& members = parts_.state->members.members();
  return std::all_of(members.begin(), members.end(), [this](const auto& item) {
    return item.first == parts_.self->identity.member_id || IsLeftOut(item.second) ||
           VersionsOf(item.first).report.confirms == challenge_;
  });
}

// Hellos may be lost, so this repeats them once in each election timeout.
void ClusterUpgrade::Tick(bool is_caught_up) {
  Set(version_gauge_, version());
  if (version() < floor_version()) StopIfMemberIsBelowFloor(is_caught_up);
  const Self& self = *parts_.self;
  if (self.ticks % self.config.election_ticks != 0) return;
  if (!waiters_.empty()) parts_.peers->RequestFinalization();
  if (version() < floor_version()) AskLeaderForFloor(is_caught_up);
  for (const auto& [id, member] : parts_.state->members.members()) {
    const auto [report, is_current] = VersionsOf(id);
    // A member that is too old answers with a hello, and is then refused.
    const bool is_unsettled = !is_current || report.supported < self.supported_version;
    if (is_unsettled && parts_.peers->IsConnected(id)) parts_.peers->SendHello(id);
  }
}

void ClusterUpgrade::Close() {
  is_closed_ = true;
  parts_.peers->StopConfirming();
}

// ---- the floor -------------------------------------------------------------------------------------------

void ClusterUpgrade::StopIfMemberIsBelowFloor(bool is_caught_up) {
  const uint64_t member = parts_.peers->FindMemberBelowFloor();
  // The rest of the leader's log may raise the version.
  const bool is_catching_up = parts_.raft->leader() != 0 && !is_caught_up;
  old_member_ticks_ = member == 0 || is_catching_up ? 0 : old_member_ticks_ + 1;
  if (old_member_ticks_ <= kOldMemberElections * parts_.self->config.election_ticks) return;
  parts_.self->Fail(
      std::format(
          "member {} runs a release that supports only cluster version {}, and this release works only with "
          "members that support version {}. Upgrade all members to Keyway 0.8 and run `keywayctl cluster "
          "finalize` first, or stop all members and start them with this release. Keep the data directories",
          HexId(member), VersionsOf(member).report.supported, floor_version()),
      FailureReason::kFormatTooNew);
}

// A leader of this release is never asked. It would finalize its own version, and so end the way back.
void ClusterUpgrade::AskLeaderForFloor(bool is_caught_up) {
  const auto [leader, is_current] = VersionsOf(parts_.raft->leader());
  if (!is_caught_up || is_closed_ || !is_current || leader.supported != floor_version()) return;
  parts_.peers->RequestFinalization();
  if (++floor_requests_ % kFloorLogElections != 0) return;
  Log(parts_.self->logger, KW_LOG_WARN, "upgrade_required",
      {{"reason", std::format("the cluster is at version {}, and this release serves only from version {} "
                              "on. The leader runs the previous release, which finalizes only while all "
                              "members run. Start or remove the members that are down, or upgrade all voters",
                              version(), floor_version())}});
}

}  // namespace keyway::core
