// SPDX-License-Identifier: Apache-2.0
#include "adoption/adoption.h"

#include <sys/stat.h>

#include <chrono>
#include <filesystem>
#include <future>
#include <random>
#include <thread>

#include "absl/strings/str_cat.h"
#include "adoption/adoption_files.h"
#include "adoption/etcd_copy.h"
#include "adoption/exchange.h"
#include "base_file.h"
#include "host/system/real_clock.h"
#include "host/system/service_manager.h"
#include "host/system/stderr_logger.h"
#include "layout/disk_files.h"
#include "subprocess.h"

namespace keyway::etcd_flags {
namespace {

constexpr std::chrono::milliseconds kExchangeInterval{50};
// These count rounds of the exchange.
constexpr int kProgressRounds = 40, kReminderRounds = 200, kRefusalRounds = 40, kFirstNoticeRounds = 10;

uint64_t ChecksumMemberFlags(const Settings& settings) {
  const std::string text =
      settings.Value("initial-cluster") + " " + settings.Value("initial-advertise-peer-urls");
  return kw_crc32c(0, text.data(), text.size());
}

// Returns the members' IDs by the names that they get in the configuration. etcd allows duplicate names.
std::map<std::string, uint64_t> NameMembers(const EtcdMembers& members, uint64_t own_id,
                                            const std::string& own_name) {
  std::map<std::string, uint64_t> ids;
  for (const auto& [id, member] : members) {
    const std::string& name = member.name;
    const bool is_usable = !name.empty() && name != own_name && !ids.contains(name) &&
                           name.find_first_of("=, ") == std::string::npos;
    const std::string other_name = is_usable ? name : HexId(id);
    ids[id == own_id ? own_name : other_name] = id;
  }
  return ids;
}

void SetInitialCluster(const EtcdMembers& members, uint64_t own_id, Settings* settings) {
  std::vector<Member> list;
  for (const auto& [name, id] : NameMembers(members, own_id, settings->Value("name")))
    list.push_back({name, members.at(id).peer_urls});
  settings->given["initial-cluster"] = {FormatMembers(list), "etcd's member list"};
  for (const char* flag : {"discovery-srv", "discovery-endpoints", "discovery-token"})
    settings->given.erase(flag);
}

// The attempt gets a data directory of its own, so that nothing of etcd's changes before the commit.
Failure PlanAttempt(Settings settings, Outside outside, const Report& own, const std::string& directory,
                    Plan* plan) {
  SetInitialCluster(own.members, own.member_id, &settings);
  settings.given["initial-cluster-state"] = {"existing", "--adopt-etcd-data"};
  settings.given["data-dir"] = {directory, "--adopt-etcd-data"};
  settings.given.erase("wal-dir");
  for (base_config::Section& section : outside.base.sections) {
    if (section.name == "storage" || section.name == "log")
      std::erase_if(section.options, [](const base_config::Option& option) { return option.name == "dir"; });
  }
  return MakePlan(&settings, outside, plan);
}

uint64_t DrawNonzeroNumber() {
  std::random_device random;
  return std::uniform_int_distribution<uint64_t>(1)(random);
}

// One process's attempt to reach the commit point. It belongs to the main thread.
class AdoptionAttempt {
 public:
  // The arguments must outlive this object.
  AdoptionAttempt(const Settings& settings, const AdoptionFiles& files, AdoptionRecord* record)
      : settings_(settings), files_(files), record_(*record), directory_(files.GetAttemptDir(number_)) {}

  absl::Status Prepare(const Outside& outside, const PrepareAttempt& prepare, const LogOutputs& log) {
    absl::StatusOr<Report> report = copy_.Open(files_.GetDatabasePath(), files_.wal_dir());
    if (!report.ok()) return report.status();
    own_ = *std::move(report);
    own_.is_sealed = files_.IsSealed();
    KeepPossibleCommits(record_.source, &own_);
    if (settings_.IsOn("force-new-cluster") && own_.members.size() > 1)
      return absl::InvalidArgumentError("--force-new-cluster is set. Remove it, or run etcd with it first");
    if (absl::Status status = files_.Begin(copy_.database_bytes()); !status.ok()) return status;
    Plan plan;
    DataDir attempt_dir(directory_, directory_ + "/storage", "", "");
    Failure failure = PlanAttempt(settings_, outside, own_, directory_, &plan);
    if (failure.exit_code != 0) return absl::InvalidArgumentError(failure.text);
    if (const std::string error = attempt_dir.Prepare(plan); !error.empty())
      return absl::UnavailableError(error);
    if (failure = prepare(plan, attempt_dir); failure.exit_code != 0)
      return absl::InvalidArgumentError(failure.text);
    config_path_ = attempt_dir.ConfigPath();
    log.Export(nullptr);
    logger_.emplace(&clock_, ParseLogLevel(plan.log_level),
                    plan.log_format == "json" ? LogFormat::kJson : LogFormat::kConsole, GetLogOutputs());
    // A sealed member may not hear the source's report again, so it keeps the members that it has learned.
    if (!own_.is_sealed || record_.phase != AdoptionPhase::kWaiting || record_.member_id != own_.member_id)
      record_ = {.member_id = own_.member_id, .source = own_};
    if (own_.commit_index_max > own_.applied_index) {  // The next attempt must know of the unclean stop.
      if (absl::Status status = files_.Save(record_); !status.ok()) return status;
    }
    exchange_.emplace(DrawNonzeroNumber(), &clock_, &*logger_);
    if (own_.members.size() == 1) return absl::OkStatus();
    const absl::Status status = exchange_->Start(config_path_, own_);
    return status.ok() ? exchange_->SetMembers(record_.source.members) : status;
  }

  absl::Status Run() {
    absl::Status status;
    while (status.ok() && record_.phase == AdoptionPhase::kWaiting) {
      const Reports reports = ExchangeReports();
      if (const Report& source = ChooseSource(reports); source.applied_index > record_.source.applied_index) {
        record_.source = source;
        status = exchange_->SetMembers(source.members);
      }
      if (status.ok()) status = TakeStep(Decide(own_.member_id, reports, exchange_->has_formed()));
    }
    return status;
  }

 private:
  Reports ExchangeReports() {
    std::this_thread::sleep_for(kExchangeInterval);
    ++round_;
    return exchange_->Exchange(own_);
  }

  absl::Status TakeStep(const Decision& decision) {
    switch (decision.action) {
      case Action::kWait:
        ReportWait(decision.reason);
        return absl::OkStatus();
      case Action::kImport:
        return ImportDatabase();
      case Action::kSeal:
        return SealDirectory();
      case Action::kCommit:
        return Commit(number_);
      case Action::kJoin:
        return Commit(0);
      case Action::kRefuse:
        // The other members need this member's report to reach the same result.
        for (int i = 0; i < kRefusalRounds && own_.members.size() > 1; ++i) ExchangeReports();
    }
    return absl::FailedPreconditionError(decision.reason);
  }

  void ReportWait(const std::string& reason) {
    if (round_ < logged_round_ + (reason == logged_reason_ ? kReminderRounds : kFirstNoticeRounds)) return;
    logged_round_ = round_;
    logged_reason_ = reason;
    Log(&*logger_, KW_LOG_WARN, "adoption_waiting", {{"reason", reason}, {"sealed", own_.is_sealed}});
    // A playbook restarts the next member only after this one has started.
    TellServiceManager("READY=1\nSTATUS=not ready: " + reason);
  }

  absl::Status ImportDatabase() {
    std::string ids = absl::StrCat("KEYWAY_INTERNAL_ADOPTED_IDS=", own_.cluster_id);
    for (const auto& [name, id] : NameMembers(own_.members, own_.member_id, settings_.Value("name")))
      absl::StrAppend(&ids, " ", id, own_.members.at(id).is_learner ? " 1" : " 0");
    std::vector<std::string> environment = CurrentEnvironment();
    std::erase_if(environment, [](const std::string& one) {
      return one.starts_with("ETCDCTL_") || one.starts_with("KEYWAYCTL_");
    });
    environment.push_back(ids);
    std::future<ProgramResult> import_result = std::async(std::launch::async, [&] {
      return RunSibling(
          "keywayctl",
          {"import", "--skip-log-check", "--config", config_path_, "--", files_.GetDatabasePath()},
          environment);
    });
    for (int i = 0; i == 0 || import_result.wait_for(std::chrono::seconds(0)) != std::future_status::ready;
         ++i) {
      if (i % kProgressRounds == 0) {
        Log(&*logger_, KW_LOG_INFO, "adoption_importing",
            {{"database_bytes", copy_.database_bytes()},
             {"written_bytes", layout::MeasureDirectoryBytes(directory_ + "/storage")}});
        TellServiceManager("EXTEND_TIMEOUT_USEC=60000000\nSTATUS=not ready: importing etcd's database");
      }
      ExchangeReports();
    }
    const ProgramResult result = import_result.get();
    if (result.exit_code != 0)
      return absl::AbortedError("the import failed: " + std::string(TrimSpace(result.errors)));
    for (const char* kind : {"storage", "log"}) {
      if (std::error_code code; !std::filesystem::exists(directory_ + "/" + kind, code))
        return absl::FailedPreconditionError(
            absl::StrCat("the [", kind, "] plugin has no option `dir`. Use `keywayctl migrate`"));
    }
    own_.has_imported = true;
    return absl::OkStatus();
  }

  absl::Status SealDirectory() {
    absl::Status status = files_.Save(record_);
    if (status.ok()) status = files_.Seal();
    own_.is_sealed = status.ok();
    if (status.ok()) Log(&*logger_, KW_LOG_INFO, "adoption_sealed", {});
    return status;
  }

  absl::Status Commit(uint64_t imported_attempt) {
    absl::Status status = own_.is_sealed ? absl::OkStatus() : SealDirectory();
    if (!status.ok()) return status;
    record_.phase = AdoptionPhase::kCommitted;
    record_.imported_attempt = imported_attempt;
    record_.flags_checksum = ChecksumMemberFlags(settings_);
    if (status = files_.Save(record_); !status.ok()) return status;
    Log(&*logger_, KW_LOG_INFO, "adoption_committed",
        {{"source", HexId(record_.source.member_id)}, {"etcd_index", record_.source.applied_index}});
    return status;
  }

  const Settings& settings_;
  const AdoptionFiles& files_;
  AdoptionRecord& record_;
  const uint64_t number_ = DrawNonzeroNumber();
  const std::string directory_;
  std::string config_path_, logged_reason_;
  int64_t round_ = 0, logged_round_ = 0;
  EtcdCopy copy_;
  Report own_;
  RealClock clock_;
  std::optional<StderrLogger> logger_;
  std::optional<ReportExchange> exchange_;
};

}  // namespace

absl::Status AdoptEtcdData(const Settings& settings, const Outside& outside, const DataDir& data_dir,
                           const PrepareAttempt& prepare, const LogOutputs& log) {
  const AdoptionFiles files(DataDirOf(settings), settings.Value("wal-dir"),
                            StoreDirOf(settings, outside.base));
  AdoptionRecord record;
  absl::Status status = files.Load(&record);
  // Without the seal, etcd may have run here since the commit.
  const bool is_committed =
      record.phase == AdoptionPhase::kCommitted && (files.IsSealed() || !data_dir.HoldsEtcdData());
  const bool is_requested = settings.IsOn("adopt-etcd-data") && data_dir.HoldsEtcdData();
  if (!status.ok() || (!is_committed && !is_requested)) return status;
  data_dir.ActAsOwner();
  if (is_committed) return files.Finish(record);
  if (data_dir.history().is_initialized) {
    return absl::FailedPreconditionError(
        "the directory also holds Keyway's data, and either may be newer. Use a directory with only the data "
        "to keep");
  }
  AdoptionAttempt attempt(settings, files, &record);
  status = attempt.Prepare(outside, prepare, log);
  if (status.ok()) status = attempt.Run();
  if (record.phase == AdoptionPhase::kWaiting) files.DeleteAttempts();
  return status.ok() ? files.Finish(record) : status;
}

absl::Status ApplyAdoptedMembers(Settings* settings) {
  AdoptionRecord record;
  absl::Status status = AdoptionFiles(DataDirOf(*settings), "", "").Load(&record);
  if (!status.ok() || record.phase != AdoptionPhase::kFinished) return status;
  if (record.flags_checksum == ChecksumMemberFlags(*settings))
    SetInitialCluster(record.source.members, record.member_id, settings);
  if (settings->Value("initial-cluster-state") == "new")
    settings->given["initial-cluster-state"] = {"existing", "adopted from etcd"};
  return status;
}

}  // namespace keyway::etcd_flags
