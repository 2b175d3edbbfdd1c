// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <functional>
#include <span>

#include "migrate/cluster.h"
#include "migrate/leases.h"
#include "migrate/migrate_revision.h"
#include "migrate/pacer.h"

namespace keyway::ctl::migrate {

// Repeats each revision of the primary as one transaction on the copy, so both count the same revisions. The copy's own
// revision is therefore the position, and any process can resume there.
//
// Many transactions are in flight at once. Each is refused if it arrives too early or a second time, with one exception:
// an abandoned put that arrives after its key was deleted again. On a copy, that is detected as a foreign write.
//
// The object belongs to the thread of the two clusters.
class Replicator {
 public:
  // With a `verified_revision` of 0, the first Run() compares every key.
  Replicator(Cluster* primary, Cluster* copy, int64_t verified_revision)
      : primary_(primary), copy_(copy), leases_(primary, copy), revision_(verified_revision) {}

  // Replicates until an error, or until `may_continue` returns false. That is asked before each batch of writes, and at
  // least ten times a second. Run() may be called again.
  absl::Status Run(const std::function<bool()>& may_continue);

  // The copy equals the primary at this revision.
  [[nodiscard]] int64_t revision() const { return revision_; }

 private:
  absl::Status Reconcile();
  absl::Status MirrorCompaction();
  absl::StatusOr<bool> ApplyTogether(std::span<const Revision> revisions);
  absl::Status ApplyAlone(const Revision& revision);
  absl::StatusOr<int64_t> SendAlone(const Revision& revision);
  absl::StatusOr<int64_t> FindEndedLease(const Events& events);
  absl::StatusOr<etcdserverpb::TxnRequest> MakeTransaction(const Revision& revision);
  absl::StatusOr<size_t> CountRangeDeletion(const Events& events, size_t first);
  absl::StatusOr<bool> IsWholeRange(const Events& events, size_t first, size_t count);

  Cluster* const primary_;
  Cluster* const copy_;
  LeaseMirror leases_;
  int64_t revision_;
  int64_t compacted_revision_ = 1;
  size_t window_ = 16;  // The most transactions in a burst.
  Pacer pacer_;
};

}  // namespace keyway::ctl::migrate
