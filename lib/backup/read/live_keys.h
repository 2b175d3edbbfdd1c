// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>

#include "backup/read/backup_file.h"
#include "keyway/crc32c.h"
#include "keyway/message_fields.hpp"

namespace keyway {

// The keys that exist after a sequence of records, without their values. It belongs to one thread.
class LiveKeys {
 public:
  // Takes the next record. Returns whether it continues its key: a put has the next version, and a tombstone deletes a
  // key that exists. That is not so in compacted history.
  bool Add(const BackupRecord& record) {
    const auto found = keys_.find(record.key);
    const bool exists = found != keys_.end();
    if (record.is_tombstone) {
      if (exists) keys_.erase(found);
      return exists;
    }
    Entry entry = {.revision = record.revision,
                   .sub = static_cast<uint32_t>(record.sub),
                   .checksum = kw_crc32c(0, record.value.data(), record.value.size())};
    VisitMessageFields(record.value, [&entry](uint32_t field, uint64_t number, std::string_view) {
      if (field == kVersionField) entry.version = number;
      if (field == kLeaseField) entry.lease = number;
    });
    const bool continues = entry.version == (exists ? found->second.version + 1 : 1);
    (exists ? found->second : keys_[std::string(record.key)]) = entry;
    return continues;
  }

  // Returns whether the record is the current version of its key.
  [[nodiscard]] bool IsCurrent(const BackupRecord& record) const {
    const auto found = keys_.find(record.key);
    return found != keys_.end() && found->second.revision == record.revision &&
           found->second.sub == record.sub;
  }

  [[nodiscard]] std::set<uint64_t> ListLeases() const {
    std::set<uint64_t> ids;
    for (const auto& [key, entry] : keys_) {
      if (entry.lease != 0) ids.insert(entry.lease);
    }
    return ids;
  }

  // Returns a checksum of the current records.
  [[nodiscard]] uint64_t ComputeChecksum() const {
    uint64_t sum = 0;
    for (const auto& [key, entry] : keys_) sum += entry.checksum;
    return sum;
  }

  [[nodiscard]] size_t size() const { return keys_.size(); }

 private:
  // The field numbers of mvccpb.KeyValue.
  static constexpr uint32_t kVersionField = 4, kLeaseField = 6;

  struct Entry {
    int64_t revision = 0;
    uint32_t sub = 0, checksum = 0;
    uint64_t version = 0, lease = 0;
  };
  struct Hash : std::hash<std::string_view> {
    // NOLINTNEXTLINE(readability-identifier-naming): the standard library requires this name.
    using is_transparent = void;
  };

  std::unordered_map<std::string, Entry, Hash, std::equal_to<>> keys_;
};

}  // namespace keyway
