// SPDX-License-Identifier: Apache-2.0
//
// Reads the end of etcd's write-ahead log. A file is a sequence of records, followed only by zeros:
//
//   u64 little-endian  The record's length. If the top bit is set, the top byte has the size of the padding.
//   record             Protobuf: 1 kind, 2 CRC-32C of all data since the last checksum record, 3 data.
//
// Each file begins with a checksum record, the metadata and the current hard state. Bytes that are not a record may have
// been an acknowledged write, so they are an error. Source: etcd 3.7, server/storage/wal.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <filesystem>
#include <set>
#include <string>
#include <string_view>

#include "keyway/crc32c.h"
#include "keyway/files.hpp"
#include "keyway/message_fields.hpp"

namespace keyway {

struct EtcdWal {
  uint64_t cluster_id = 0, member_id = 0;
  uint64_t last_index = 0;
  uint64_t last_write_index = 0;  // All later entries are the empty ones that a new leader appends.
  uint64_t commit_index = 0;      // etcd flushes it only with entries, and when it closes the log.
  bool is_closed = true;          // etcd keeps a preallocated N.tmp file while the log is open.
};

// Adds one file to `wal`, which has no entries yet. Returns the offset of the first damaged record, or npos.
inline size_t ScanEtcdWalFile(std::string_view bytes, EtcdWal* wal) {
  constexpr uint64_t kMetadata = 1, kEntry = 2, kState = 3, kChecksum = 4, kLastKind = 5;
  uint32_t sum = 0;
  for (size_t at = 0; bytes.find_first_not_of('\0', at) != std::string_view::npos;) {
    uint64_t head = 0;
    bytes.copy(reinterpret_cast<char*>(&head), sizeof head, at);
    const uint64_t count = head & ((uint64_t{1} << 56) - 1), padding = head >> 63 == 0 ? 0 : head >> 56 & 7;
    const std::string_view rest = bytes.substr(std::min(at + sizeof head, bytes.size()));
    uint64_t kind = 0, checksum = 0;
    std::string_view data;
    const auto take_field = [&](uint32_t field, uint64_t number, std::string_view value) {
      if (field == 1) kind = number;
      if (field == 2) checksum = number;
      if (field == 3) data = value;
    };
    if (count == 0 || count + padding > rest.size() || !VisitMessageFields(rest.substr(0, count), take_field))
      return at;
    sum = kind == kChecksum ? static_cast<uint32_t>(checksum) : kw_crc32c(sum, data.data(), data.size());
    std::array<uint64_t, 5> fields = {};
    VisitMessageFields(data, [&fields](uint32_t field, uint64_t number, std::string_view) {
      if (field < fields.size()) fields[field] = number;
    });
    const uint64_t index = fields[3];
    const bool has_command = fields[4] != 0;
    // No checksum covers the kind, so an entry must not pass as a hard state.
    if (sum != checksum || kind == 0 || kind > kLastKind || (kind == kState && has_command)) return at;
    if (kind == kMetadata) {
      wal->member_id = fields[1];
      wal->cluster_id = fields[2];
    } else if (kind == kState) {
      wal->commit_index = std::max(wal->commit_index, index);
    } else if (kind == kEntry) {
      // An entry replaces those from its index on. The entries of earlier files count as writes.
      const uint64_t earlier_write =
          wal->last_index == 0 ? index - 1 : std::min(wal->last_write_index, index - 1);
      wal->last_write_index = has_command ? index : earlier_write;
      wal->last_index = index;
    }
    at += sizeof head + count + padding;
  }
  return std::string_view::npos;
}

// Returns an error text, or an empty string.
inline std::string ReadEtcdWal(const std::string& directory, EtcdWal* wal) {
  std::error_code code;
  std::set<std::string> files;
  for (std::filesystem::directory_iterator at(directory, code), end; !code && at != end; at.increment(code)) {
    if (at->path().extension() == ".wal") files.insert(at->path());
    if (at->path().extension() == ".tmp") wal->is_closed = false;
  }
  if (code && !files.empty()) return "cannot list " + directory + ": " + code.message();
  if (files.empty()) {
    return "the latest writes may be only in etcd's WAL, but " + directory + " has no WAL files" +
           (code ? ": " + code.message() : "");
  }
  for (auto path = files.rbegin(); path != files.rend() && wal->last_index == 0; ++path) {
    std::string bytes;
    if (const std::string error = ReadNamedFile(*path, SIZE_MAX, &bytes); !error.empty())
      return *path + " cannot be read: " + error;
    if (const size_t at = ScanEtcdWalFile(bytes, wal); at != std::string_view::npos) {
      return *path + " is damaged at byte " + std::to_string(at) +
             ", so the latest writes may be missing from the database";
    }
  }
  return "";
}

}  // namespace keyway
