// SPDX-License-Identifier: Apache-2.0
//
// Reads etcd's write-ahead log. A file is a sequence of records, followed only by zeros:
//
//   u64 little-endian  The record's length. If the top bit is set, the top byte has the size of the padding.
//   record             Protobuf: 1 kind, 2 CRC-32C of all data since the start of the log, 3 data.
//
// Each file begins with a checksum record, the metadata and the current hard state. A crash can leave the last file with an
// incomplete record, which has a sector of zeros or lacks its end. etcd never acknowledged that record, and drops it. Any
// other damage may hide an acknowledged write, so it is an error. Source: etcd 3.7, server/storage/wal.
#pragma once

#include <algorithm>
#include <compare>
#include <cstdint>
#include <cstring>
#include <deque>
#include <filesystem>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "keyway/crc32c.h"
#include "keyway/mapped_file.hpp"
#include "keyway/message_fields.hpp"

namespace keyway {

// Positions compare as in a Raft election.
struct EtcdPosition {
  uint64_t term = 0, index = 0;
  auto operator<=>(const EtcdPosition&) const = default;
};

struct EtcdEntry {
  EtcdPosition position;
  bool changes_members = false;  // `data` is a raftpb.ConfChange, and otherwise a request or empty.
  std::string_view data;
};

struct EtcdWal {
  uint64_t cluster_id = 0, member_id = 0;
  uint64_t term = 0;                    // The highest one that the member has seen.
  uint64_t commit_index = 0;            // etcd flushes it lazily, so later entries may be committed too.
  EtcdPosition last;                    // Of the last entry or snapshot.
  std::vector<EtcdEntry> entries;       // Their indexes are consecutive. Their data lives in `files`.
  std::vector<EtcdPosition> snapshots;  // Those that etcd may start from, the oldest first.
  std::string torn_record;              // Describes the incomplete last record, or is empty.
  std::deque<MappedFile> files;
};

// Adds the files of one log to an EtcdWal, the oldest first.
class EtcdWalScanner {
 public:
  // `wal` must outlive this object.
  explicit EtcdWalScanner(EtcdWal* wal) : wal_(wal) {}

  // Returns the offset of the first record that is not intact, or npos.
  size_t Scan(std::string_view file) {
    for (size_t at = 0; at < file.size();) {
      const Frame frame = ReadFrame(file, at);
      if (frame.bytes == 0) return IsZero(file.substr(at)) ? std::string_view::npos : at;
      if (frame.end > file.size() || !TakeRecord(file.substr(at + kHeadBytes, frame.bytes))) return at;
      at = frame.end;
    }
    return std::string_view::npos;
  }

  // Returns whether a crash explains the record at which Scan() has stopped.
  static bool IsTorn(std::string_view file, size_t at) {
    constexpr size_t kSectorBytes = 512;
    constexpr uint64_t kPlausibleBytesMax = uint64_t{64} << 20;
    const Frame frame = ReadFrame(file, at);
    if (frame.bytes > kPlausibleBytesMax) return false;
    if (frame.end > file.size()) return true;
    if (frame.bytes == 0) return IsZero(file.substr(at, kSectorBytes - (at % kSectorBytes)));
    for (size_t begin = at + kHeadBytes; begin < frame.end;) {
      const size_t end = std::min<size_t>(frame.end, begin + kSectorBytes - (begin % kSectorBytes));
      if (IsZero(file.substr(begin, end - begin))) return true;
      begin = end;
    }
    return false;
  }

  // Call it after the last file.
  void Finish() {
    // etcd saves the hard state after a received snapshot, and ignores the snapshot if it crashed in between.
    std::erase_if(wal_->snapshots,
                  [this](const EtcdPosition& one) { return one.index > wal_->commit_index; });
    if (!wal_->entries.empty()) wal_->last = wal_->entries.back().position;
    if (!wal_->snapshots.empty() && wal_->snapshots.back().index > wal_->last.index) {
      wal_->last = wal_->snapshots.back();
      wal_->entries.clear();
    }
    wal_->term = std::max(wal_->term, wal_->last.term);
  }

 private:
  static constexpr size_t kHeadBytes = 8;
  enum RecordKind : uint8_t { kMetadata = 1, kEntry = 2, kState = 3, kChecksum = 4, kSnapshot = 5 };

  struct Frame {
    uint64_t bytes = 0;  // Of the record.
    uint64_t end = 0;    // The offset after its padding.
  };

  static bool IsZero(std::string_view bytes) {
    return bytes.empty() ||
           (bytes[0] == 0 && std::memcmp(bytes.data(), bytes.data() + 1, bytes.size() - 1) == 0);
  }

  static Frame ReadFrame(std::string_view file, size_t at) {
    uint64_t head = 0;
    file.copy(reinterpret_cast<char*>(&head), sizeof head, at);
    const uint64_t bytes = head & ((uint64_t{1} << 56) - 1), padding = head >> 63 == 0 ? 0 : head >> 56 & 7;
    return {bytes, at + kHeadBytes + bytes + padding};
  }

  bool TakeRecord(std::string_view bytes) {
    const MessageFields record(bytes);
    const uint64_t kind = record.numbers[1], checksum = record.numbers[2];
    const std::string_view data = record.bytes[3];
    // The first file that etcd has not purged continues an unknown checksum.
    if (kind == kChecksum && checksum_ == 0) checksum_ = static_cast<uint32_t>(checksum);
    checksum_ = kw_crc32c(checksum_, data.data(), data.size());
    if (!record.is_valid || checksum_ != checksum) return false;
    const MessageFields fields(data);
    const auto& numbers = fields.numbers;
    // No checksum covers the kind, so an entry must not pass as another record.
    if (kind != kEntry && numbers[4] != 0) return false;
    switch (kind) {
      case kMetadata:
        wal_->member_id = numbers[1];
        wal_->cluster_id = numbers[2];
        return true;
      case kEntry:
        TakeEntry({{numbers[2], numbers[3]}, numbers[1] != 0, fields.bytes[4]});
        return numbers[3] != 0;
      case kState:
        wal_->term = std::max(wal_->term, numbers[1]);
        wal_->commit_index = numbers[3];
        return true;
      case kSnapshot:
        TakeSnapshot({numbers[2], numbers[1]});
        return true;
      default:
        return kind == kChecksum && data.empty();
    }
  }

  // Returns the number of entries before this index, or 0 if the index does not continue them.
  [[nodiscard]] size_t CountEntriesBefore(uint64_t index) const {
    const std::vector<EtcdEntry>& entries = wal_->entries;
    const uint64_t count = entries.empty() ? 0 : index - entries.front().position.index;
    return count <= entries.size() ? count : 0;
  }

  // An entry replaces those from its index on. After a received snapshot, it follows a gap.
  void TakeEntry(const EtcdEntry& entry) {
    wal_->entries.resize(CountEntriesBefore(entry.position.index));
    wal_->entries.push_back(entry);
  }

  // A snapshot is committed, so an entry that contradicts it, and all later ones, are void.
  void TakeSnapshot(EtcdPosition snapshot) {
    std::vector<EtcdEntry>& entries = wal_->entries;
    const size_t at = CountEntriesBefore(snapshot.index);
    if (at < entries.size() && entries[at].position.index == snapshot.index &&
        entries[at].position != snapshot)
      entries.resize(at);
    if (snapshot.index != 0) wal_->snapshots.push_back(snapshot);
  }

  EtcdWal* const wal_;
  uint32_t checksum_ = 0;
};

// Fills an empty `wal`. Returns an error text, or an empty string.
inline std::string ReadEtcdWal(const std::string& directory, EtcdWal* wal) {
  std::error_code code;
  std::set<std::string> paths;
  for (std::filesystem::directory_iterator at(directory, code), end; !code && at != end; at.increment(code)) {
    if (at->path().extension() == ".wal") paths.insert(at->path());
  }
  if (code && !paths.empty()) return "cannot list " + directory + ": " + code.message();
  if (paths.empty()) {
    return "the latest writes may be only in etcd's WAL, but " + directory + " has no WAL files" +
           (code ? ": " + code.message() : "");
  }
  EtcdWalScanner scanner(wal);
  for (const std::string& path : paths) {
    MappedFile& file = wal->files.emplace_back();
    if (const int error = file.Open(path); error != 0)
      return path + " cannot be read: " + std::strerror(error);
    const size_t at = scanner.Scan(file.bytes());
    if (at == std::string_view::npos) continue;
    const std::string damage = path + " is damaged at byte " + std::to_string(at);
    if (path != *paths.rbegin() || !EtcdWalScanner::IsTorn(file.bytes(), at))
      return damage + ", so the latest writes may be missing from the database";
    wal->torn_record = damage;
  }
  scanner.Finish();
  return "";
}

}  // namespace keyway
