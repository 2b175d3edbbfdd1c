// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "adoption/adoption.h"
#include "adoption/adoption_files.h"
#include "adoption/etcd_copy.h"
#include "adoption/exchange.h"
#include "adoption/probe_server.h"
#include "host/common/member_summary.h"
#include "host/system/real_clock.h"
#include "host/system/stderr_logger.h"

namespace keyway::etcd_flags {

// One process's attempt to reach the commit point. It carries out the steps of decision.h, and belongs to the main thread.
class AdoptionAttempt {
 public:
  // The arguments must outlive this object.
  AdoptionAttempt(const Settings& settings, const AdoptionFiles& files, AdoptionRecord* record);

  // Reads etcd's files, checks the configuration, prints the warnings, and opens the ports.
  absl::Status Prepare(const Outside& outside, const PrepareAttempt& prepare, const LogOutputs& log);
  // Returns when the record is committed, or with the reason for a refusal.
  absl::Status Run();
  // Takes the place of both after a commit. The process that committed may have been killed before it could log that.
  void RepeatCommitEvent(const Outside& outside, const PrepareAttempt& prepare, const LogOutputs& log);

 private:
  void OpenLogger(const Plan& plan, const LogOutputs& log);
  void LogCommit();
  absl::Status OpenPorts(uint32_t log_level);
  Reports ExchangeReports();
  // Runs `work` on another thread while the reports keep flowing. `show_progress` is called every two seconds.
  absl::Status RunInBackground(const std::function<absl::Status()>& work,
                               const std::function<void()>& show_progress);
  absl::Status TakeStep(const Decision& decision, const Reports& reports);
  void ReportWait(const std::string& reason);
  void ShowActivity(const std::string& text);
  void WarnOf(const std::vector<std::string>& warnings);
  absl::Status ImportAndHash(const Reports& reports);
  absl::Status RunImport(uint64_t term) const;
  void DiscardImport();
  absl::Status HashKeys(const Reports& reports);
  absl::Status VerifyFit(const ImportedData& import);
  void AgreeOnToken(const Reports& reports);
  absl::Status SealDirectory();
  absl::Status Commit(uint64_t imported_attempt);

  const Settings& settings_;
  const AdoptionFiles& files_;
  AdoptionRecord& record_;
  const uint64_t number_;
  const std::string directory_;
  std::string config_path_, logged_reason_;
  MemberSummary member_;
  int64_t round_ = 0, logged_round_ = 0;
  EtcdCopy copy_;
  Report own_;
  EtcdPosition source_last_;  // Of the report that `record_` has its members from.
  RealClock clock_;
  std::optional<StderrLogger> logger_;
  std::optional<ReportExchange> exchange_;
  ProbeServer probes_;
};

}  // namespace keyway::etcd_flags
