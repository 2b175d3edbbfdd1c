// SPDX-License-Identifier: Apache-2.0
//
// The way from a lease to its keys. For each lease that has keys, this lists the leaves that hold them, in key order.
// That costs four bytes a key at most, and stores no key a second time. Entries name their lease by a short handle.
// Internal to kernel/mvcc.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <span>

#include "absl/container/flat_hash_map.h"
#include "absl/container/inlined_vector.h"
#include "kernel/base/shards.h"
#include "kernel/mvcc/leaf_table.h"

namespace keyway::mvcc {

// Every leaf that is passed to it, or is listed in it, must be in the tree.
class LeaseLeaves {
 public:
  // `leaves` must outlive this object.
  explicit LeaseLeaves(const LeafTable* leaves) : leaves_(*leaves) {}

  // Returns the handle of `lease`, or 0 if no key has that lease.
  uint32_t FindHandle(int64_t lease) const;
  // A new handle must get its first leaf at once.
  uint32_t FindOrAddHandle(int64_t lease);
  void PrefetchHandle(int64_t lease) const;
  int64_t LeaseOf(uint32_t handle) const { return handle == 0 ? 0 : leases_[handle - 1].id; }

  // Lists `leaf`, unless it is listed already.
  void Add(uint32_t handle, uint32_t leaf);
  // Does the same for the last leaf of the tree, without a search.
  void AddLast(std::span<const uint32_t> handles, uint32_t leaf);
  // Frees the handle together with its last leaf.
  void Remove(uint32_t handle, uint32_t leaf);
  // Lists a neighbor of `leaf` in its place.
  void Replace(uint32_t handle, uint32_t leaf, uint32_t neighbor);

  uint32_t FindFirst(uint32_t handle) const { return leases_[handle - 1].chunks[0][0]; }
  // Returns the first listed leaf that is not before `leaf`, or Position::kNoLeaf.
  uint32_t FindFrom(uint32_t handle, uint32_t leaf) const;

 private:
  // A long list is cut into chunks, so that no change moves much. No chunk is empty.
  static constexpr size_t kChunkSizeMax = 256;
  using Chunk = absl::InlinedVector<uint32_t, 4>;
  using Chunks = absl::InlinedVector<Chunk, 1>;
  struct Lease {
    int64_t id = 0;  // For a free handle, the next free one.
    Chunks chunks;
  };
  struct Found {
    size_t chunk, index;  // The index is the chunk's size only behind the last leaf.
  };

  static void Append(Chunks* chunks, uint32_t leaf);
  Found Search(const Chunks& chunks, uint32_t leaf) const;

  const LeafTable& leaves_;
  std::deque<Lease> leases_;  // By handle, from 1 on.
  Shards<absl::flat_hash_map<int64_t, uint32_t>> handles_;
  uint32_t first_free_ = 0;
};

}  // namespace keyway::mvcc
