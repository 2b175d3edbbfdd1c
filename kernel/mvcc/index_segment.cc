// SPDX-License-Identifier: Apache-2.0
#include "kernel/mvcc/index_segment.h"

#include <algorithm>
#include <cstring>

#include "kernel/base/coding.h"

namespace keyway::mvcc {
namespace {

enum VersionFlag : uint8_t {
  kVersionStartsKey = 1,
  kVersionTombstone = 2,
  kVersionSub = 4,
  kVersionNumbered = 8,
  kVersionNewest = 16,
};

// Reads the versions of a segment.
class SegmentDecoder {
 public:
  explicit SegmentDecoder(std::string_view segment) : reader_(segment) {}

  bool is_at_end() const { return reader_.empty(); }
  // Reads the next version into the public fields. Returns false if it is malformed.
  bool Next() {
    const uint8_t flags = reader_.Byte();
    starts_key = (flags & kVersionStartsKey) != 0;
    if (starts_key) {
      const uint64_t shared = reader_.Varint();
      if (shared > key.size()) return false;
      key.resize(shared);
      key.append(reader_.Bytes());
    }
    const uint64_t zigzag = reader_.Varint();
    const uint64_t main = static_cast<uint64_t>(revision.main) + ((zigzag >> 1) ^ (0 - (zigzag & 1)));
    revision.main = static_cast<int64_t>(main);
    revision.sub = (flags & kVersionSub) != 0 ? static_cast<int32_t>(reader_.Varint()) : 0;
    revision.crc32c = reader_.Fixed32();
    if ((flags & kVersionTombstone) != 0) {
      fields.create_revision = 0;
    } else if ((flags & kVersionNumbered) != 0) {
      fields.create_revision = static_cast<int64_t>(main - reader_.Varint());
      fields.version = static_cast<int64_t>(reader_.Varint());
    } else if (starts_key || fields.create_revision == 0) {
      fields.create_revision = revision.main;
      fields.version = 1;
    } else {
      ++fields.version;
    }
    const bool is_newest = (flags & kVersionNewest) != 0;
    record_bytes = is_newest ? static_cast<uint32_t>(reader_.Varint()) : 0;
    if (is_newest) last_lease_ ^= static_cast<int64_t>(reader_.Varint());
    fields.lease = is_newest ? last_lease_ : 0;
    return reader_.ok() && !key.empty() && revision.main > 0 && revision.sub >= 0;
  }

  bool starts_key = false;
  std::string key;
  Revision revision;
  RecordFields fields;
  uint32_t record_bytes = 0;

 private:
  Reader reader_;
  int64_t last_lease_ = 0;
};

}  // namespace

// ---- SegmentEncoder ----

SegmentEncoder::SegmentEncoder(const KeyIndex& index, const SegmentEnd& previous)
    : index_(index), at_(index.LowerBound(previous.key)) {
  if (at_ == Position()) return;
  index_.CopyKey(at_, &next_key_);
  if (next_key_ != previous.key) return;
  if (previous.revision < index_.ItemAt(at_).revision()) {
    resume_after_ = previous.revision;
  } else {
    at_ = index_.Next(at_);
  }
}

bool SegmentEncoder::AppendThrough(const SegmentEnd& end, size_t bytes_max) {
  for (; at_ != Position(); at_ = index_.Next(at_)) {
    index_.CopyKey(at_, &next_key_);
    if (!end.is_last && next_key_ > end.key) break;
    // A large key starts a segment, so that no segment is much larger than a record.
    if (!bytes_.empty() && weight() + next_key_.size() >= bytes_max) return false;
    if (!AppendKey(bytes_max)) return false;
  }
  return true;
}

// Appends the versions of the key at at_. Returns false if it has stopped before the newest one.
bool SegmentEncoder::AppendKey(size_t bytes_max) {
  // A history is cut only if it is long, because a cut delays compaction. Each part is then at least this large.
  const size_t part_bytes_min = bytes_max / 8;
  const Item item = index_.ItemAt(at_);
  const History& history = item.history();
  size_t index =
      resume_after_.main == 0 ? 0 : history.CountBefore({resume_after_.main, resume_after_.sub + 1});
  resume_after_ = {};
  AppendVersion(item, index, /*starts_key=*/true);
  key_.swap(next_key_);
  for (const size_t cut_bytes = std::max(bytes_max, bytes_.size() + part_bytes_min);
       index < history.size();) {
    if (bytes_.size() >= cut_bytes) {
      last_revision_ = history.at(index).revision();
      return false;
    }
    AppendVersion(item, ++index, /*starts_key=*/false);
  }
  last_revision_ = SegmentEnd::kWholeKey;
  return true;
}

// `index` counts the versions of the history, and then the newest one.
void SegmentEncoder::AppendVersion(const Item& item, size_t index, bool starts_key) {
  const History& history = item.history();
  const bool is_newest = index == history.size();
  const Revision revision = is_newest ? item.revision() : history.at(index).revision();
  const bool is_tombstone = is_newest ? item.tombstone() : history.at(index).tombstone != 0;
  VersionInfo info;
  const bool is_numbered = !is_tombstone && (starts_key || history.at(index - 1).tombstone != 0) &&
                           item.Before({revision.main, revision.sub + 1}, &info) &&
                           (info.create_revision != revision.main || info.version != 1);
  const bool has_size = is_newest && !is_tombstone;

  char buffer[8 * kVarintBytesMax];
  char* at = buffer;
  *at++ = static_cast<char>((starts_key ? kVersionStartsKey : 0) | (is_tombstone ? kVersionTombstone : 0) |
                            (revision.sub != 0 ? kVersionSub : 0) | (is_numbered ? kVersionNumbered : 0) |
                            (has_size ? kVersionNewest : 0));
  if (starts_key) {
    const size_t shared = CountSharedBytes(key_, next_key_);
    constexpr size_t kFreePrefixBytes = 1000;
    prefix_weight_ += shared - std::min(shared, kFreePrefixBytes);
    at = WriteVarint(WriteVarint(at, shared), next_key_.size() - shared);
    bytes_.append(buffer, static_cast<size_t>(at - buffer)).append(next_key_, shared);
    at = buffer;
  }
  const int64_t distance = revision.main - last_main_;
  at = WriteVarint(at, static_cast<uint64_t>(distance) << 1 ^ static_cast<uint64_t>(distance >> 63));
  last_main_ = revision.main;
  if (revision.sub != 0) at = WriteVarint(at, static_cast<uint32_t>(revision.sub));
  std::memcpy(at, &revision.crc32c, sizeof revision.crc32c);
  at += sizeof revision.crc32c;
  if (is_numbered) {
    at = WriteVarint(at, static_cast<uint64_t>(revision.main) - static_cast<uint64_t>(info.create_revision));
    at = WriteVarint(at, static_cast<uint64_t>(info.version));
  }
  if (has_size) {
    at = WriteVarint(WriteVarint(at, item.record_bytes()), static_cast<uint64_t>(item.lease() ^ last_lease_));
    last_lease_ = item.lease();
  }
  bytes_.append(buffer, static_cast<size_t>(at - buffer));
  ++version_count_;
}

// ---- IndexLoader ----

// Leaves get room for a quarter more keys, so that the first writes do not split all of them.
IndexLoader::IndexLoader(KeyIndex* index)
    : index_(index), keys_(index->fanout_ * 3 / 4), items_(keys_.size()) {}

IndexLoader::~IndexLoader() { Flush(); }

void IndexLoader::Flush() {
  if (count_ != 0) index_->AppendLeaf({keys_.data(), count_}, {items_.data(), count_});
  count_ = 0;
}

// Returns the item for `key`, or null if the keys do not ascend.
Item* IndexLoader::StartKey(std::string_view key) {
  const int order = count_ == 0 ? 1 : key.compare(keys_[count_ - 1]);
  if (order <= 0) return order == 0 ? &items_[count_ - 1] : nullptr;
  if (count_ == keys_.size()) Flush();
  keys_[count_] = key;
  items_[count_] = Item();
  return &items_[count_++];
}

bool IndexLoader::Add(std::string_view segment, const SegmentEnd& previous, std::vector<Revision>* added) {
  SegmentDecoder version(segment);
  has_skipped_ = false;
  for (Item* item = nullptr; !version.is_at_end();) {
    if (!version.Next()) return false;
    if (item == nullptr) {
      const int order = version.key.compare(previous.key);
      if (order < 0 || (order == 0 && version.revision <= previous.revision)) {
        has_skipped_ = true;
        continue;
      }
    }
    if (item == nullptr || version.starts_key) item = StartKey(version.key);
    if (item == nullptr || version.revision <= item->revision()) return false;
    item->Restore(version.revision, version.fields, version.record_bytes);
    added->push_back(version.revision);
  }
  return true;
}

}  // namespace keyway::mvcc
