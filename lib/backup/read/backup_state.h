// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "backup/read/backup_catalog.h"
#include "backup/read/backup_file.h"
#include "backup/read/chain_dates.h"
#include "backup/read/live_keys.h"

namespace keyway {

// A cluster's state at one point of a chain, except the values of its keys. It replays the chain's steps. A full or
// incremental backup is presented as one step that replaces the leases, users and rules. It belongs to the main thread.
class BackupState final : private continuous::StepVisitor {
 public:
  using Options = BackupOptions;
  using RecordVisitor = std::function<void(const BackupRecord&)>;

  // Reads and verifies a usable chain up to the cut. The folder and the chain must outlive this object. If a file is at
  // fault, the chain is shortened to its restorable part, and found_fault() is true. After any error, the state
  // may hold a part of that file and must not be used.
  absl::Status Open(BackupFolder* folder, BackupChain* chain, const ChainCut& cut);
  // See BackupOptions::defers_checksum. Returns an error text if a file is damaged.
  std::string FinishChecksum();
  [[nodiscard]] bool found_fault() const { return found_fault_; }

  [[nodiscard]] const BackupFile& last_file() const { return *files_.back(); }
  [[nodiscard]] const std::string& first_path() const { return files_.front()->path(); }
  [[nodiscard]] const BackupChain::Point& point() const { return point_; }
  [[nodiscard]] int64_t revision() const { return point_.revision; }
  [[nodiscard]] int64_t compact_revision() const { return compact_revision_; }
  // Returns the revision after which ReadRecords() has every change. Compaction has thinned out the older records.
  [[nodiscard]] int64_t FindLastGap() const;
  [[nodiscard]] uint64_t cluster_version() const { return cluster_version_; }
  // Returns whether the state comes from any encrypted file.
  [[nodiscard]] bool is_encrypted() const { return is_encrypted_; }
  // What the user must know about the precision of the state, or an empty string.
  [[nodiscard]] const std::string& note() const { return note_; }
  // See BackupOptions::may_omit_keys. Asking for omitted keys aborts the program.
  [[nodiscard]] const LiveKeys& GetKeys() const;
  // Returns whether the record is the current version of its key. The key must be under BackupOptions::needed_prefixes.
  [[nodiscard]] bool IsCurrent(const BackupRecord& record) const { return keys_.IsCurrent(record); }
  // Returns whether a record from ReadRecords() stays valid as long as this object.
  [[nodiscard]] bool IsMapped(const BackupRecord& record) const;
  // Two restores with the same ID and revision have the same data.
  [[nodiscard]] std::string ComputeId() const;
  // Returns the size of the records in the full and incremental backups.
  [[nodiscard]] uint64_t CountFileBytes() const;
  [[nodiscard]] std::set<uint64_t> ListMemberIds() const;

  // Visits the leases, users, roles or rules, by the name of their bucket in keyway/etcd_file.hpp.
  void Visit(std::string_view bucket,
             const std::function<void(std::string_view, std::string_view)>& visit) const;
  void VisitRules(
      const std::function<void(uint32_t kind, std::string_view name, std::string_view value)>& visit) const;
  // Visits the records after one revision up to another, in order. The files are read again, which may fail.
  absl::Status ReadRecords(int64_t after, int64_t up_to, const RecordVisitor& visit) const;

 private:
  using Buckets = std::map<std::string, std::map<std::string, std::string>, std::less<>>;

  continuous::ReadResult ReplayFile(BackupChain::File* listed, std::optional<Fingerprinter>* fingerprinter);
  std::string CheckFile(const BackupFile& file, const BackupChain::File& listed,
                        const std::optional<Fingerprinter>& fingerprinter) const;
  bool BeginStep(const continuous::Step& step) override;
  bool ChangeState(const continuous::StateChange& change) override;
  bool AddRecord(const kw_snapshot_record& record) override;
  bool EndStep(const continuous::ResumePoint& point) override;
  void EndInsideStep();
  void ReportReplayedSegments();
  [[nodiscard]] bool IsDone() const;
  [[nodiscard]] bool NeedsFingerprint() const;
  [[nodiscard]] bool NeedsKeys() const;

  BackupFolder* folder_ = nullptr;
  const BackupChain* chain_ = nullptr;
  ChainCut cut_;
  std::vector<std::unique_ptr<BackupFile>> files_;
  bool found_fault_ = false;
  bool is_encrypted_ = false;

  size_t replayed_count_ = 0;  // The number of segments that are replayed whole.
  uint64_t replayed_bytes_ = 0, segment_bytes_ = 0;

  uint64_t step_count_ = 0;
  BackupChain::Point point_;
  int64_t compact_revision_ = 0;
  uint64_t cluster_version_ = 1;
  Buckets buckets_;
  LiveKeys keys_;
  bool has_keys_ = true;
  std::string note_;

  continuous::Step step_;
  BackupChain::Point end_;       // How much of the step is taken.
  Buckets earlier_buckets_;      // Those before a step that is not taken whole.
  int64_t broken_revision_ = 0;  // It is not 0 if a record did not continue its key.
};

// Returns a record whose fields point into `value`, which is an mvccpb.KeyValue.
BackupRecord MakeBackupRecord(int64_t revision, uint64_t sub, bool is_tombstone, std::string_view value);

}  // namespace keyway
