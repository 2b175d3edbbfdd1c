// SPDX-License-Identifier: Apache-2.0
//
// Lookups in the key index, and changes of single entries.
#include "kernel/mvcc/key_index.h"

#include <algorithm>
#include <bit>

#include "absl/hash/hash.h"
#include "absl/strings/string_view.h"
#include "kernel/base/check.h"

namespace keyway::mvcc {
namespace {

// A hint holds the top 4 bits of the key's hash, 6 bits of a slot and 22 bits of a leaf's number. It may be wrong in any
// way, because each use checks it against the leaf.
constexpr int kHintTagShift = 28, kHintSlotShift = 22;
constexpr uint32_t kHintLeafMask = (1u << kHintSlotShift) - 1;
constexpr size_t kHintsMin = 64, kHintsMax = 1u << 19;

uint64_t HashKey(std::string_view key) {
  return absl::Hash<absl::string_view>()(absl::string_view(key.data(), key.size()));
}
// No tag is 0, so an unused hint matches no key.
uint32_t TagOfHash(uint64_t hash) { return std::max(static_cast<uint32_t>(hash >> 60), 1u); }
uint32_t MakeHint(uint64_t hash, Position at) {
  return TagOfHash(hash) << kHintTagShift | (at.slot % kFanoutMax) << kHintSlotShift |
         (at.leaf & kHintLeafMask);
}
Position ReadHint(uint32_t hint, uint64_t hash) {
  if (hint >> kHintTagShift != TagOfHash(hash)) return {};
  return {hint & kHintLeafMask, (hint >> kHintSlotShift) % kFanoutMax};
}

}  // namespace

// ---- lookups ----

const KeyIndex::Child& KeyIndex::Descend(std::string_view key) const {
  const InnerNode* node = root_;
  while (!node->has_leaves) node = node->children[node->FindChild(key)].inner();
  return node->children[node->FindChild(key)];
}

KeyIndex::Located KeyIndex::Locate(std::string_view key) const {
  const uint64_t hash = HashKey(key);
  uint32_t& hint = hints_[hash & (hints_.size() - 1)];
  Located located{ReadHint(hint, hash)};
  bool is_located = false;
  if (leaves_.Contains(located.at.leaf)) {
    const Leaf& leaf = LeafAt(located.at);
    if (leaf.HasKeyAt(located.at.slot, key)) return {located.at, true};
    located.at.slot = leaf.LowerBound(key, &located.is_found);
    is_located = located.is_found || (located.at.slot != 0 && located.at.slot != leaf.count());
  }
  if (!is_located) {
    const Child& child = Descend(key);
    Leaf::PrefetchAll(child.leaf());
    located.at = {child.leaf_id, child.leaf()->LowerBound(key, &located.is_found)};
  }
  hint = MakeHint(hash, located.at);
  return located;
}

void KeyIndex::ResizeHints() {
  const size_t wanted = std::clamp(std::bit_ceil(4 * item_count_), kHintsMin, kHintsMax);
  if (wanted > hints_.size() || wanted * 8 <= hints_.size()) hints_ = std::vector<uint32_t>(wanted);
}

std::optional<Item> KeyIndex::Find(std::string_view key) const {
  const Located located = Locate(key);
  if (!located.is_found) return std::nullopt;
  return ItemAt(located.at);
}

Item KeyIndex::FindOrNew(std::string_view key) const {
  const Located located = Locate(key);
  if (located.is_found) return ItemAt(located.at);
  Item item;
  item.position_ = located.at;
  return item;
}

size_t KeyIndex::Prefetch(std::span<const std::string_view> keys, Item* maybe_items) const {
  KW_DCHECK(keys.size() <= kPrefetchedMax);
  uint64_t hashes[kPrefetchedMax];
  Position hinted[kPrefetchedMax];
  for (size_t i = 0; i < keys.size(); ++i) {
    hashes[i] = HashKey(keys[i]);
    __builtin_prefetch(&hints_[hashes[i] & (hints_.size() - 1)]);
  }
  for (size_t i = 0; i < keys.size(); ++i) {
    uint32_t& hint = hints_[hashes[i] & (hints_.size() - 1)];
    hinted[i] = ReadHint(hint, hashes[i]);
    if (leaves_.Contains(hinted[i].leaf)) {
      constexpr size_t kLineBytes = 64;
      const auto* const header = reinterpret_cast<const char*>(&LeafAt(hinted[i]));
      for (size_t offset = 0; offset <= sizeof(Leaf); offset += kLineBytes)
        __builtin_prefetch(header + offset);
      continue;
    }
    hinted[i] = {};
    const Child& child = Descend(keys[i]);
    Leaf::PrefetchAll(child.leaf());
    __builtin_prefetch(&leaves_[child.leaf_id]);
    hint = MakeHint(hashes[i], {child.leaf_id, 0});
  }
  size_t count = 0;
  for (const Position at : std::span(hinted, keys.size())) {
    if (at == Position() || at.slot >= LeafAt(at).count()) continue;
    LeafAt(at).PrefetchEntry(at.slot);
    hinted[count++] = at;
  }
  if (maybe_items == nullptr) return 0;
  for (size_t i = 0; i < count; ++i) LeafAt(hinted[i]).Unpack(hinted[i].slot, &maybe_items[i]);
  return count;
}

Position KeyIndex::LowerBound(std::string_view key) const {
  const Child& child = Descend(key);
  bool is_equal = false;
  const uint32_t slot = child.leaf()->LowerBound(key, &is_equal);
  return slot < child.leaf()->count() ? Position{child.leaf_id, slot} : Position{NextLeaf(child.leaf_id), 0};
}

KeyIndex::Span KeyIndex::SpanOf(std::string_view key, std::string_view end) const {
  if (end.size() == 1 && end[0] == '\0') return {LowerBound(key), {}};
  if (end <= key) return {};
  return {LowerBound(key), LowerBound(end)};
}

size_t KeyIndex::Skip(Span* span, size_t max) const {
  size_t skipped = 0;
  for (Position& at = span->begin; !span->empty() && skipped < max;) {
    const uint32_t end_slot = at.leaf == span->end.leaf ? span->end.slot : LeafAt(at).count();
    const auto count = static_cast<uint32_t>(std::min<size_t>(end_slot - at.slot, max - skipped));
    skipped += count;
    at = Next({at.leaf, at.slot + count - 1});
  }
  return skipped;
}

bool KeyIndex::SkipCompactLeaf(Span* span) const {
  if (span->begin.leaf == span->end.leaf || LeafAt(span->begin).has_old_versions()) return false;
  span->begin = {NextLeaf(span->begin.leaf), 0};
  return true;
}

bool KeyIndex::HasChanged(std::string_view first, std::optional<std::string_view> last, uint64_t since,
                          size_t* work) const {
  const uint32_t last_id = last.has_value() ? Descend(*last).leaf_id : Position::kNoLeaf;
  for (uint32_t id = Descend(first).leaf_id; id != Position::kNoLeaf; id = NextLeaf(id)) {
    ++*work;
    if (leaves_[id].leaf->changed_at > since) return true;
    if (id == last_id) break;
  }
  return false;
}

// ---- leases ----

std::optional<Item> KeyIndex::FindFirstOfLease(int64_t lease) const {
  const uint32_t handle = leases_.FindHandle(lease);
  if (handle == 0) return std::nullopt;
  Position at{leases_.FindFirst(handle), 0};
  const Leaf& leaf = LeafAt(at);
  while (at.slot < leaf.count() && leaf.LeaseHandle(at.slot) != handle) ++at.slot;
  KW_CHECK(at.slot < leaf.count());
  return ItemAt(at);
}

void KeyIndex::KeysFrom(int64_t lease, std::string_view from, size_t max,
                        std::vector<std::string>* keys) const {
  const uint32_t handle = leases_.FindHandle(lease);
  if (handle == 0) return;
  for (Position at = LowerBound(from); at != Position() && max > 0; at = {NextLeaf(at.leaf), 0}) {
    if (const uint32_t listed = leases_.FindFrom(handle, at.leaf); listed != at.leaf) at = {listed, 0};
    if (at == Position()) return;
    for (const Leaf& leaf = LeafAt(at); at.slot < leaf.count() && max > 0; ++at.slot) {
      if (leaf.LeaseHandle(at.slot) != handle) continue;
      leaf.CopyKey(at.slot, &keys->emplace_back());
      --max;
    }
  }
}

// The entry at `at` has had this lease until now.
void KeyIndex::DetachFromLease(uint32_t handle, Position at) {
  --attached_count_;
  const Leaf& leaf = LeafAt(at);
  for (uint32_t slot = leaf.count(); slot-- > 0;) {
    if (leaf.LeaseHandle(slot) == handle) return;
  }
  leases_.Remove(handle, at.leaf);
}

// ---- changes ----

// Writes `item`, which has got a new version since it was `before`, to its leaf. Only a new item needs `key`.
void KeyIndex::Store(std::string_view key, const Item& before, Item* item) {
  const bool is_new = before.revision_.main == 0;
  Position& at = item->position_;
  if (is_new && LeafAt(at).count() == fanout_) SplitLeaf(&at, key);
  if (item->lease_ != before.lease_) {
    item->lease_handle_ = item->lease_ == 0 ? 0 : leases_.FindOrAddHandle(item->lease_);
  }
  Leaf* const leaf = leaves_[at.leaf].leaf;
  leaf->changed_at = ++change_count_;
  Leaf* const changed = is_new ? leaf->Insert(at.slot, key, *item) : leaf->Update(at.slot, *item);
  if (changed != leaves_[at.leaf].leaf) SetLeaf(at.leaf, changed);
  if (is_new && ++item_count_ * 4 > hints_.size() && hints_.size() < kHintsMax) ResizeHints();

  if (item->lease_ != before.lease_) {
    if (before.lease_ != 0) DetachFromLease(before.lease_handle_, at);
    if (item->lease_ != 0) {
      leases_.Add(item->lease_handle_, at.leaf);
      ++attached_count_;
    }
  }
  const KeyTotals change{int64_t{item->is_live()} - int64_t{before.is_live()},
                         int64_t{item->record_bytes_} - int64_t{before.record_bytes_}};
  if (change.keys != 0 || change.record_bytes != 0) AddToTotals(at.leaf, change, item->revision_.main);
}

void KeyIndex::AddToTotals(uint32_t leaf, const KeyTotals& change, int64_t main) {
  live_count_ += static_cast<size_t>(change.keys);
  uint32_t position = leaves_[leaf].position;
  for (InnerNode* node = leaves_[leaf].parent; node != nullptr;
       position = node->position, node = node->parent) {
    Child& child = node->children[position];
    child.totals.Add(change);
    if (change.keys == 0) continue;
    if (!node->has_leaves) child.inner()->log.Append(child.count_changed_main, main, change.keys);
    child.count_changed_main = std::max(child.count_changed_main, main);
  }
}

void KeyIndex::Put(std::string_view key, Item* item, const Version& version) {
  const Item before = *item;
  item->Put(version.revision, version.lease, version.record_bytes);
  if (version.create_revision != 0) {
    KW_CHECK(!before.is_live());
    item->create_revision_ = version.create_revision;
    item->version_ = version.version;
  }
  item->cache_slot_ = version.cache_slot;
  Store(key, before, item);
}

void KeyIndex::Delete(Item* item, Revision revision) {
  KW_CHECK(item->is_live());
  const Item before = *item;
  item->Delete(revision);
  Store({}, before, item);
}

bool KeyIndex::Restore(Revision revision, const RecordFields& fields, uint32_t record_bytes,
                       uint32_t* maybe_replaced_bytes) {
  const Item before = FindOrNew(fields.key);
  if (revision <= before.revision_) return false;
  if (maybe_replaced_bytes != nullptr) *maybe_replaced_bytes = before.record_bytes();
  Item item = before;
  item.Restore(revision, fields, record_bytes);
  Store(fields.key, before, &item);
  return true;
}

void KeyIndex::SetCacheSlot(Item* item, uint32_t cache_slot) {
  item->cache_slot_ = cache_slot;
  const Position at = item->position_;
  Leaf* const leaf = leaves_[at.leaf].leaf;
  const Leaf* const changed = leaf->Update(at.slot, *item);
  KW_CHECK(changed == leaf);  // The slot has a fixed size.
}

KeyIndex::Compacted KeyIndex::Compact(Item* item, int64_t main, size_t max, std::vector<Revision>* deleted) {
  const int64_t newest_main = item->revision_.main;
  const bool newest = newest_main <= main;  // Then all older versions go.
  const bool gone = newest && item->tombstone() && newest_main < main;
  History& history = item->history_;
  // What was made at `main` itself stays, all of it: a watch may begin there. Else the version that is
  // current there, if it lives.
  size_t drop = history.CountUpTo(main - 1);
  const bool has_main = newest_main == main || history.CountUpTo(main) > drop;
  const bool is_current = !newest && !has_main && drop > 0 && history.at(drop - 1).tombstone == 0;
  if (is_current) --drop;
  if (gone) drop = history.size();
  bool more = drop > max;
  if (more) drop = max;
  for (size_t i = 0; i < drop; ++i) deleted->push_back(history.at(i).revision());
  DropOldest(item, drop);
  if (more) return Compacted::kMore;
  if (!gone) return Compacted::kDone;
  deleted->push_back(item->revision());
  return Compacted::kGone;
}

void KeyIndex::DropOldest(Item* item, size_t count) {
  if (count == 0) return;
  item->history_.DropFirst(count);
  const Position at = item->position_;
  SetLeaf(at.leaf, leaves_[at.leaf].leaf->Update(at.slot, *item));
  MarkChanged(at.leaf);
}

void KeyIndex::Erase(std::string_view key) {
  const Child& child = Descend(key);
  bool is_found = false;
  const Position at{child.leaf_id, child.leaf()->LowerBound(key, &is_found)};
  KW_CHECK(is_found);
  const Item item = ItemAt(at);
  KW_CHECK(item.tombstone() && item.history().empty());
  SetLeaf(at.leaf, child.leaf()->Erase(at.slot));
  MarkChanged(at.leaf);
  --item_count_;
  ShrinkLeaf(at.leaf);
  ResizeHints();
}

}  // namespace keyway::mvcc
