// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <unordered_map>

#include "client/client.h"

namespace keyway::ctl {

// Records the keys that other clients change under a prefix after a plan has begun. A rewind needs only the deletions,
// because a transaction cannot tell a key that has stayed absent from one that was written and deleted again. The class
// belongs to the client's thread.
class ChangeWatch {
 public:
  struct LastChange {
    int64_t revision = 0, lease = 0;
    bool is_deletion = false;
  };

  // Records the changes from `revision` on. The stream is opened by the first CatchUp(). While it stays open and
  // current, a compaction does not affect it.
  ChangeWatch(Client* client, const std::string& prefix, int64_t revision, bool includes_puts = false);
  // Passes the changes of one key to `visit`, in order, instead of recording them.
  ChangeWatch(Client* client, const std::string& key, int64_t revision,
              std::function<void(const mvccpb::Event&)> visit);

  // Receives all changes up to `revision`, and ignores those of `own_revision`. It makes one attempt within
  // --command-timeout, and returns an exit code like Client::Call(). The client must be connected.
  int CatchUp(int64_t revision, int64_t own_revision = 0);
  // Returns the revision of the key's last known deletion, or 0.
  [[nodiscard]] int64_t FindLastDeletion(const std::string& key) const;
  [[nodiscard]] const std::unordered_map<std::string, LastChange>& changes() const { return changes_; }
  // Returns whether a compaction has removed changes before they were received. CatchUp() then always fails.
  [[nodiscard]] bool is_compacted() const { return compact_revision_ != 0; }
  // Returns the revision of that compaction, or 0.
  [[nodiscard]] int64_t compact_revision() const { return compact_revision_; }

 private:
  void Record(const etcdserverpb::WatchResponse& response, int64_t own_revision);
  // Drops the stream, so that the next CatchUp() resumes on a new one.
  int Abandon(const RpcStatus& status);

  Client* const client_;
  etcdserverpb::WatchCreateRequest create_;  // Its start revision is the first one that may be missing.
  std::unique_ptr<Rpc> stream_;
  std::unordered_map<std::string, LastChange> changes_;
  std::function<void(const mvccpb::Event&)> visit_;  // It may be empty.
  int64_t compact_revision_ = 0;
};

}  // namespace keyway::ctl
