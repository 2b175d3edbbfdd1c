// SPDX-License-Identifier: Apache-2.0
//
// Reads a cluster's revisions in order, and compares two histories.
#pragma once

#include <deque>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "migrate/cluster.h"
#include "migrate/migrate_revision.h"

namespace keyway::ctl::migrate {

inline constexpr size_t kReportedWritesMax = 100'000;
inline constexpr int64_t kScannedPageKeysMax = 8192;

// A watch of all keys. It belongs to the cluster's thread.
class RevisionStream {
 public:
  RevisionStream(Cluster* cluster, int64_t first_revision) : cluster_(cluster), next_(first_revision) {}

  // Waits until `deadline` for a revision, and appends those that have arrived, up to a few megabytes. They have no
  // gap. It fails with OUT_OF_RANGE if the next revision has been compacted.
  absl::Status Receive(Clock::time_point deadline, std::vector<Revision>* out);
  // Returns the next revision, which the cluster must already have.
  absl::StatusOr<Revision> Next();

  // The revision after the last one that was received.
  [[nodiscard]] int64_t next_revision() const { return next_; }

 private:
  absl::Status Open();

  Cluster* const cluster_;
  int64_t next_;
  std::unique_ptr<Rpc> call_;
  std::deque<Revision> buffered_;
};

// Returns whether both revisions have the same changes in the same order, with the same metadata.
bool IsSameRevision(const Revision& a, const Revision& b);

struct Write {
  int64_t revision = 0;
  bool is_deletion = false;
  std::string key;
  size_t value_bytes = 0;
  size_t value_hash = 0;
};

// Returns the writes that `others` lacks. Revisions are ignored, because a foreign write shifts the replicated ones.
std::vector<Write> SubtractWrites(std::span<const Write> writes, std::span<const Write> others);
// Returns one indented line for each write, up to `lines_max`. Each line starts with a line break. Values are left out.
std::string FormatWrites(std::span<const Write> writes, size_t lines_max);
// Returns the writes of the revisions [first, last], or of as many as fit a report.
absl::StatusOr<std::vector<Write>> ReadWrites(Cluster* cluster, int64_t first, int64_t last);

struct WriteList {
  std::vector<Write> writes;       // In the order of their revisions.
  int64_t compacted_revision = 0;  // If it is not 0, the list is incomplete up to this revision.
};

// The same as ReadWrites(), but for compacted revisions it returns the puts whose values the compaction has kept.
absl::StatusOr<WriteList> ReadRemainingWrites(Cluster* cluster, int64_t first, int64_t last);
// The same as FormatWrites(), with a warning about compacted revisions.
std::string FormatWriteList(const WriteList& list, size_t lines_max);

}  // namespace keyway::ctl::migrate
