// SPDX-License-Identifier: Apache-2.0
//
// SnapshotFile: all that this member has, as a file that `keywayctl snapshot restore` and `etcdutl` take. The kernel's
// snapshot is read twice, since the layout of the file has to be known before its first page. One thread uses it.
// The kernel paces the chunks, so that clients do not notice it.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <utility>

#include "keyway/etcd_file.hpp"
#include "keyway/kernel.h"
#include "keyway/keys.h"

namespace keyway::backup {

// Returns an error text unless the directory has twice `bytes` free, so that a backup cannot fill the node's disk.
std::string CheckRoom(const std::string& directory, uint64_t bytes);

class SnapshotFile {
 public:
  // What an increment follows: SHA-256 of that backup, and the fingerprint of the store where it ends.
  struct Base {
    std::string digest;
    StoreFingerprint end;
  };

  // `stop`: a file that becomes readable when this is to end.
  SnapshotFile(const kw_host* host, int stop);
  ~SnapshotFile() { Hold(nullptr); }
  SnapshotFile(const SnapshotFile&) = delete;
  SnapshotFile& operator=(const SnapshotFile&) = delete;

  // Before Measure(): makes the file differ from every other.
  void SetNonce(std::string nonce) { nonce_ = std::move(nonce); }
  // Begins a snapshot and finds out how large it will be. Returns an error text.
  std::string Measure(std::optional<Base> base);
  // After Measure(): returns why this member's data does not continue the base, or an empty string.
  std::string ExplainBreak() const;
  // After Measure(): writes it, durably. Nothing is at `path` yet. The file is encrypted if there are
  // `maybe_keys`. Returns an error text.
  std::string Write(const std::string& path, const kw_keys* maybe_keys);

  int64_t revision() const { return revision_; }
  // When the snapshot was opened, since 1970.
  int64_t time_ms() const { return time_ms_; }
  uint64_t bytes() const { return layout_.bytes(); }

 private:
  class Output;

  std::string Ask(uint64_t id, uint64_t flags);
  std::string VisitChunks(const std::function<std::string(const kw_reply&)>& visit);
  std::string FingerprintBase(Fingerprinter* fingerprinter);
  void Hold(kw_reply* maybe_reply);

  const kw_host* const host_;
  const kw_kernel* const kernel_;
  const int stop_;
  std::optional<Base> base_;
  kw_reply* maybe_chunk_ = nullptr;  // Keeps the snapshot open.
  bbolt::Layout layout_;
  BackupProof proof_;
  std::string nonce_;
  int64_t revision_ = 0, compact_revision_ = 0, time_ms_ = 0;
};

}  // namespace keyway::backup
