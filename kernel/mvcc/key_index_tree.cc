// SPDX-License-Identifier: Apache-2.0
//
// The shape of the key index: nodes split when they are full, and merge when they are nearly empty.
#include <algorithm>
#include <utility>

#include "absl/container/inlined_vector.h"
#include "kernel/base/check.h"
#include "kernel/mvcc/key_index.h"

namespace keyway::mvcc {
namespace {

using LeaseHandles = absl::InlinedVector<uint32_t, kFanoutMax>;

// Returns the distinct lease handles of the leaf's entries, in ascending order.
LeaseHandles ListLeaseHandles(const Leaf& leaf) {
  LeaseHandles handles;
  for (uint32_t slot = 0; slot < leaf.count(); ++slot) {
    if (const uint32_t handle = leaf.LeaseHandle(slot); handle != 0) handles.push_back(handle);
  }
  std::sort(handles.begin(), handles.end());
  handles.erase(std::unique(handles.begin(), handles.end()), handles.end());
  return handles;
}

// Returns the shortest key that is above all keys of `left` and above no key of `right`.
std::string MakeBound(const Leaf& left, const Leaf& right) {
  std::string last, first;
  left.CopyKey(left.count() - 1, &last);
  right.CopyKey(0, &first);
  return first.substr(0, CountSharedBytes(last, first) + 1);
}

// Returns how many entries stay in a full node. Ascending keys would otherwise leave all nodes half empty.
uint32_t ChooseSplit(uint32_t count, bool is_appending) { return is_appending ? count * 7 / 8 : count / 2; }

// Returns the left one of the two children that the child at `position` should merge from, if there are such.
template <typename SizeOf>
std::optional<uint32_t> ChooseMerge(const InnerNode& parent, uint32_t position, uint32_t fanout,
                                    SizeOf size_of) {
  const uint32_t size = size_of(parent.children[position]), merged_max = fanout * 3 / 4;
  if (size > fanout / 3) return std::nullopt;
  if (position > 0 && size + size_of(parent.children[position - 1]) <= merged_max) return position - 1;
  if (position + 1 < parent.count && size + size_of(parent.children[position + 1]) <= merged_max)
    return position;
  return std::nullopt;
}

}  // namespace

KeyIndex::KeyIndex(uint32_t fanout) : fanout_(fanout), root_(new InnerNode) {
  KW_CHECK(fanout >= 4 && fanout <= kFanoutMax);
  root_->has_leaves = true;
  Child first;
  first.node = Leaf::Build({});
  first.leaf_id = leaves_.Add();
  InsertChild(root_, 0, first, {});
  ResizeHints();
}

KeyIndex::~KeyIndex() { FreeSubtree(root_); }

void KeyIndex::FreeSubtree(InnerNode* node) {
  for (const Child& child : std::span(node->children, node->count)) {
    if (!node->has_leaves) {
      FreeSubtree(child.inner());
      continue;
    }
    for (uint32_t slot = 0; slot < child.leaf()->count(); ++slot) child.leaf()->Release(slot);
    Leaf::Free(child.leaf());
  }
  delete node;
}

// ---- neighbors ----

uint32_t KeyIndex::NextLeaf(uint32_t id) const {
  const InnerNode* node = leaves_[id].parent;
  uint32_t position = leaves_[id].position;
  for (; position + 1 == node->count; position = node->position, node = node->parent) {
    if (node->parent == nullptr) return Position::kNoLeaf;
  }
  for (++position; !node->has_leaves; position = 0) node = node->children[position].inner();
  // The caller is walking through the leaves.
  if (position + 1 < node->count) __builtin_prefetch(node->children[position + 1].node);
  return node->children[position].leaf_id;
}

uint32_t KeyIndex::PreviousLeaf(uint32_t id) const {
  const InnerNode* node = leaves_[id].parent;
  uint32_t position = leaves_[id].position;
  for (; position == 0; position = node->position, node = node->parent) {
    if (node->parent == nullptr) return Position::kNoLeaf;
  }
  for (--position; !node->has_leaves; position = node->count - 1) node = node->children[position].inner();
  return node->children[position].leaf_id;
}

void KeyIndex::SetLeaf(uint32_t id, Leaf* leaf) { leaves_[id].child().node = leaves_[id].leaf = leaf; }

void KeyIndex::MarkChanged(uint32_t id) {
  if (id != Position::kNoLeaf) leaves_[id].leaf->changed_at = ++change_count_;
}

// ---- inner nodes ----

// Tells the children of `node` from `first` on where they are now.
void KeyIndex::Adopt(InnerNode* node, uint32_t first) {
  for (uint32_t position = first; position < node->count; ++position) {
    const Child& child = node->children[position];
    if (node->has_leaves) {
      leaves_[child.leaf_id] = {child.leaf(), node, position};
    } else {
      child.inner()->parent = node;
      child.inner()->position = position;
    }
  }
  node->IndexBounds();
}

// `node` must not be full. The totals of its ancestors stay as they are.
void KeyIndex::InsertChild(InnerNode* node, uint32_t position, const Child& child, std::string bound) {
  KW_CHECK(node->count < fanout_);
  std::copy_backward(node->children + position, node->children + node->count,
                     node->children + node->count + 1);
  std::move_backward(node->bounds + position, node->bounds + node->count, node->bounds + node->count + 1);
  node->children[position] = child;
  node->bounds[position].swap(bound);
  ++node->count;
  Adopt(node, position);
}

// Splits `node` if it is full. Its children may have another parent afterwards.
void KeyIndex::MakeRoomIn(InnerNode* node, bool is_appending) {
  if (node->count < fanout_) return;
  if (node == root_) {
    root_ = new InnerNode;
    InsertChild(root_, 0, node->Summarize(), {});
  }
  MakeRoomIn(node->parent, is_appending && node->position + 1 == node->parent->count);
  const uint32_t kept = ChooseSplit(node->count, is_appending);
  auto* const right = new InnerNode;
  right->has_leaves = node->has_leaves;
  right->count = node->count - kept;
  std::copy_n(node->children + kept, right->count, right->children);
  std::swap_ranges(right->bounds, right->bounds + right->count, node->bounds + kept);
  std::string bound = std::move(right->bounds[0]);
  Adopt(right, 0);
  node->count = kept;
  node->IndexBounds();
  node->log.Clear();
  node->parent->children[node->position] = node->Summarize();
  InsertChild(node->parent, node->position + 1, right->Summarize(), std::move(bound));
}

// Removes a child whose keys have moved to a sibling, or that has none. The caller frees the child.
void KeyIndex::RemoveChild(InnerNode* node, uint32_t position) {
  std::copy(node->children + position + 1, node->children + node->count, node->children + position);
  std::rotate(node->bounds + position, node->bounds + position + 1, node->bounds + node->count);
  std::string().swap(node->bounds[--node->count]);
  Adopt(node, position);
  if (node == root_) {
    while (root_->count == 1 && !root_->has_leaves) {
      delete std::exchange(root_, root_->children[0].inner());
      root_->parent = nullptr;
      root_->log.Clear();
    }
    return;
  }
  InnerNode* const parent = node->parent;
  if (node->count == 0) {
    const uint32_t own_position = node->position;
    delete node;
    return RemoveChild(parent, own_position);
  }
  const auto size_of = [](const Child& child) { return child.inner()->count; };
  if (const std::optional<uint32_t> left = ChooseMerge(*parent, node->position, fanout_, size_of)) {
    MergeNodes(parent->children[*left].inner(), parent->children[*left + 1].inner());
  }
}

void KeyIndex::MergeNodes(InnerNode* left, InnerNode* right) {
  InnerNode* const parent = left->parent;
  const uint32_t first = left->count;
  right->bounds[0].swap(parent->bounds[right->position]);
  std::copy_n(right->children, right->count, left->children + first);
  std::swap_ranges(right->bounds, right->bounds + right->count, left->bounds + first);
  left->count += right->count;
  left->log.Clear();
  Adopt(left, first);
  parent->children[left->position] = left->Summarize();
  delete right;
  RemoveChild(parent, left->position + 1);
}

// ---- leaves ----

// The parent of leaf `id` must not be full. Returns the number of the new leaf.
uint32_t KeyIndex::InsertLeafAfter(uint32_t id, Leaf* leaf, Child summary) {
  summary.node = leaf;
  summary.leaf_id = leaves_.Add();
  const LeafTable::Place left = leaves_[id];
  InsertChild(left.parent, left.position + 1, summary, MakeBound(*left.leaf, *leaf));
  return summary.leaf_id;
}

// Splits the full leaf at `at`, and moves `at` to the place for the new `key`.
void KeyIndex::SplitLeaf(Position* at, std::string_view key) {
  const uint32_t left_id = at->leaf;
  const LeafTable::Place& place = leaves_[left_id];
  Leaf* const full = place.leaf;
  const bool is_appending = at->slot == full->count();
  MakeRoomIn(place.parent, is_appending && place.position + 1 == place.parent->count);

  const uint32_t kept = ChooseSplit(full->count(), is_appending);
  Leaf::Entry entries[kFanoutMax];
  Child moved;
  moved.count_changed_main = place.child().count_changed_main;
  for (uint32_t slot = 0; slot < full->count(); ++slot) {
    entries[slot] = full->EntryAt(slot);
    if (slot < kept) continue;
    Item item;
    full->Unpack(slot, &item);
    moved.totals.Add({item.is_live() ? 1 : 0, item.record_bytes()});
  }
  Leaf* const left = Leaf::Build({entries, kept});
  Leaf* const right = Leaf::Build({entries + kept, full->count() - kept});
  Leaf::Free(full);
  SetLeaf(left_id, left);
  place.child().totals.Add({-moved.totals.keys, -moved.totals.record_bytes});
  const uint32_t right_id = InsertLeafAfter(left_id, right, moved);
  MarkChanged(left_id);
  MarkChanged(right_id);

  const LeaseHandles staying = ListLeaseHandles(*left);
  for (const uint32_t handle : ListLeaseHandles(*right)) {
    if (std::binary_search(staying.begin(), staying.end(), handle)) {
      leases_.Add(handle, right_id);
    } else {
      leases_.Replace(handle, left_id, right_id);
    }
  }
  if (key >= place.parent->bounds[place.position + 1]) *at = {right_id, at->slot - kept};
}

// Removes or merges a leaf that has lost a key, if it has become too small.
void KeyIndex::ShrinkLeaf(uint32_t id) {
  const LeafTable::Place place = leaves_[id];
  if (item_count_ == 0) return;
  if (place.leaf->count() == 0) {
    // One of the neighbors takes over the leaf's range of keys, and with it the fact that the range has changed.
    MarkChanged(PreviousLeaf(id));
    MarkChanged(NextLeaf(id));
    Leaf::Free(place.leaf);
    leaves_.Remove(id);
    return RemoveChild(place.parent, place.position);
  }
  const auto size_of = [](const Child& child) { return child.leaf()->count(); };
  if (const std::optional<uint32_t> left = ChooseMerge(*place.parent, place.position, fanout_, size_of)) {
    MergeLeaves(place.parent->children[*left].leaf_id, place.parent->children[*left + 1].leaf_id);
  }
}

void KeyIndex::MergeLeaves(uint32_t left_id, uint32_t right_id) {
  const LeafTable::Place left = leaves_[left_id], right = leaves_[right_id];
  const LeaseHandles present = ListLeaseHandles(*left.leaf);
  for (const uint32_t handle : ListLeaseHandles(*right.leaf)) {
    if (std::binary_search(present.begin(), present.end(), handle)) {
      leases_.Remove(handle, right_id);
    } else {
      leases_.Replace(handle, right_id, left_id);
    }
  }
  Leaf::Entry entries[kFanoutMax];
  size_t count = 0;
  for (const Leaf* leaf : {left.leaf, right.leaf}) {
    for (uint32_t slot = 0; slot < leaf->count(); ++slot) entries[count++] = leaf->EntryAt(slot);
  }
  SetLeaf(left_id, Leaf::Build({entries, count}));
  MarkChanged(left_id);
  Leaf::Free(left.leaf);
  Leaf::Free(right.leaf);
  left.child().totals.Add(right.child().totals);
  left.child().count_changed_main =
      std::max(left.child().count_changed_main, right.child().count_changed_main);
  leaves_.Remove(right_id);
  RemoveChild(right.parent, right.position);
}

// Adds a leaf with these keys, which ascend and are above all others. The leaf counts as unchanged.
void KeyIndex::AppendLeaf(std::span<const std::string> keys, std::span<Item> items) {
  KW_CHECK(!keys.empty() && keys.size() == items.size() && keys.size() <= fanout_ && change_count_ == 0);
  Leaf::Entry entries[kFanoutMax];
  char states[kFanoutMax][Leaf::kStateBytesMax];
  KeyTotals totals;
  int64_t newest_main = 0;
  for (const Item& item : items) {
    if (item.lease_ != 0) leases_.PrefetchHandle(item.lease_);
  }
  LeaseHandles handles;
  for (size_t i = 0; i < items.size(); ++i) {
    Item& item = items[i];
    if (item.lease_ != 0) {
      if (handles.empty() || item.lease_ != items[i - 1].lease_)
        handles.push_back(leases_.FindOrAddHandle(item.lease_));
      item.lease_handle_ = handles.back();
      ++attached_count_;
    }
    entries[i] = Leaf::MakeEntry(keys[i], item, states[i]);
    totals.Add({item.is_live() ? 1 : 0, item.record_bytes()});
    newest_main = std::max(newest_main, item.revision().main);
  }
  Leaf* const leaf = Leaf::Build({entries, items.size()});

  const InnerNode* last = root_;
  while (!last->has_leaves) last = last->children[last->count - 1].inner();
  uint32_t id = last->children[last->count - 1].leaf_id;
  if (item_count_ == 0) {
    Leaf::Free(leaves_[id].leaf);
    SetLeaf(id, leaf);
  } else {
    MakeRoomIn(leaves_[id].parent, /*is_appending=*/true);
    id = InsertLeafAfter(id, leaf, {});
  }
  uint32_t position = leaves_[id].position;
  for (InnerNode* node = leaves_[id].parent; node != nullptr;
       position = node->position, node = node->parent) {
    Child& child = node->children[position];
    child.totals.Add(totals);
    child.count_changed_main = std::max(child.count_changed_main, newest_main);
  }
  leases_.AddLast({handles.data(), handles.size()}, id);
  live_count_ += static_cast<size_t>(totals.keys);
  item_count_ += items.size();
  ResizeHints();
}

}  // namespace keyway::mvcc
