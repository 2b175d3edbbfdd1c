// SPDX-License-Identifier: Apache-2.0
//
// Turns the chunks of a snapshot that was opened with KW_SNAPSHOT_SIZED into a backup, in one pass. The size of the file
// is fixed when the first record arrives, from the kernel's bound, and free pages fill what the records leave.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <utility>

#include "keyway/backup_proof.hpp"
#include "keyway/etcd_file.hpp"
#include "keyway/kernel.h"

namespace keyway {

// The same chunks and options always give the same bytes. It belongs to one thread at a time.
class BackupEncoder {
 public:
  struct Options {
    std::string etcd_version;
    int64_t from_revision = 0;  // An incremental backup leaves out the earlier records.
    bool has_proof = false;
    std::string nonce;  // See EtcdFile::SetNonce().
  };
  static constexpr char kOverflowText[] =
      "the snapshot has more records than the member announced. Compact the history, or use another member";

  explicit BackupEncoder(Options options) : options_(std::move(options)) { file_.SetNonce(options_.nonce); }

  // Takes the next chunk. Returns false if its records exceed the kernel's bound, after which the output is useless.
  [[nodiscard]] bool Add(const kw_reply& reply) {
    const kw_snapshot& chunk = *reply.snapshot;
    file_.AddAllButRecords(reply);
    if (chunk.record_count == 0 && chunk.is_last == 0) return true;
    if (!layout_.has_value()) Begin(chunk);
    for (const kw_snapshot_record& record : std::span(chunk.records, chunk.record_count)) {
      AddToProof(record, chunk);
      if (record.revision < options_.from_revision) continue;
      file_.Add(record);
      ++record_count_;
      record_bytes_ += record.record.len;
    }
    if (record_count_ > chunk.record_count_max || record_bytes_ > chunk.record_bytes_max) return false;
    return chunk.is_last == 0 || Finish(chunk);
  }

  // Returns the size of the file, without the checksum that follows it, once that is known.
  [[nodiscard]] std::optional<uint64_t> bytes() const {
    return layout_.has_value() ? std::optional(layout_->bytes()) : std::nullopt;
  }
  // Returns the next bytes of the file. After the last chunk, call it until is_complete().
  std::string TakeOutput() {
    if (is_finished_ && file_.output().empty()) file_.WriteTail();
    return std::exchange(file_.output(), {});
  }
  [[nodiscard]] bool is_complete() { return is_finished_ && !file_.has_tail() && file_.output().empty(); }

 private:
  void Begin(const kw_snapshot& chunk) {
    if (options_.has_proof) {
      fingerprinter_.emplace(chunk.compact_revision);
      file_.SetProof({});  // Every proof has the same size.
    }
    layout_ = file_.BeginBounded(chunk, options_.etcd_version);
  }

  void AddToProof(const kw_snapshot_record& record, const kw_snapshot& chunk) {
    if (!fingerprinter_.has_value()) return;
    if (record.revision > options_.from_revision) NoteBase(*fingerprinter_, chunk);
    fingerprinter_->Add(record);
  }

  // Call it when all records up to the base's revision have been added.
  void NoteBase(const Fingerprinter& fingerprinter, const kw_snapshot& chunk) {
    if (options_.from_revision == 0 || base_.has_value()) return;
    base_ = fingerprinter.GetFingerprint(std::min(options_.from_revision, chunk.revision));
  }

  bool Finish(const kw_snapshot& chunk) {
    if (fingerprinter_.has_value()) {
      NoteBase(*fingerprinter_, chunk);
      file_.SetProof({.base = base_.value_or(StoreFingerprint()),
                      .end = fingerprinter_->GetFingerprint(chunk.revision)});
      fingerprinter_.reset();
    }
    is_finished_ = file_.Finish(chunk, options_.etcd_version).bytes() <= bytes().value_or(0);
    return is_finished_;
  }

  const Options options_;
  EtcdFile file_;
  std::optional<bbolt::Layout> layout_;
  std::optional<Fingerprinter> fingerprinter_;
  std::optional<StoreFingerprint> base_;
  uint64_t record_count_ = 0, record_bytes_ = 0;
  bool is_finished_ = false;
};

}  // namespace keyway
