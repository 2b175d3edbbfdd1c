// SPDX-License-Identifier: Apache-2.0
//
// The index of keys: for each key the facts of its newest version and the revisions of its older ones.
// Two structures share the same items: an ordered set for ranges and a hash set for single keys.
//
// Memory of a key with one version, beyond its own bytes: an item of 64 bytes, about 12 bytes in the
// ordered set and about 14 in the hash set. The hash set is cut into shards that grow each at its own time,
// so that growing is never a stall of more than a 180th of the items.
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <span>
#include <string_view>
#include <vector>

#include "absl/container/btree_set.h"
#include "absl/container/flat_hash_set.h"
#include "absl/types/compare.h"
#include "kernel/base/bytes.h"
#include "kernel/base/shards.h"
#include "kernel/mvcc/record.h"

namespace keyway::mvcc {

// What the index knows of one live version of a key.
struct VersionInfo {
  Revision revision;
  int64_t create_revision = 0, version = 0;
};

// The versions of a key before its newest one, oldest first, in one block of memory. A live one needs 16
// bytes: its create revision and version follow from the generation that it belongs to. A generation is
// what lies between two tombstones; that of the newest live versions is described by the item itself.
//
// A key may have millions, which no turn can move. So a block that is large and full passes its entries on to a deque.
class History {
 public:
  struct Entry {
    int64_t main;
    uint32_t crc32c;  // Of the record.
    uint32_t sub : 31;
    uint32_t tombstone : 1;
    Revision revision() const { return {main, static_cast<int32_t>(sub), crc32c}; }
  };
  // A generation that ended before the newest one: its create revision and last version.
  struct Ended {
    Revision tombstone;
    int64_t create_revision = 0, version = 0;
    bool operator<(const Ended& other) const { return tombstone < other.tombstone; }
  };

  History() = default;
  ~History();
  History(const History&) = delete;
  History& operator=(const History&) = delete;

  size_t size() const { return block_ == nullptr ? 0 : older_count() + block_count(); }
  bool empty() const { return block_ == nullptr; }
  const Entry& at(size_t index) const {
    const size_t older = older_count();
    return index < older ? (*block_->rare->older)[index] : begin()[index - older];
  }
  // Index one past the newest entry with main <= `main`; 0 if there is none.
  size_t CountUpTo(int64_t main) const { return CountBefore({main + 1}); }
  size_t CountBefore(Revision end) const;
  // The ended generation of a live entry, or nullptr if it belongs to the newest one.
  const Ended* FindEnded(Revision live) const;
  // Index of the entry with exactly this revision.
  size_t IndexOf(Revision revision) const;

  void PushLive(Revision revision) { Push(revision, false); }
  void PushTombstone(Revision revision, int64_t create_revision, int64_t version);
  void DropFirst(size_t count);
  size_t memory_bytes() const;
  void Prefetch() const { __builtin_prefetch(block_, 1); }

 private:
  // What most keys do not have.
  struct Rare {
    absl::btree_set<Ended> ended;
    std::unique_ptr<std::deque<Entry>> older;  // Than those of the block; not empty.
  };
  struct Block {
    uint32_t begin = 0;  // Entries before it are dropped; they go when they are the half.
    uint32_t end = 0, capacity = 0;
    std::unique_ptr<Rare> rare;
    Entry* entries() { return reinterpret_cast<Entry*>(this + 1); }
  };

  const Entry* begin() const { return block_->entries() + block_->begin; }
  const Entry* end() const { return block_->entries() + block_->end; }
  void Push(Revision revision, bool is_tombstone);
  void Move(uint32_t capacity);
  void Free();
  Rare& MakeRare();
  uint32_t block_count() const { return block_->end - block_->begin; }
  size_t older_count() const {
    return block_->rare == nullptr || block_->rare->older == nullptr ? 0 : block_->rare->older->size();
  }

  Block* block_ = nullptr;  // None: empty.
};

// One key. Allocated with its bytes behind it; addresses are stable until Erase().
class Item {
 public:
  std::string_view key() const { return {reinterpret_cast<const char*>(this) + kHeaderBytes, key_size_}; }
  Revision revision() const { return {main_, sub_, crc32c_}; }
  bool tombstone() const { return tombstone_ != 0; }
  // Of the newest version; with a tombstone, of the last live one before it (0 if that is unknown).
  int64_t create_revision() const { return create_revision_; }
  int64_t version() const { return version_; }
  int64_t lease() const { return lease_; }
  const History& history() const { return history_; }
  // The newest record, if the cache holds it.
  const SharedBytes& record() const { return record_; }
  void MarkUsed() { used_ = 1; }
  // Before a change: what it touches beside the item.
  void Prefetch() const {
    if (record_.has_value()) __builtin_prefetch(record_.data() - 8, 1);
    history_.Prefetch();
  }

  // The version that a reader at `main` sees. False: the key does not exist there.
  bool At(int64_t main, VersionInfo* info) const { return Before({main + 1}, info); }
  // The one of the changes before `end`, which may be within a transaction.
  bool Before(Revision end, VersionInfo* info) const {
    if (!(revision() < end)) return AmongOlder(end, info);
    if (tombstone_ != 0) return false;
    *info = {revision(), create_revision_, version_};
    return true;
  }
  // The checksum of the record of exactly this version; false if the index has no such version.
  bool FindChecksum(Revision revision, uint32_t* crc32c) const;

 private:
  friend class KeyIndex;
  friend class RecordCache;
  static constexpr uint32_t kNotCached = ~0u;
  static const size_t kHeaderBytes;

  explicit Item(size_t key_size) : key_size_(static_cast<uint32_t>(key_size)), tombstone_(0), used_(0) {}
  bool AmongOlder(Revision end, VersionInfo* info) const;

  int64_t main_ = 0;  // 0: new, has no version yet.
  int64_t create_revision_ = 0;
  int64_t version_ = 0;
  int64_t lease_ = 0;
  SharedBytes record_;
  History history_;
  int32_t sub_ = 0;
  uint32_t crc32c_ = 0;  // Of the newest record.
  uint32_t key_size_ : 30;
  uint32_t tombstone_ : 1;
  uint32_t used_ : 1;  // Of the cache: read since the clock's hand came by.
  uint32_t cache_slot_ = kNotCached;
  char key_begin_[4];  // The key's bytes begin here and go on behind the struct.
};

class KeyIndex {
  struct Order {
    using is_transparent = void;
    static std::string_view Key(const Item* item) { return item->key(); }
    static std::string_view Key(std::string_view key) { return key; }
    template <typename A, typename B>
    absl::weak_ordering operator()(const A& a, const B& b) const {
      int order = Key(a).compare(Key(b));
      return order < 0   ? absl::weak_ordering::less
             : order > 0 ? absl::weak_ordering::greater
                         : absl::weak_ordering::equivalent;
    }
  };
  using Ordered = absl::btree_set<Item*, Order>;

 public:
  using Iterator = Ordered::const_iterator;
  struct Span {
    Iterator begin, end;
  };

  KeyIndex() = default;
  ~KeyIndex();
  KeyIndex(const KeyIndex&) = delete;
  KeyIndex& operator=(const KeyIndex&) = delete;

  Item* Find(std::string_view key) const;
  // Brings what reads and puts of these keys touch into the processor's cache. Each misses three times in a row; here
  // all take each of these steps together. Source: Chen et al., "Improving hash join performance through
  // prefetching", 2004 (group prefetching).
  static constexpr size_t kPrefetchedMax = 8;
  void Prefetch(std::span<const std::string_view> keys) const;
  // A new item has no version until Put() or Restore().
  Item* FindOrAdd(std::string_view key);
  // Items of [key, end) as kw_range has it, but for the single key, which is Find()'s. Valid until the
  // next FindOrAdd() or Erase().
  Span SpanOf(std::string_view key, std::string_view end) const;

  // Each makes `revision`, which brings its record's checksum, the newest version; it must be above the
  // one before.
  void Put(Item* item, Revision revision, int64_t lease);
  void Delete(Item* item, Revision revision);  // The newest version must be live.
  void Restore(std::string_view record_key, Revision revision, const RecordFields& fields);

  // Appends to `deleted` up to `max` revisions of `item` that a compaction at `main` removes, oldest
  // first, and forgets them.
  enum class Compacted { kDone, kMore, kGone /* nothing is left: Erase() it */ };
  Compacted Compact(Item* item, int64_t main, size_t max, std::vector<Revision>* deleted);
  void Erase(Item* item);

  size_t live_count() const { return live_count_; }
  size_t item_count() const { return ordered_.size(); }

 private:
  struct Hashed {  // Equal to the first item that may have its key: none is read for that.
    size_t hash;
  };
  struct Hash {
    using is_transparent = void;
    size_t operator()(Hashed key) const { return key.hash; }
    size_t operator()(std::string_view key) const;
    size_t operator()(const Item* item) const { return (*this)(item->key()); }
  };
  struct Equal {
    using is_transparent = void;
    bool operator()(const Item* a, const Item* b) const { return a == b; }
    bool operator()(const Item*, Hashed) const { return true; }
    bool operator()(const Item* a, std::string_view b) const { return a->key() == b; }
    bool operator()(std::string_view a, const Item* b) const { return a == b->key(); }
  };
  using Shard = absl::flat_hash_set<Item*, Hash, Equal>;

  static void PushNewest(Item* item);
  void Destroy(Item* item);

  Shards<Shard> shards_;
  Ordered ordered_;
  size_t live_count_ = 0;
};

}  // namespace keyway::mvcc
