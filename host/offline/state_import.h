// SPDX-License-Identifier: Apache-2.0
//
// StateImport: a new data directory out of a backup. Members that are given the same one, and the same [cluster],
// hold the same afterwards and are one new cluster. [control]
//
// The backup comes as the items of host/common/protocol.h. The cluster's id comes from the backup's name, too: who was
// restored from another one, or began empty, is a stranger.
//
// The first batch has a mark, the last one takes it away and says up to where the store counts: who starts upon a part
// is refused.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "host/common/protocol.h"
#include "host/offline/etcd_replay.h"
#include "host/offline/imported_index.h"
#include "kernel/auth/coding.h"
#include "kernel/base/coding.h"
#include "kernel/engine/engine.h"
#include "kernel/member/membership.h"
#include "kernel/replica/log/log_recovery.h"
#include "kernel/replica/self.h"
#include "kernel/state/history.h"
#include "kernel/state/rules.h"
#include "kernel/state/state_digest.h"
#include "kernel/state/store_batch.h"

namespace keyway::core {

class StateImport {
 public:
  // All outlive this.
  StateImport(Self* self, Engine* engine, const LogPlugin& log, const protocol::Adopt* maybe_adoption = nullptr)
      : self_(self), engine_(engine), maybe_adoption_(maybe_adoption), log_(self, engine, log) {}

  // Each false with a reason. The first refuses a directory that holds anything.
  [[nodiscard]] bool Begin(std::string* error);
  [[nodiscard]] bool Take(std::string_view item, std::string* error);
  // Only the last item writes. The caller of Take() bounds the memory by writing the batch itself, before that item.
  static bool IsEnd(std::string_view item) { return item.starts_with(protocol::End::kKind); }
  size_t batch_bytes() const { return batch_.bytes(); }
  StoreBatch TakeBatch() { return std::exchange(batch_, {}); }
  bool is_done() const { return is_done_; }
  const Membership& members() const { return members_; }
  // After the last item: the size without the index checkpoint, which the quota does not count.
  uint64_t store_bytes() const { return store_bytes_; }

 private:
  template <typename Item>
  bool TakeAs(std::string_view bytes);
  bool TakeItem(const protocol::Head& head);
  bool TakeItem(const protocol::Origin& origin);
  bool TakeItem(const protocol::Lease& lease);
  bool TakeItem(const protocol::User& item);
  bool TakeItem(const protocol::Role& item);
  bool TakeItem(const protocol::Rule& item);
  bool TakeItem(const protocol::Record& item);
  bool CheckSize(std::string_view subject, std::string_view name, size_t bytes);
  void PutRule(const kw_rule& rule);
  bool ReplayEtcdLog(std::string* error);
  bool WriteLog(std::string* error);
  void Put(Table table, uint64_t id, std::string_view value);
  bool FoundCluster(std::string* error);
  bool Finish(std::string* error);
  bool Write(std::string* error);

  Self* const self_;
  Engine* const engine_;
  const protocol::Adopt* const maybe_adoption_;
  LogRecovery log_;

  std::string name_;  // Of the backup.
  Membership members_;
  Applied applied_;
  uint64_t cluster_version_ = kClusterVersionOldest;
  auth::Settings users_;
  Rules rules_;
  HistoryRecord parent_;       // The history of the backup.
  int64_t fork_revision_ = 0;  // The backup's revision.
  // It is set only for a copy of prefixes, and has the IDs of its source in ascending order.
  std::optional<std::vector<uint64_t>> origin_;
  mvcc::Revision last_;  // Of the records.
  StateDigest digest_;   // Of all but the members.
  StoreBatch batch_;
  std::optional<EtcdReplay> replay_;  // It exists only for an adopted etcd.
  std::optional<ImportedIndex> index_;  // It exists from the head on.
  std::string refusal_;               // Why an item that is well-formed was refused.
  uint64_t store_bytes_ = 0;
  bool ends_sessions_ = false, is_done_ = false;
};

}  // namespace keyway::core
