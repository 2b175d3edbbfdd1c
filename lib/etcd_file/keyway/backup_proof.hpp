// SPDX-License-Identifier: Apache-2.0
//
// The proof that an incremental backup continues its base. Cluster IDs and revisions cannot prove that, because
// force_new_cluster and restores reuse them for other data.
//
// A backup stores the proof under the key keywayProof of its bucket meta, as eight big-endian u64: the fingerprint of
// its source at the base's revision (zeros in a full backup), and the fingerprint at its own revision. The digests
// detect accidents. They are not cryptographic.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "keyway/bbolt/format.hpp"
#include "keyway/crc32c.h"
#include "keyway/kernel.h"
#include "keyway/slice.hpp"

namespace keyway {

// Identifies the contents of a store at one revision.
struct StoreFingerprint {
  int64_t revision = 0;
  int64_t compact_revision = 0;
  uint64_t keys_digest = 0;     // Covers the keys that exist at `revision`. A compaction does not change it.
  uint64_t history_digest = 0;  // Covers all records after `compact_revision`.

  // The histories can be compared only if they begin at the same revision.
  bool Matches(const StoreFingerprint& other) const {
    return revision == other.revision && keys_digest == other.keys_digest &&
           (compact_revision != other.compact_revision || history_digest == other.history_digest);
  }
};

struct BackupProof {
  static constexpr std::string_view kKey = "keywayProof";
  static constexpr size_t kBytes = 64;

  StoreFingerprint base, end;

  std::string Encode() const {
    std::string bytes;
    for (const StoreFingerprint& one : {base, end}) {
      for (const uint64_t number :
           {static_cast<uint64_t>(one.revision), static_cast<uint64_t>(one.compact_revision), one.keys_digest,
            one.history_digest}) {
        for (int shift = 56; shift >= 0; shift -= 8) bytes += static_cast<char>(number >> shift);
      }
    }
    return bytes;
  }

  static std::optional<BackupProof> Decode(std::string_view bytes) {
    if (bytes.size() != kBytes) return std::nullopt;
    std::array<uint64_t, 8> numbers = {};
    for (size_t i = 0; i < kBytes; ++i) numbers[i / 8] = numbers[i / 8] << 8 | static_cast<uint8_t>(bytes[i]);
    const auto read = [&numbers](size_t at) {
      return StoreFingerprint{static_cast<int64_t>(numbers[at]), static_cast<int64_t>(numbers[at + 1]),
                              numbers[at + 2], numbers[at + 3]};
    };
    return BackupProof{read(0), read(4)};
  }
};

// Computes fingerprints from a store's records, in the order of their revisions. It needs 32 to 64 bytes for each key,
// and belongs to one thread.
class Fingerprinter {
 public:
  explicit Fingerprinter(int64_t compact_revision) { sum_.compact_revision = compact_revision; }

  // `record.record` is an mvccpb.KeyValue that starts with its key.
  void Add(const kw_snapshot_record& record) {
    const std::string_view bytes = View(record.record);
    const uint64_t key_hash = Mix(bbolt::Fnv1a(ReadKey(bytes))) | 1;
    uint64_t hash = Mix(Mix(key_hash + static_cast<uint64_t>(record.revision)) + record.sub);
    if (record.is_delete == 0) hash = Mix(hash + 1 + kw_crc32c(0, bytes.data(), bytes.size()));
    if (record.revision > sum_.compact_revision) sum_.history_digest += hash;
    const uint64_t live_hash = record.is_delete == 0 ? hash : 0;
    sum_.keys_digest += live_hash - std::exchange(FindLiveHash(key_hash), live_hash);
  }

  // All records up to `revision` must have been added, and no later ones.
  StoreFingerprint GetFingerprint(int64_t revision) const {
    StoreFingerprint fingerprint = sum_;
    fingerprint.revision = revision;
    return fingerprint;
  }

 private:
  struct Slot {
    uint64_t key_hash = 0;  // It is 0 in a free slot.
    uint64_t live_hash = 0;
  };
  // Many flat tables keep both their growth and their release short, so that an I/O thread can use this class.
  struct Table {
    std::vector<Slot> slots;
    size_t used_count = 0;
  };

  // The finalizer of SplitMix64.
  static uint64_t Mix(uint64_t number) {
    number = (number ^ (number >> 30)) * 0xbf58476d1ce4e5b9U;
    number = (number ^ (number >> 27)) * 0x94d049bb133111ebU;
    return number ^ (number >> 31);
  }

  static std::string_view ReadKey(std::string_view record) {
    uint64_t length = 0;
    for (size_t at = 1, shift = 0; at < record.size() && shift < 64; ++at, shift += 7) {
      const auto byte = static_cast<uint8_t>(record[at]);
      length |= uint64_t{byte & 0x7fU} << shift;
      if (byte < 0x80) return record.substr(at + 1, length);
    }
    return record;
  }

  static Slot& FindSlot(std::vector<Slot>& slots, uint64_t key_hash) {
    const size_t mask = slots.size() - 1;
    size_t at = (key_hash >> 1) & mask;
    while (slots[at].key_hash != 0 && slots[at].key_hash != key_hash) at = (at + 1) & mask;
    return slots[at];
  }

  uint64_t& FindLiveHash(uint64_t key_hash) {
    Table& table = tables_[key_hash >> 56];
    if (2 * table.used_count >= table.slots.size()) {
      std::vector<Slot> larger(table.slots.empty() ? 8 : 2 * table.slots.size());
      for (const Slot& slot : table.slots) {
        if (slot.key_hash != 0) FindSlot(larger, slot.key_hash) = slot;
      }
      table.slots = std::move(larger);
    }
    Slot& slot = FindSlot(table.slots, key_hash);
    if (std::exchange(slot.key_hash, key_hash) == 0) ++table.used_count;
    return slot.live_hash;
  }

  StoreFingerprint sum_;
  std::array<Table, 256> tables_;
};

}  // namespace keyway
