// SPDX-License-Identifier: Apache-2.0
#include "backup/read/live_keys.h"

#include <memory_resource>
#include <new>
#include <string_view>

#include "absl/container/flat_hash_set.h"
#include "absl/hash/hash.h"
#include "keyway/crc32c.h"
#include "keyway/message_fields.hpp"

namespace keyway {
// These types are parts of LiveKeys::Table, so they cannot be in an unnamed namespace.
namespace live_keys {

// The field numbers of mvccpb.KeyValue.
constexpr uint32_t kVersionField = 4, kLeaseField = 6;

// The key's bytes follow it in the same allocation.
struct LiveEntry {
  size_t key_bytes = 0;
  int64_t revision = 0;
  uint32_t sub = 0, checksum = 0;
  uint64_t version = 0, lease = 0;

  [[nodiscard]] std::string_view key() const { return {reinterpret_cast<const char*>(this + 1), key_bytes}; }
};

// A slot keeps the hash, so that the table can grow without reading the entries.
struct LiveSlot {
  size_t hash = 0;
  LiveEntry* entry = nullptr;
};

struct HashedKey {
  explicit HashedKey(std::string_view bytes) : key(bytes), hash(absl::Hash<std::string_view>()(bytes)) {}

  std::string_view key;
  size_t hash;
};

// Hashes and compares slots and keys.
struct LiveSlotTraits {
  // NOLINTNEXTLINE(readability-identifier-naming): the container requires this name.
  using is_transparent = void;

  size_t operator()(const LiveSlot& slot) const { return slot.hash; }
  size_t operator()(const HashedKey& key) const { return key.hash; }
  bool operator()(const LiveSlot& a, const LiveSlot& b) const { return a.entry == b.entry; }
  bool operator()(const LiveSlot& slot, const HashedKey& key) const {
    return slot.hash == key.hash && slot.entry->key() == key.key;
  }
};

}  // namespace live_keys

using live_keys::HashedKey;
using live_keys::LiveEntry;
using live_keys::LiveSlot;

struct LiveKeys::Table {
  // It owns the entries, and releases them in a few large blocks. Freeing millions one by one would take seconds.
  std::pmr::unsynchronized_pool_resource pool;
  absl::flat_hash_set<LiveSlot, live_keys::LiveSlotTraits, live_keys::LiveSlotTraits> slots;
};

LiveKeys::LiveKeys() : table_(std::make_unique<Table>()) {}
LiveKeys::~LiveKeys() = default;

bool LiveKeys::Add(const BackupRecord& record) {
  const HashedKey key(record.key);
  const size_t entry_bytes = sizeof(LiveEntry) + record.key.size();
  if (record.is_tombstone) {
    const auto found = table_->slots.find(key);
    if (found == table_->slots.end()) return false;
    checksum_ -= found->entry->checksum;
    table_->pool.deallocate(found->entry, entry_bytes, alignof(LiveEntry));
    table_->slots.erase(found);
    return true;
  }
  table_->slots.prefetch(key);
  LiveEntry next = {.key_bytes = record.key.size(),
                    .revision = record.revision,
                    .sub = static_cast<uint32_t>(record.sub),
                    .checksum = kw_crc32c(0, record.value.data(), record.value.size())};
  VisitMessageFields(record.value, [&next](uint32_t field, uint64_t number, std::string_view) {
    if (field == live_keys::kVersionField) next.version = number;
    if (field == live_keys::kLeaseField) next.lease = number;
  });
  const auto create = [&](const auto& construct) {
    auto* const created = new (table_->pool.allocate(entry_bytes, alignof(LiveEntry))) LiveEntry();
    record.key.copy(reinterpret_cast<char*>(created + 1), record.key.size());
    construct(LiveSlot{key.hash, created});
  };
  LiveEntry& entry = *table_->slots.lazy_emplace(key, create)->entry;
  const bool continues = next.version == entry.version + 1;
  checksum_ += uint64_t{next.checksum} - entry.checksum;
  entry = next;
  return continues;
}

bool LiveKeys::IsCurrent(const BackupRecord& record) const {
  const auto found = table_->slots.find(HashedKey(record.key));
  return found != table_->slots.end() && found->entry->revision == record.revision &&
         found->entry->sub == record.sub;
}

std::set<uint64_t> LiveKeys::ListLeases() const {
  std::set<uint64_t> ids;
  for (const LiveSlot& slot : table_->slots) {
    if (slot.entry->lease != 0) ids.insert(slot.entry->lease);
  }
  return ids;
}

size_t LiveKeys::size() const { return table_->slots.size(); }

}  // namespace keyway
