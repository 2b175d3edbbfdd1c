// SPDX-License-Identifier: Apache-2.0
#include "kernel/mvcc/lease_leaves.h"

#include <algorithm>
#include <utility>

#include "absl/hash/hash.h"
#include "kernel/base/check.h"

namespace keyway::mvcc {

uint32_t LeaseLeaves::FindHandle(int64_t lease) const {
  const auto& shard = handles_.Of(absl::Hash<int64_t>()(lease));
  const auto at = shard.find(lease);
  return at == shard.end() ? 0 : at->second;
}

void LeaseLeaves::PrefetchHandle(int64_t lease) const {
  handles_.Of(absl::Hash<int64_t>()(lease)).prefetch(lease);
}

uint32_t LeaseLeaves::FindOrAddHandle(int64_t lease) {
  uint32_t& handle = handles_.Of(absl::Hash<int64_t>()(lease))[lease];
  if (handle != 0) return handle;
  if (first_free_ == 0) {
    leases_.emplace_back();
    first_free_ = static_cast<uint32_t>(leases_.size());
  }
  handle = first_free_;
  first_free_ = static_cast<uint32_t>(std::exchange(leases_[handle - 1].id, lease));
  return handle;
}

LeaseLeaves::Found LeaseLeaves::Search(const Chunks& chunks, uint32_t leaf) const {
  const auto is_before = [&](uint32_t listed) { return leaves_.IsBefore(listed, leaf); };
  const auto chunk = std::partition_point(chunks.begin(), chunks.end() - 1,
                                          [&](const Chunk& listed) { return is_before(listed.back()); });
  const auto at = std::partition_point(chunk->begin(), chunk->end(), is_before);
  return {static_cast<size_t>(chunk - chunks.begin()), static_cast<size_t>(at - chunk->begin())};
}

uint32_t LeaseLeaves::FindFrom(uint32_t handle, uint32_t leaf) const {
  const Chunks& chunks = leases_[handle - 1].chunks;
  const auto [chunk, index] = Search(chunks, leaf);
  return index == chunks[chunk].size() ? Position::kNoLeaf : chunks[chunk][index];
}

void LeaseLeaves::Append(Chunks* chunks, uint32_t leaf) {
  if (!chunks->empty() && chunks->back().back() == leaf) return;
  if (chunks->empty() || chunks->back().size() == kChunkSizeMax) chunks->emplace_back();
  chunks->back().push_back(leaf);
}

// Each list takes three cache misses in a row. All lists take each of these steps together.
void LeaseLeaves::AddLast(std::span<const uint32_t> handles, uint32_t leaf) {
  KW_CHECK(handles.size() <= kFanoutMax);
  Chunks* buffer[kFanoutMax];
  const std::span<Chunks*> lists(buffer, handles.size());
  for (size_t i = 0; i < handles.size(); ++i) {
    lists[i] = &leases_[handles[i] - 1].chunks;
    __builtin_prefetch(lists[i]);
  }
  for (const Chunks* chunks : lists) {
    if (!chunks->empty()) __builtin_prefetch(&chunks->back());
  }
  for (const Chunks* chunks : lists) {
    if (!chunks->empty()) __builtin_prefetch(&chunks->back().back(), 1);
  }
  for (Chunks* chunks : lists) Append(chunks, leaf);
}

void LeaseLeaves::Add(uint32_t handle, uint32_t leaf) {
  Chunks& chunks = leases_[handle - 1].chunks;
  if (chunks.empty() || !leaves_.IsBefore(leaf, chunks.back().back())) return Append(&chunks, leaf);
  auto [chunk, index] = Search(chunks, leaf);
  if (chunks[chunk][index] == leaf) return;
  if (chunks[chunk].size() == kChunkSizeMax) {
    constexpr size_t kHalf = kChunkSizeMax / 2;
    Chunk upper(chunks[chunk].begin() + kHalf, chunks[chunk].end());
    chunks[chunk].resize(kHalf);
    chunks[chunk].shrink_to_fit();
    chunks.insert(chunks.begin() + chunk + 1, std::move(upper));
    chunk += index / kHalf;
    index %= kHalf;
  }
  Chunk& listed = chunks[chunk];
  listed.insert(listed.begin() + index, leaf);
}

void LeaseLeaves::Replace(uint32_t handle, uint32_t leaf, uint32_t neighbor) {
  Chunks& chunks = leases_[handle - 1].chunks;
  const auto [chunk, index] = Search(chunks, leaf);
  KW_CHECK(index < chunks[chunk].size() && chunks[chunk][index] == leaf);
  chunks[chunk][index] = neighbor;
}

void LeaseLeaves::Remove(uint32_t handle, uint32_t leaf) {
  Lease& lease = leases_[handle - 1];
  // A revocation always removes the first leaf.
  const Found found = lease.chunks[0][0] == leaf ? Found{0, 0} : Search(lease.chunks, leaf);
  Chunk& listed = lease.chunks[found.chunk];
  KW_CHECK(found.index < listed.size() && listed[found.index] == leaf);
  listed.erase(listed.begin() + found.index);
  if (listed.size() * 4 <= listed.capacity()) listed.shrink_to_fit();
  if (listed.empty()) lease.chunks.erase(lease.chunks.begin() + found.chunk);
  if (!lease.chunks.empty()) return;

  auto& shard = handles_.Of(absl::Hash<int64_t>()(lease.id));
  shard.erase(lease.id);
  if (shard.size() * 8 < shard.capacity()) shard.rehash(0);
  lease.chunks.shrink_to_fit();
  lease.id = std::exchange(first_free_, handle);
}

}  // namespace keyway::mvcc
