// SPDX-License-Identifier: Apache-2.0
//
// A segment is the stored form of a contiguous part of the key index: its versions in the order of key and revision.
// kernel/replica/store/index_checkpoint_format.h describes how segments form a checkpoint. Each version is
//
//   u8 flags
//   varint, bytes    if it starts a key: how many bytes the key shares with the key before, and the other bytes
//   varint           the main revision minus that of the version before, zigzag-encoded
//   varint           the sub revision, if it is not 0
//   u32              the checksum of the record
//   varint, varint   main minus create revision, and the version number, unless they follow from the version before
//   varint, varint   for a key's newest version if it is live: the record's size, and the lease XOR the last lease
#pragma once

#include <compare>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "kernel/mvcc/key_index.h"
#include "kernel/mvcc/record.h"

namespace keyway::mvcc {

// The end of a segment, which includes the version of `key` at `revision`. The default lies before all keys.
struct SegmentEnd {
  static constexpr Revision kWholeKey{INT64_MAX, 0, 0};

  std::string key;
  Revision revision = kWholeKey;
  bool is_last = false;  // The segment reaches the end of the index, and the other fields have no meaning.

  // Returns whether later versions of the key are in the next segment.
  bool is_within_key() const { return revision != kWholeKey; }
  friend bool operator<(const SegmentEnd& a, const SegmentEnd& b) {
    if (a.is_last || b.is_last) return !a.is_last;
    return a.key != b.key ? a.key < b.key : a.revision < b.revision;
  }
};

// Encodes one segment. The index must not change during the encoder's life.
class SegmentEncoder {
 public:
  // The segment starts behind `previous`.
  SegmentEncoder(const KeyIndex& index, const SegmentEnd& previous);

  // Appends the versions of all keys up to and including that of `end`, and returns true. Returns false if weight()
  // has reached about `bytes_max` before that. The segment then has at least one version.
  bool AppendThrough(const SegmentEnd& end, size_t bytes_max);

  const std::string& bytes() const { return bytes_; }
  // Returns the size of bytes(), plus most of each very long prefix that it omits. Encoding must read those prefixes too.
  size_t weight() const { return bytes_.size() + prefix_weight_; }
  size_t version_count() const { return version_count_; }
  // Returns the place of the last version in the segment.
  SegmentEnd end() const { return {key_, last_revision_}; }

 private:
  bool AppendKey(size_t bytes_max);
  void AppendVersion(const Item& item, size_t index, bool starts_key);

  const KeyIndex& index_;
  Position at_;
  std::string bytes_, key_, next_key_;
  Revision resume_after_;  // The first key's versions up to this one are in the segment before.
  Revision last_revision_ = SegmentEnd::kWholeKey;
  int64_t last_main_ = 0, last_lease_ = 0;
  size_t version_count_ = 0, prefix_weight_ = 0;
};

// Fills an empty index from segments, in key order and without searching.
class IndexLoader {
 public:
  explicit IndexLoader(KeyIndex* index);
  // Completes the index.
  ~IndexLoader();
  IndexLoader(const IndexLoader&) = delete;
  IndexLoader& operator=(const IndexLoader&) = delete;

  // Adds the versions of `segment` that lie behind `previous`, the end of the segment before, and appends their
  // revisions to `added`. Returns false if the segment is malformed. The index must then be discarded.
  [[nodiscard]] bool Add(std::string_view segment, const SegmentEnd& previous, std::vector<Revision>* added);
  // Returns whether the last segment had versions that do not lie behind `previous`.
  bool has_skipped() const { return has_skipped_; }

 private:
  Item* StartKey(std::string_view key);
  void Flush();

  KeyIndex* const index_;
  // The keys of the next leaf. The first count_ are in use.
  std::vector<std::string> keys_;
  std::vector<Item> items_;
  size_t count_ = 0;
  bool has_skipped_ = false;
};

}  // namespace keyway::mvcc
