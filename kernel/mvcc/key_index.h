// SPDX-License-Identifier: Apache-2.0
//
// The index of keys: for each key the facts of its newest version and the revisions of its older ones.
//
// It is a B+tree. A leaf stores the prefix of its keys once and packs the rest (index_leaf.h). An inner node knows how
// many live keys each child has, and logs the latest changes of its own count (index_node.h), so a range is counted
// without visiting its keys. A small table of hints leads from a key's hash to its entry, so that a key in frequent use
// needs no search. lease_leaves.h leads from a lease to its keys.
//
// The index belongs to one thread, also for reads, because they update the hints. Hints never change a result.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "kernel/mvcc/index_leaf.h"
#include "kernel/mvcc/index_node.h"
#include "kernel/mvcc/item.h"
#include "kernel/mvcc/leaf_table.h"
#include "kernel/mvcc/lease_keys.h"
#include "kernel/mvcc/lease_leaves.h"
#include "kernel/mvcc/record.h"

namespace keyway::mvcc {

class KeyIndex final : public AttachedKeys {
 public:
  struct Span {
    Position begin, end;
    bool empty() const { return begin == end; }
  };

  // `fanout` is the size of the nodes, from 4 to kFanoutMax. Tests make it small.
  explicit KeyIndex(uint32_t fanout = kFanoutMax);
  ~KeyIndex() override;
  KeyIndex(const KeyIndex&) = delete;
  KeyIndex& operator=(const KeyIndex&) = delete;

  // ---- single keys ----
  std::optional<Item> Find(std::string_view key) const;
  // Returns an item without a version if the key is unknown. Put() adds it to the index.
  Item FindOrNew(std::string_view key) const;
  // Starts to load the entries of these keys into the processor's cache. All keys take each step together, so that
  // their cache misses overlap. Source: Chen et al., "Improving hash join performance through prefetching", 2004.
  static constexpr size_t kPrefetchedMax = 8;
  // Returns how many probable items of these keys it has put into `maybe_items`. They are good for prefetching only.
  size_t Prefetch(std::span<const std::string_view> keys, Item* maybe_items = nullptr) const;

  // ---- keys in order, including the deleted keys that are still known ----
  Position LowerBound(std::string_view key) const;
  // Returns the keys of [key, end) as kw_range defines it, except for a single key, which Find() looks up.
  Span SpanOf(std::string_view key, std::string_view end) const;
  Position Next(Position at) const {
    return at.slot + 1 < LeafAt(at).count() ? Position{at.leaf, at.slot + 1} : Position{NextLeaf(at.leaf), 0};
  }
  Item ItemAt(Position at) const {
    Item item;
    LeafAt(at).Unpack(at.slot, &item);
    item.position_ = at;
    item.lease_ = leases_.LeaseOf(item.lease_handle_);
    return item;
  }
  void CopyKey(Position at, std::string* key) const { LeafAt(at).CopyKey(at.slot, key); }
  void PrefetchLeaf(Position at) const { Leaf::PrefetchAll(&LeafAt(at)); }
  size_t KeySize(Position at) const { return LeafAt(at).KeySize(at.slot); }
  // Moves the start of `span` over at most `max` keys, and returns their number.
  size_t Skip(Span* span, size_t max) const;
  // Moves the start of `span` to the next leaf and returns true, if no compaction can remove anything on the way.
  bool SkipCompactLeaf(Span* span) const;

  // ---- counts ----
  // Counts the keys of `span` that are live before `end`, and moves the start of `span` behind them. It adds its cost,
  // in keys visited, to `*work`, and stops early once that has reached `work_max`. The cost is logarithmic, unless a
  // part of the span has had more than some hundred creations and deletions since `end`.
  int64_t CountLive(Span* span, Revision end, size_t work_max, size_t* work) const;
  // Moves the start of `span`, in the same way, over subtrees in which no key is live before `end`.
  void SkipAbsent(Span* span, Revision end, size_t work_max, size_t* work) const;
  // Returns the totals of the newest versions, at logarithmic cost.
  KeyTotals SumLive(Span span) const;

  size_t live_count() const { return live_count_; }
  size_t item_count() const { return item_count_; }

  // ---- leases ----
  std::optional<Item> FindFirstOfLease(int64_t lease) const;
  void KeysFrom(int64_t lease, std::string_view from, size_t max,
                std::vector<std::string>* keys) const override;
  size_t attached_count() const override { return attached_count_; }

  // ---- changes; each keeps `item` valid ----
  // A new version. Its revision brings the checksum of its record, and must be above the key's newest revision.
  struct Version {
    Revision revision;
    int64_t lease = 0;
    uint32_t record_bytes = 0;
    uint32_t cache_slot = 0;
    int64_t create_revision = 0, version = 0;  // Only a key that is not live may get other numbers than the next ones.
  };
  void Put(std::string_view key, Item* item, const Version& version);
  // The newest version must be live.
  void Delete(Item* item, Revision revision);
  // Adds a stored version. Returns false, and changes nothing, if the key has this version or a newer one.
  // Otherwise `maybe_replaced_bytes` gets the size of the live version before it, or 0.
  bool Restore(Revision revision, const RecordFields& fields, uint32_t record_bytes,
               uint32_t* maybe_replaced_bytes = nullptr);
  void SetCacheSlot(Item* item, uint32_t cache_slot);

  // Appends to `deleted` up to `max` revisions of `item` that a compaction at `main` removes, oldest
  // first, and forgets them.
  enum class Compacted { kDone, kMore, kGone /* nothing is left: Erase() it */ };
  Compacted Compact(Item* item, int64_t main, size_t max, std::vector<Revision>* deleted);
  void Erase(std::string_view key);
  // Forgets so many of the versions before the newest one, oldest first.
  void DropOldest(Item* item, size_t count);

  // ---- checkpoints ----
  uint64_t change_count() const { return change_count_; }
  // Returns false only if no key of [first, last] was added, changed or erased since change_count() was `since`. A
  // missing `last` means the end of the index. It adds the number of leaves that it has visited to `*work`.
  bool HasChanged(std::string_view first, std::optional<std::string_view> last, uint64_t since,
                  size_t* work) const;

 private:
  friend class IndexLoader;
  using Child = InnerNode::Child;
  struct Located {
    Position at;  // The slot may be the leaf's count.
    bool is_found = false;
  };
  enum class WalkGoal { kCount, kFirstLive };

  const Leaf& LeafAt(Position at) const { return *leaves_[at.leaf].leaf; }

  // ---- key_index.cc: lookups and entries ----
  const Child& Descend(std::string_view key) const;
  Located Locate(std::string_view key) const;
  void ResizeHints();
  void Store(std::string_view key, const Item& before, Item* item);
  void AddToTotals(uint32_t leaf, const KeyTotals& change, int64_t main);
  void DetachFromLease(uint32_t handle, Position at);

  // ---- key_index_tree.cc: the shape of the tree ----
  uint32_t NextLeaf(uint32_t id) const;
  uint32_t PreviousLeaf(uint32_t id) const;
  void SetLeaf(uint32_t id, Leaf* leaf);
  void MarkChanged(uint32_t id);
  void Adopt(InnerNode* node, uint32_t first);
  void MakeRoomIn(InnerNode* node, bool is_appending);
  void InsertChild(InnerNode* node, uint32_t position, const Child& child, std::string bound);
  void RemoveChild(InnerNode* node, uint32_t position);
  uint32_t InsertLeafAfter(uint32_t id, Leaf* leaf, Child summary);
  void SplitLeaf(Position* at, std::string_view key);
  void ShrinkLeaf(uint32_t id);
  void MergeLeaves(uint32_t left_id, uint32_t right_id);
  void MergeNodes(InnerNode* left, InnerNode* right);
  void AppendLeaf(std::span<const std::string> keys, std::span<Item> items);
  static void FreeSubtree(InnerNode* node);

  // ---- key_index_counts.cc ----
  KeyTotals Walk(WalkGoal goal, Span* span, Revision end, size_t work_max, size_t* work) const;

  const uint32_t fanout_;
  InnerNode*
      root_;  // Every leaf has an inner node above it. Only the single leaf of an empty index is empty.
  LeafTable leaves_;
  LeaseLeaves leases_{&leaves_};
  mutable std::vector<uint32_t> hints_;  // By the low bits of a key's hash. The size is a power of two.
  size_t live_count_ = 0, item_count_ = 0, attached_count_ = 0;
  uint64_t change_count_ = 0;
};

}  // namespace keyway::mvcc
