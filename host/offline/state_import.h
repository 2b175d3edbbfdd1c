// SPDX-License-Identifier: Apache-2.0
//
// StateImport: a new data directory out of a backup. Members that are given the same one, and the same [cluster],
// hold the same afterwards and are one new cluster. [control]
//
// The backup comes as items, each a byte for its kind, then varints and length-prefixed bytes:
//
//   h head       its name | revision | compacted revision | 1 if users are enabled | revision of the users |
//                cluster version, if the backup has one | revision before a bump, if the sender knows it |
//                for an adopted etcd: its cluster ID | its Raft term, and for each configured member: its ID |
//                1 if it is a learner
//   o origin     count of IDs, each. Only a copy of prefixes has it: see keyway/prefix_copy_origin.h
//   l lease      id | granted ttl in seconds | what is left of it, 0: all
//   u user       name | secret | 1 if it has no password | count of roles, each
//   r role       name | count of permissions, each: kind | key | end
//   c rule       kind | name | value
//   k version    revision | sub | mvccpb.KeyValue
//   t tombstone  revision | sub | key
//   m member     ID | 1 if it has ever started | count of client URLs, each
//   s status     etcd's minor version | count of members with a NOSPACE alarm, each
//   w request    index in etcd's WAL | InternalRaftRequest. Only an adopted etcd has these three kinds, after its records
//   e end
//
// The head comes first, versions and tombstones ascend. The cluster's id comes from the backup's name, too: who was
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
  StateImport(Self* self, Engine* engine, const LogPlugin& log)
      : self_(self), engine_(engine), log_(self, engine, log) {}

  // Each false with a reason. The first refuses a directory that holds anything.
  [[nodiscard]] bool Begin(std::string* error);
  [[nodiscard]] bool Take(std::string_view item, std::string* error);
  // Only the last item writes. The caller of Take() bounds the memory by writing the batch itself, before that item.
  static bool IsEnd(std::string_view item) { return item.starts_with('e'); }
  size_t batch_bytes() const { return batch_.bytes(); }
  StoreBatch TakeBatch() { return std::exchange(batch_, {}); }
  bool is_done() const { return is_done_; }
  const Membership& members() const { return members_; }
  // After the last item: the size without the index checkpoint, which the quota does not count.
  uint64_t store_bytes() const { return store_bytes_; }

 private:
  bool TakeHead(Reader* reader);
  bool CheckSize(std::string_view subject, std::string_view name, size_t bytes);
  bool TakeOrigin(Reader* reader);
  bool TakeLease(Reader* reader);
  bool TakeUser(Reader* reader);
  bool TakeRole(Reader* reader);
  bool TakeRule(Reader* reader);
  void PutRule(const kw_rule& rule);
  bool TakeRecord(Reader* reader, bool is_tombstone);
  bool TakeEtcdMember(Reader* reader);
  bool TakeEtcdStatus(Reader* reader);
  bool TakeEtcdRequest(Reader* reader, std::string* error);
  bool WriteLog(std::string* error);
  void Put(Table table, uint64_t id, std::string_view value);
  bool FoundCluster(Reader* adopted_ids, std::string* error);
  bool Finish(std::string* error);
  bool Write(std::string* error);

  Self* const self_;
  Engine* const engine_;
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
  std::string size_error_;            // Why an item that is well-formed was refused.
  uint64_t store_bytes_ = 0;
  bool has_requests_ = false;
  bool is_done_ = false;
};

}  // namespace keyway::core
