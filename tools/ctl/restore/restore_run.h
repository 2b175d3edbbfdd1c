// SPDX-License-Identifier: Apache-2.0
//
// RestoreRun sends the steps of one restore (kernel/state/restore_steps.h). Every step waits out an election or a restart,
// and reports success only if the cluster has applied it. The class belongs to the client's thread.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "client/client.h"
#include "etcd/restore.pb.h"
#include "keyway/restore.h"
#include "rewind/change_list.h"

namespace keyway::ctl {

struct RestoreStatus {
  [[nodiscard]] bool is_started() const { return progress.has_value() && progress->start_revision != 0; }

  uint64_t cluster_id = 0, applied_index = 0, request_bytes_max = 0;
  int64_t revision = 0;
  HistoryRecord history;
  std::optional<restore::Progress> progress;    // It is set while a restore is unfinished.
  std::optional<restore::Testimony> testimony;  // It is set while a new cluster waits.
};

class RestoreRun {
 public:
  // Completes a planned change for its write, or leaves it out.
  using Prepare = std::function<Fault(KeyChange* change, int64_t* lease_ttl_s, bool* is_wanted)>;

  // `client` needs Context::is_restore, and must outlive this object.
  explicit RestoreRun(Client* client);

  // The result of the last ReadStatus(), Freeze() or StartEmpty().
  [[nodiscard]] const RestoreStatus& status() const { return status_; }
  Fault ReadStatus();
  Fault Preview(const restore::Target& target, std::vector<restore::Rule>* differences);
  Fault StartEmpty();
  // A `revision` of 0 is the newest one.
  Fault CountKeys(int64_t revision, uint64_t* count);

  // Takes over the restore that status() shows, if there is one.
  Fault Freeze(const std::string& backup, const std::string& resume_command);
  Fault Start(int64_t start_revision, const std::string& undo_command);
  // Adds what it has written to written().
  Fault Write(const ChangeList& changes, const Prepare& prepare);
  [[nodiscard]] const ChangeCounts& written() const { return written_; }
  // Both expect as many keys as the cluster had at Freeze(), plus those created, minus those deleted.
  Fault Finish(uint64_t restored_history, const restore::Target& target);
  Fault Abort();
  // These judge status().
  [[nodiscard]] bool IsOwner() const {
    return status_.progress.has_value() && status_.progress->run == sender_.run;
  }
  [[nodiscard]] bool HasCommitted() const;

 private:
  Fault Call(const keywaypb::RestoreStepRequest& request, keywaypb::RestoreStepResponse* response);
  Fault Send(uint64_t action, std::string body);
  Fault TakeStatus(uint64_t action);
  [[nodiscard]] uint64_t CountExpectedKeys() const;
  // `fault` is that of a last step, whose first attempt may have succeeded.
  Fault ConfirmEnd(Fault fault);

  Client* const client_;
  restore::Sender sender_;
  RestoreStatus status_;
  bool has_answered_ = false;
  uint64_t frozen_key_count_ = 0;
  ChangeCounts written_ = {};
};

}  // namespace keyway::ctl
