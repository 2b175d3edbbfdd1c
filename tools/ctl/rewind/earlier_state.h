// SPDX-License-Identifier: Apache-2.0
//
// Finds an earlier state in the store's history or in the backups, for `rewind`, `diff` and `history`.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "backup/read/chain_choice.h"
#include "cli/command.h"
#include "client/client.h"
#include "keys/past_revision.h"
#include "rewind/plan.h"

namespace keyway::ctl {

// The flags that name a point in the past, and the backups that may have it. The command itself adds the flags for `time`
// and `revision`.
struct PastFlags {
  std::string time_flag = "--time";
  std::string time, from, history, s3_endpoint, config_file;
  int64_t revision = 0;

  // `from_help` ends the help of --from.
  void AddBackupFlags(Command* command, const std::string& from_help);
  // With `needs_point`, either a time or a revision is required.
  [[nodiscard]] Fault Check(Command* command, const Arguments& arguments, bool needs_point) const;
};

std::string NamePrefix(const std::string& prefix);

// Checks that the caller may read the keys of `range`, and returns the cluster's header. Backups have no permissions of
// their own, so this must precede reading them. `name` and `verb` describe the keys and the command in an error.
Fault CheckReadable(Client* client, etcdserverpb::RangeRequest range, const std::string& name,
                    const std::string& verb, RetryPolicy policy, etcdserverpb::ResponseHeader* header);

// Returns the cluster's own history and its ancestors, or only the history whose ID is `named`, unless that is empty.
Fault FindHistories(Client* client, const std::string& named, uint64_t cluster_id,
                    std::vector<HistoryLimit>* histories);

// Chooses the source of the state that the flags name, and passes its keys to the planner. It belongs to the client's thread.
class EarlierState {
 public:
  // Both arguments must outlive this object.
  EarlierState(Client* client, const PastFlags& flags) : client_(client), flags_(flags) {}

  // Translates the time into a revision, if the cluster can. Call it before the other methods.
  Fault FindRevision();
  // Lets a time before the start of a cluster mean its empty store, instead of an error.
  Fault AllowTimeBeforeStart();
  // `header` comes from CheckReadable(). With `keeps_encryption`, encrypted backups require a member that encrypts.
  Fault MakePlan(const RewindScope& scope, const etcdserverpb::ResponseHeader& header, bool keeps_encryption,
                 RewindPlan* plan);

  // It is 0 if the flags name a revision.
  [[nodiscard]] uint64_t time_us() const { return time_us_; }
  // Returns the revision that the flags name, as far as it is known. After MakePlan(), it is the one that was read.
  [[nodiscard]] int64_t revision() const { return revision_; }
  [[nodiscard]] bool is_from_backups() const { return is_from_backups_; }
  // Returns whether MakePlan() has failed because the store's history no longer has the revision.
  [[nodiscard]] bool is_compacted() const { return is_compacted_; }
  // Says why the state that was read may not be the requested one. These warnings are already on standard error.
  [[nodiscard]] const std::vector<std::string>& doubts() const { return doubts_; }

 private:
  [[nodiscard]] bool IsFromFile() const;
  Fault PlanFromBackups(RewindScope scope, uint64_t cluster_id, bool keeps_encryption, RewindPlan* plan);
  void ReportDoubt(const std::string& text);

  Client* const client_;
  const PastFlags& flags_;
  PastRevision past_;
  uint64_t time_us_ = 0;
  int64_t revision_ = 0;
  bool is_from_backups_ = false, is_compacted_ = false, is_before_start_ = false;
  std::vector<std::string> doubts_;
};

}  // namespace keyway::ctl
