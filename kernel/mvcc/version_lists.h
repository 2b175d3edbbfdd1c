// SPDX-License-Identifier: Apache-2.0
//
// Compares the old versions of two members of one cluster, without reading a record.
//
// The member that is ahead lists its versions up to the other's revision, in the order of their keys. It can only have lost
// versions since then, and only the oldest of each key. So its list is a subsequence of the other's, and needs no keys:
//
//   version  u8 (distance % 32 << 2 | is lower << 1 | has sub) | varint distance / 32 | varint sub, unless it is 0
//
// The distance is that from the previous main revision, which is 0 at the start of each part of a list.
// Neither index may be compacted while it is walked.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "absl/functional/function_ref.h"
#include "kernel/base/coding.h"
#include "kernel/mvcc/mvcc.h"

namespace keyway::mvcc {

// A position among all versions of an index. It stays valid while keys and versions are added.
class VersionCursor {
 public:
  // `older_count` is the number of the key's versions before this one. The result false stops in front of the version.
  using Visit = absl::FunctionRef<bool(Revision revision, size_t older_count)>;

  // Visits the next versions up to the main revision `main_max`. It stops after about `work` of them.
  void Advance(const KeyIndex& index, int64_t main_max, size_t work, Visit visit);
  [[nodiscard]] bool is_done() const { return is_done_; }
  // Returns the number of keys before the current one.
  [[nodiscard]] uint64_t key_number() const { return key_number_; }

 private:
  std::string key_;
  size_t version_ = 0;
  uint64_t key_number_ = 0;
  bool is_done_ = false;
};

class VersionLister {
 public:
  VersionLister(int64_t main_max, size_t part_bytes) : main_max_(main_max), part_bytes_(part_bytes) {}

  // Lists about `work` more versions. Returns whether the list is complete.
  bool Step(const KeyIndex& index, size_t work);
  // Only the last part is empty.
  std::deque<std::string> TakeParts() { return std::move(parts_); }
  // Returns the number of listed versions.
  [[nodiscard]] uint64_t count() const { return count_; }

 private:
  const int64_t main_max_;
  const size_t part_bytes_;
  VersionCursor cursor_;
  std::deque<std::string> parts_{1};
  uint64_t count_ = 0;
  int64_t previous_main_ = 0;
};

// Finds the versions of this member that another member's list lacks, and later removes them from the index.
class VersionMatcher {
 public:
  enum class Result : uint8_t { kMore, kPartDone, kDiffers };

  // Compares about `work` more versions with `part`. Pass the same part until it is done, and the empty one last.
  // `keep` receives each version that both members have, with its checksum.
  Result Match(const KeyIndex& index, std::string_view part, size_t work,
               absl::FunctionRef<void(Revision)> keep);
  // Returns the versions that the list lacks, in the order of their keys.
  std::deque<Revision> TakeStale() { return std::move(stale_); }
  // Removes about `work` of those versions from the index, which must be as it was matched. Returns whether all are gone.
  bool DropStale(Mvcc* mvcc, size_t work);

 private:
  struct StaleKey {
    uint64_t number = 0;
    size_t version_count = 0;
  };

  VersionCursor cursor_;
  size_t offset_ = 0;  // In the current part.
  int64_t previous_main_ = 0;
  std::optional<Revision> wanted_;  // The list's next version, if it is decoded.
  std::deque<Revision> stale_;
  std::deque<StaleKey> stale_keys_;
  std::string drop_key_;  // The first key from here on has the number `drop_number_`.
  uint64_t drop_number_ = 0;
};

}  // namespace keyway::mvcc
