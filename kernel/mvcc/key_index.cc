// SPDX-License-Identifier: Apache-2.0
#include "kernel/mvcc/key_index.h"

#include <algorithm>
#include <new>
#include <utility>

#include "absl/hash/hash.h"
#include "absl/strings/string_view.h"
#include "kernel/base/check.h"
#include "kernel/base/mutant.h"

namespace keyway::mvcc {

// ---- History ----

constexpr uint32_t kLargeBlockEntries = 1024;

History::~History() { Free(); }

void History::Free() {
  if (block_ == nullptr) return;
  block_->~Block();
  ::operator delete(std::exchange(block_, nullptr));
}

History::Rare& History::MakeRare() {
  if (block_->rare == nullptr) block_->rare = std::make_unique<Rare>();
  return *block_->rare;
}

size_t History::CountBefore(Revision revision) const {
  if (empty()) return 0;
  const auto count_in = [revision](auto first, auto last) {
    const auto is_before = [revision](const Entry& entry) { return entry.revision() < revision; };
    return static_cast<size_t>(std::partition_point(first, last, is_before) - first);
  };
  const size_t older = older_count(), in_block = count_in(begin(), end());
  if (in_block != 0 || older == 0) return older + in_block;
  return count_in(block_->rare->older->begin(), block_->rare->older->end());
}

const History::Ended* History::FindEnded(Revision live) const {
  if (empty() || block_->rare == nullptr) return nullptr;
  const auto at = block_->rare->ended.upper_bound({live});
  return at == block_->rare->ended.end() ? nullptr : &*at;
}

size_t History::IndexOf(Revision revision) const {
  const size_t index = CountBefore(revision);
  KW_CHECK(index < size() && at(index).revision() == revision);
  return index;
}

void History::Push(Revision revision, bool is_tombstone) {
  if (block_ == nullptr) {
    Move(2);
  } else if (block_->end == block_->capacity && block_count() < kLargeBlockEntries) {
    // By 1.5 to 2.5: keys that are written in turn do not all move in the same turn.
    const uint32_t count = block_count();
    Move(count + (count < 16 ? count : count / 2 + count * (revision.crc32c & 255) / 256));
  } else if (block_->end == block_->capacity) {
    std::unique_ptr<std::deque<Entry>>& older = MakeRare().older;
    if (older == nullptr) older = std::make_unique<std::deque<Entry>>();
    older->insert(older->end(), begin(), end());
    block_->begin = block_->end = 0;
  }
  Entry& entry = block_->entries()[block_->end++];
  entry.main = revision.main;
  entry.crc32c = revision.crc32c;
  entry.sub = static_cast<uint32_t>(revision.sub);
  entry.tombstone = is_tombstone ? 1 : 0;
}

void History::PushTombstone(Revision revision, int64_t create_revision, int64_t version) {
  Push(revision, true);
  MakeRare().ended.insert({revision, create_revision, version});
}

// Into a block for `capacity` entries, without those that are dropped.
void History::Move(uint32_t capacity) {
  const uint32_t count = block_ == nullptr ? 0 : block_count();
  KW_CHECK(count <= capacity);
  void* memory = ::operator new(sizeof(Block) + capacity * sizeof(Entry));
  Block* block = new (memory) Block;
  block->end = count;
  block->capacity = capacity;
  if (block_ != nullptr) {
    std::copy(begin(), end(), block->entries());
    block->rare = std::move(block_->rare);
    Free();
  }
  block_ = block;
}

void History::DropFirst(size_t count) {
  KW_CHECK(count <= size());
  if (count == 0) return;
  if (count == size()) return Free();
  const size_t older = std::min(count, older_count());
  block_->begin += static_cast<uint32_t>(count - older);
  if (Rare* const rare = block_->rare.get()) {
    if (older == older_count()) {
      rare->older.reset();
    } else {
      rare->older->erase(rare->older->begin(), rare->older->begin() + static_cast<ptrdiff_t>(older));
    }
    rare->ended.erase(rare->ended.begin(), rare->ended.lower_bound({at(0).revision()}));
    if (rare->ended.empty() && rare->older == nullptr) block_->rare.reset();
  }
  if (block_->begin * 2 >= block_->end) Move(block_count());
}

size_t History::memory_bytes() const {
  if (block_ == nullptr) return 0;
  const size_t rare_bytes =
      block_->rare == nullptr ? 0 : sizeof(Rare) + block_->rare->ended.size() * sizeof(Ended);
  return sizeof(Block) + (block_->capacity + older_count()) * sizeof(Entry) + rare_bytes;
}

// ---- Item ----

constexpr size_t Item::kHeaderBytes = sizeof(Item) - sizeof(Item::key_begin_);

bool Item::AmongOlder(Revision end, VersionInfo* info) const {
  size_t count = history_.CountBefore(end);
  if (count == 0) return false;
  size_t index = count - 1;
  const History::Entry& entry = history_.at(index);
  if (entry.tombstone != 0) return false;

  info->revision = entry.revision();
  if (const History::Ended* ended = history_.FindEnded(entry.revision())) {
    size_t newer = history_.IndexOf(ended->tombstone) - 1 - index;
    info->create_revision = ended->create_revision;
    info->version = ended->version - static_cast<int64_t>(newer);
  } else {
    // With a tombstone as the newest version the last entry is the live one that version_ describes.
    size_t newer = history_.size() - index - (tombstone_ != 0 ? 1 : 0);
    info->create_revision = create_revision_;
    info->version = version_ - static_cast<int64_t>(newer);
  }
  return true;
}

bool Item::FindChecksum(Revision revision, uint32_t* crc32c) const {
  if (revision == this->revision()) {
    *crc32c = crc32c_;
    return true;
  }
  const size_t count = history_.CountUpTo(revision.main);
  for (size_t i = count; i-- > 0 && history_.at(i).main == revision.main;) {
    if (history_.at(i).revision() != revision) continue;
    *crc32c = history_.at(i).crc32c;
    return true;
  }
  return false;
}

// ---- KeyIndex ----

size_t KeyIndex::Hash::operator()(std::string_view key) const {
  return absl::Hash<absl::string_view>()(absl::string_view(key.data(), key.size()));
}

[[gnu::always_inline]] static inline void PrefetchWithKey(const Item* item) {
  __builtin_prefetch(item);
  __builtin_prefetch(item + 1);
}

KeyIndex::~KeyIndex() {
  for (Item* item : ordered_) Destroy(item);
}

Item* KeyIndex::Find(std::string_view key) const {
  size_t hash = Hash()(key);
  const Shard& shard = shards_.Of(hash);
  auto at = shard.find(key, hash);
  return at == shard.end() ? nullptr : *at;
}

void KeyIndex::Prefetch(std::span<const std::string_view> keys) const {
  KW_DCHECK(keys.size() <= kPrefetchedMax);
  Hashed hashed[kPrefetchedMax];
  const Item* items[kPrefetchedMax];
  size_t found = 0;
  for (size_t i = 0; i < keys.size(); ++i) {
    hashed[i] = {Hash()(keys[i])};
    shards_.Of(hashed[i].hash).prefetch(hashed[i]);
  }
  for (const Hashed key : std::span(hashed, keys.size())) {
    const Shard& shard = shards_.Of(key.hash);
    const auto at = shard.find(key, key.hash);
    if (at == shard.end()) continue;
    items[found++] = *at;
    PrefetchWithKey(*at);
  }
  for (const Item* item : std::span(items, found)) item->Prefetch();
  asm volatile("");  // Else gcc finds that this has no effect.
}

Item* KeyIndex::FindOrAdd(std::string_view key) {
  size_t hash = Hash()(key);
  Shard& shard = shards_.Of(hash);
  auto found = shard.find(key, hash);
  if (found != shard.end()) return *found;

  KW_CHECK(key.size() < (1u << 30));
  size_t bytes = std::max(sizeof(Item), Item::kHeaderBytes + key.size());
  void* memory = ::operator new(bytes);
  Item* item = new (memory) Item(key.size());
  std::memcpy(static_cast<char*>(memory) + Item::kHeaderBytes, key.data(), key.size());
  // It is about to grow, and reads the key of each item for that.
  if (shard.size() == shard.capacity() - shard.capacity() / 8) {
    for (const Item* other : shard) PrefetchWithKey(other);
  }
  shard.insert(item);
  ordered_.insert(item);
  return item;
}

KeyIndex::Span KeyIndex::SpanOf(std::string_view key, std::string_view end) const {
  if (end.size() == 1 && end[0] == '\0') return {ordered_.lower_bound(key), ordered_.end()};
  if (end <= key) return {ordered_.end(), ordered_.end()};
  return {ordered_.lower_bound(key), ordered_.lower_bound(end)};
}

// The newest version becomes one of the older ones.
void KeyIndex::PushNewest(Item* item) {
  if (item->tombstone()) {
    item->history_.PushTombstone(item->revision(), item->create_revision_, item->version_);
  } else {
    item->history_.PushLive(item->revision());
  }
}

void KeyIndex::Put(Item* item, Revision revision, int64_t lease) {
  KW_CHECK(item->revision() < revision);
  bool is_new = item->main_ == 0;
  if (!is_new) PushNewest(item);
  if (!is_new && !item->tombstone()) {
    ++item->version_;
  } else {
    item->create_revision_ = revision.main;
    item->version_ = 1;
    item->tombstone_ = 0;
    ++live_count_;
  }
  item->main_ = revision.main;
  item->sub_ = revision.sub;
  item->crc32c_ = revision.crc32c;
  item->lease_ = lease;
}

void KeyIndex::Delete(Item* item, Revision revision) {
  KW_CHECK(item->main_ != 0 && !item->tombstone());
  KW_CHECK(item->revision() < revision);
  PushNewest(item);
  item->main_ = revision.main;
  item->sub_ = revision.sub;
  item->crc32c_ = revision.crc32c;
  item->tombstone_ = 1;
  item->lease_ = 0;
  --live_count_;
}

void KeyIndex::Restore(std::string_view record_key, Revision revision, const RecordFields& fields) {
  Item* item = FindOrAdd(record_key);
  if (fields.create_revision != 0) {
    Put(item, revision, fields.lease);
    item->create_revision_ = fields.create_revision;
    item->version_ = fields.version;
  } else if (item->main_ != 0 && !item->tombstone()) {
    Delete(item, revision);
  } else {
    // The versions before it were compacted away: nothing is known but the delete.
    KW_CHECK(item->revision() < revision);
    if (item->main_ != 0) PushNewest(item);
    item->main_ = revision.main;
    item->sub_ = revision.sub;
    item->crc32c_ = revision.crc32c;
    item->create_revision_ = item->version_ = 0;
    item->tombstone_ = 1;
  }
}

KeyIndex::Compacted KeyIndex::Compact(Item* item, int64_t main, size_t max, std::vector<Revision>* deleted) {
  const bool newest = item->main_ <= main;  // Then all older versions go.
  const bool keeps_deletes = !mutant::Is(mutant::kTombstoneCompacted);
  const bool gone = newest && item->tombstone() && (item->main_ < main || !keeps_deletes);
  History& history = item->history_;
  // What was made at `main` itself stays, all of it: a watch may begin there. Else the version that is
  // current there, if it lives.
  size_t drop = history.CountUpTo(main - 1);
  const bool has_main = item->main_ == main || history.CountUpTo(main) > drop;
  const bool is_current = !newest && !has_main && drop > 0 && history.at(drop - 1).tombstone == 0;
  if (is_current && !mutant::Is(mutant::kCompactionTooFar)) --drop;
  if (gone) drop = history.size();
  bool more = drop > max;
  if (more) drop = max;
  for (size_t i = 0; i < drop; ++i) deleted->push_back(history.at(i).revision());
  history.DropFirst(drop);
  if (more) return Compacted::kMore;
  if (!gone) return Compacted::kDone;
  deleted->push_back(item->revision());
  return Compacted::kGone;
}

void KeyIndex::Erase(Item* item) {
  KW_CHECK(item->tombstone() && item->cache_slot_ == Item::kNotCached);
  KW_CHECK(item->history_.empty());
  shards_.Of(Hash()(item->key())).erase(item);
  ordered_.erase(item);
  Destroy(item);
}

void KeyIndex::Destroy(Item* item) {
  item->~Item();
  ::operator delete(item);
}

}  // namespace keyway::mvcc
