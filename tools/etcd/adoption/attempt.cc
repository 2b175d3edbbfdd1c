// SPDX-License-Identifier: Apache-2.0
#include "adoption/attempt.h"

#include <algorithm>
#include <chrono>
#include <filesystem>
#include <format>
#include <future>
#include <random>
#include <thread>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "adoption/member_flags.h"
#include "adoption/obstacles.h"
#include "host/common/channel.h"
#include "host/system/service_manager.h"
#include "kernel/base/check.h"
#include "layout/disk_files.h"
#include "status/propagate.h"
#include "subprocess.h"

namespace keyway::etcd_flags {
namespace {

constexpr std::chrono::milliseconds kExchangeInterval{25};
// These count rounds of the exchange.
constexpr int kProgressRounds = 80, kReminderRounds = 400, kRefusalRounds = 80, kFirstNoticeRounds = 20;

uint64_t DrawNonzeroNumber() {
  std::random_device random;
  return std::uniform_int_distribution<uint64_t>(1)(random);
}

// The files' lengths count against the quota, also on a file system that compresses them.
uint64_t SumFileSizes(const std::string& directory) {
  uint64_t bytes = 0;
  std::error_code code;
  for (std::filesystem::recursive_directory_iterator at(directory, code), end; !code && at != end;
       at.increment(code)) {
    if (std::error_code ignored; at->is_regular_file(ignored)) bytes += at->file_size(ignored);
  }
  return bytes;
}

}  // namespace

AdoptionAttempt::AdoptionAttempt(const Settings& settings, const AdoptionFiles& files, AdoptionRecord* record)
    : settings_(settings),
      files_(files),
      record_(*record),
      number_(DrawNonzeroNumber()),
      directory_(files.GetAttemptDir(number_)) {}

absl::Status AdoptionAttempt::Prepare(const Outside& outside, const PrepareAttempt& prepare,
                                      const LogOutputs& log) {
  KW_RETURN_IF_ERROR(copy_.Open(MakeCopyOptions(settings_, files_)));
  own_ = copy_.report();
  own_.is_sealed = files_.IsSealed();
  std::vector<std::string> warnings = copy_.warnings();
  KW_RETURN_IF_ERROR(CheckFlags(settings_, copy_, &warnings));
  KW_RETURN_IF_ERROR(CheckNotEncrypting(outside.base));
  KW_RETURN_IF_ERROR(files_.CheckLeftovers());
  files_.DeleteAttempts();
  Plan plan;
  Settings planned = settings_;
  DataDir attempt_dir(directory_, "", "", "");
  Failure failure = PlanAttempt(outside, own_, directory_, &planned, &plan);
  if (failure.exit_code != 0) return absl::InvalidArgumentError(failure.text);
  if (const std::string error = attempt_dir.Prepare(plan); !error.empty())
    return absl::UnavailableError(error);
  if (failure = prepare(plan, &attempt_dir, planned.warnings); failure.exit_code != 0)
    return absl::InvalidArgumentError(failure.text);
  config_path_ = attempt_dir.ConfigPath();
  absl::StatusOr<MemberSummary> member = ReadMemberSummary(config_path_);
  if (!member.ok()) return member.status();
  member_ = *std::move(member);
  own_.token = plan.initial_cluster.token;
  OpenLogger(plan, log);
  WarnOf(warnings);
  // A sealed member may not hear the source's report again, so it keeps the members that it has learned.
  if (!own_.is_sealed || record_.phase != AdoptionPhase::kWaiting || record_.member_id != own_.member_id) {
    record_ = {.member_id = own_.member_id};
    record_.SetSource(own_);
  }
  source_last_ = own_.last;
  return OpenPorts(ParseLogLevel(plan.log_level));
}

// Operators decide by these few events whether etcd can be put back, so --log-level hides none of them.
void AdoptionAttempt::OpenLogger(const Plan& plan, const LogOutputs& log) {
  logger_.emplace(&clock_, std::min<uint32_t>(ParseLogLevel(plan.log_level), KW_LOG_INFO),
                  plan.log_format == "json" ? LogFormat::kJson : LogFormat::kConsole, log.Describe(nullptr));
}

void AdoptionAttempt::RepeatCommitEvent(const Outside& outside, const PrepareAttempt& prepare,
                                        const LogOutputs& log) {
  Plan plan;
  Settings planned = settings_;
  // The start that follows reports a fault of the flags or of the log. Until then, the event goes to standard error.
  if (PlanAttempt(outside, {.member_id = record_.member_id, .members = record_.members}, directory_, &planned,
                  &plan)
          .exit_code == 0) {
    (void)prepare(plan, nullptr, {});
  }
  OpenLogger(plan, log);
  LogCommit();
}

void AdoptionAttempt::LogCommit() {
  Log(&*logger_, KW_LOG_INFO, "adoption_committed",
      {{"source", HexId(record_.source_id)}, {"etcd_index", record_.etcd_index}});
}

absl::Status AdoptionAttempt::OpenPorts(uint32_t log_level) {
  exchange_.emplace(DrawNonzeroNumber(), &clock_, &*logger_, std::max<uint32_t>(log_level, KW_LOG_WARN));
  absl::Status status = exchange_->Start(config_path_, own_);
  if (status.ok()) status = exchange_->SetMembers(record_.members);
  // Only keywayd has the plugins of a statically linked distribution, and a single member can do without them.
  if (!status.ok() && (own_.members.size() > 1 || absl::IsUnavailable(status))) return status;
  kw_tls* const tls = exchange_->GetClientPortTls();
  status = probes_.Start(exchange_->client_urls(), tls);
  if (tls != nullptr) tls->release(tls);
  return status;
}

absl::Status AdoptionAttempt::Run() {
  while (record_.phase == AdoptionPhase::kWaiting) {
    const Reports reports = ExchangeReports();
    const Report& source = ChooseSource(reports);
    if (source.last > source_last_ && source.members.contains(own_.member_id)) {
      source_last_ = source.last;
      record_.SetSource(source);
      KW_RETURN_IF_ERROR(exchange_->SetMembers(source.members));
    }
    const Decision decision = Decide(own_.member_id, reports, exchange_->has_formed());
    if (decision.action == Action::kRefuse) {
      // The other members need this member's report to reach the same result.
      for (int i = 0; i < kRefusalRounds && own_.members.size() > 1; ++i) ExchangeReports();
      return absl::FailedPreconditionError(decision.reason);
    }
    if (const absl::Status status = TakeStep(decision, reports); !status.ok())
      own_.obstacle = std::string(status.message());
  }
  return own_.obstacle.empty() ? absl::OkStatus() : absl::UnavailableError(own_.obstacle);
}

Reports AdoptionAttempt::ExchangeReports() {
  std::this_thread::sleep_for(kExchangeInterval);
  ++round_;
  return exchange_->Exchange(own_);
}

absl::Status AdoptionAttempt::RunInBackground(const std::function<absl::Status()>& work,
                                              const std::function<void()>& show_progress) {
  std::future<absl::Status> result = std::async(std::launch::async, work);
  for (int i = 0; i == 0 || result.wait_for(std::chrono::seconds(0)) != std::future_status::ready; ++i) {
    if (i % kProgressRounds == 0) show_progress();
    ExchangeReports();
  }
  return result.get();
}

absl::Status AdoptionAttempt::TakeStep(const Decision& decision, const Reports& reports) {
  const Report& source = ChooseSource(reports);
  switch (decision.action) {
    case Action::kWait:
      ReportWait(decision.reason);
      return absl::OkStatus();
    case Action::kImport:
      return ImportAndHash(reports);
    case Action::kHash:
      return HashKeys(reports);
    case Action::kVerify:
      if (const auto names = ListUncomparedVoters(reports); !names.empty()) {
        WarnOf({absl::StrCat("the keys of ", absl::StrJoin(names, ", "),
                             " could not be compared, because that copy ends before the last compaction")});
      }
      if (source.member_id != own_.member_id) DiscardImport();
      return VerifyFit(source.import);
    case Action::kSeal:
    case Action::kCommit:
      KW_CHECK(source.import.id != 0 && own_.verified_import == source.import.id);
      record_.SetSource(source);
      if (decision.action == Action::kSeal) return SealDirectory();
      AgreeOnToken(reports);
      return Commit(number_);
    case Action::kJoin:
      // A learner may come after the others have started, and then knows only its own copy.
      if (absl::Status status = own_.is_sealed ? absl::OkStatus() : VerifyFit({}); !status.ok())
        return status;
      return Commit(0);
    case Action::kRefuse:
      break;
  }
  KW_UNREACHABLE();
}

void AdoptionAttempt::ReportWait(const std::string& reason) {
  probes_.SetActivity(reason);
  if (round_ < logged_round_ + (reason == logged_reason_ ? kReminderRounds : kFirstNoticeRounds)) return;
  logged_round_ = round_;
  logged_reason_ = reason;
  Log(&*logger_, KW_LOG_WARN, "adoption_waiting", {{"reason", reason}, {"sealed", own_.is_sealed}});
  // A playbook restarts the next member only after this one has started.
  TellServiceManager("READY=1\nSTATUS=not ready: " + reason);
}

void AdoptionAttempt::ShowActivity(const std::string& text) {
  probes_.SetActivity(text);
  TellServiceManager("EXTEND_TIMEOUT_USEC=60000000\nSTATUS=not ready: " + text);
}

void AdoptionAttempt::WarnOf(const std::vector<std::string>& warnings) {
  for (const std::string& text : warnings) Log(&*logger_, KW_LOG_WARN, "adoption_warning", {{"text", text}});
}

absl::Status AdoptionAttempt::ImportAndHash(const Reports& reports) {
  DiscardImport();
  // A disk that runs full could harm other services. The estimate is lowered, because the real size decides.
  if (IsEstimateClose(member_)) {
    ImportedData least = EstimateImport(copy_.EstimateStore(), member_);
    least = {.store_bytes = least.store_bytes / 10 * 8};
    KW_RETURN_IF_ERROR(CheckSpace(least, SpaceUse::kImport, files_));
  }
  // The hash runs beside the import, so that the database is read from the disk once.
  auto fingerprints =
      std::async(std::launch::async, [this, ranges = ListMissingFingerprints(own_.member_id, reports)] {
        return copy_.ComputeFingerprints(ranges);
      });
  const uint64_t term = FindHighestTerm(reports);
  const auto import_and_wait = [&] {
    absl::Status status = RunImport(term);
    fingerprints.wait();
    return status;
  };
  const absl::Status status = RunInBackground(import_and_wait, [this] {
    const uint64_t written_bytes = layout::MeasureDirectoryBytes(directory_ + "/storage");
    Log(&*logger_, KW_LOG_INFO, "adoption_importing",
        {{"database_bytes", copy_.database_bytes()}, {"written_bytes", written_bytes}});
    ShowActivity(absl::StrCat("importing etcd's database of ", FormatMegabytes(copy_.database_bytes()),
                              ", with ", FormatMegabytes(written_bytes), " written"));
  });
  const absl::StatusOr<std::vector<StoreFingerprint>> computed = fingerprints.get();
  if (!status.ok() || !computed.ok()) return status.ok() ? computed.status() : status;
  std::ranges::copy(*computed, std::back_inserter(own_.fingerprints));
  own_.import = {.id = DrawNonzeroNumber(),
                 .term = term,
                 .store_bytes = SumFileSizes(directory_ + "/storage"),
                 .log_bytes = SumFileSizes(directory_ + "/log"),
                 .engine = member_.store_plugin};
  return absl::OkStatus();
}

absl::Status AdoptionAttempt::RunImport(uint64_t term) const {
  const Report& own = copy_.report();
  protocol::Adopt adopt = copy_.DescribeImport();
  adopt.term = term;
  for (const auto& [name, id] : NameMembers(own.members, own.member_id, settings_.Value("name"))) {
    const EtcdMember& member = own.members.at(id);
    adopt.members.push_back({id, member.is_learner, !member.name.empty(), member.client_urls});
  }
  std::vector<std::string> environment = CurrentEnvironment();
  std::erase_if(environment, [](const std::string& one) {
    return one.starts_with("ETCDCTL_") || one.starts_with("KEYWAYCTL_");
  });
  const ProgramResult result = RunSibling(
      "keywayd", {std::format("{}0", protocol::kRequestFlag)}, environment,
      protocol::Frame(
          protocol::Encode(protocol::Request{.config_file = config_path_, .work = std::move(adopt)})));
  if (result.exit_code != 0)
    return absl::AbortedError("the import failed: " + std::string(TrimSpace(result.errors)));
  for (const char* kind : {"storage", "log"}) {
    if (std::error_code code; !std::filesystem::exists(directory_ + "/" + kind, code))
      return absl::FailedPreconditionError(
          absl::StrCat("the [", kind, "] plugin has no option `dir`. Use `keywayctl migrate`"));
  }
  return absl::OkStatus();
}

void AdoptionAttempt::DiscardImport() {
  own_.import = {};
  std::error_code ignored;  // The next import refuses what is left.
  for (const char* kind : {"/storage", "/log"}) std::filesystem::remove_all(directory_ + kind, ignored);
}

absl::Status AdoptionAttempt::HashKeys(const Reports& reports) {
  absl::StatusOr<std::vector<StoreFingerprint>> computed;
  const auto compute = [&, ranges = ListMissingFingerprints(own_.member_id, reports)] {
    computed = copy_.ComputeFingerprints(ranges);
    return computed.status();
  };
  absl::Status status =
      RunInBackground(compute, [this] { ShowActivity("hashing etcd's keys to compare the copies"); });
  if (status.ok()) std::ranges::copy(*computed, std::back_inserter(own_.fingerprints));
  return status;
}

absl::Status AdoptionAttempt::VerifyFit(const ImportedData& import) {
  // The size with another engine says little about this member's.
  const StoreEstimate store = copy_.EstimateStore();
  const ImportedData data = import.engine == member_.store_plugin ? import : EstimateImport(store, member_);
  std::vector<std::string> warnings;
  absl::Status status =
      CheckQuota(settings_, data, EstimateGrowth(store, copy_.database_bytes(), member_), member_, &warnings);
  status.Update(
      CheckSpace(data, own_.import.id != 0 ? SpaceUse::kInstallImport : SpaceUse::kReceiveSnapshot, files_));
  WarnOf(warnings);
  if (status.ok()) own_.verified_import = import.id;
  return status;
}

// The other members learn the token from this one when they join.
void AdoptionAttempt::AgreeOnToken(const Reports& reports) {
  const Report& chosen = ChooseToken(reports);
  record_.token = chosen.token == own_.token ? "" : chosen.token;
  if (record_.token.empty()) return;
  WarnOf({"the members' values of --initial-cluster-token differ. The cluster uses that of " +
          record_.members.at(chosen.member_id).name});
}

absl::Status AdoptionAttempt::SealDirectory() {
  absl::Status status = files_.Save(record_);
  if (status.ok()) status = files_.Seal();
  own_.is_sealed = status.ok();
  if (status.ok()) Log(&*logger_, KW_LOG_INFO, "adoption_sealed", {});
  return status;
}

absl::Status AdoptionAttempt::Commit(uint64_t imported_attempt) {
  KW_CHECK(imported_attempt == 0 ? exchange_->has_formed() : own_.import.id != 0);
  KW_RETURN_IF_ERROR(own_.is_sealed ? absl::OkStatus() : SealDirectory());
  KW_CHECK(files_.IsSealed());
  // The phase stays if saving fails, because the file may be committed even so, and then needs the import.
  record_.phase = AdoptionPhase::kCommitted;
  record_.imported_attempt = imported_attempt;
  record_.flags_checksum = ChecksumMemberFlags(settings_);
  KW_RETURN_IF_ERROR(files_.Save(record_));
  LogCommit();
  return absl::OkStatus();
}

}  // namespace keyway::etcd_flags
