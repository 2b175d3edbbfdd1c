// SPDX-License-Identifier: Apache-2.0
//
// One description for the chains and histories of all kinds of backups in a folder.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "backup/continuous/branches.h"
#include "backup/continuous/catalog.h"
#include "backup/continuous/segment_reader.h"
#include "backup/place.h"
#include "backup/read/backup_file.h"
#include "backup/status.h"
#include "keyway/history.h"

namespace keyway {

struct BackupOptions {
  BackupFile::Checksum checksum = BackupFile::Checksum::kNeeded;
  std::string s3_endpoint;
  std::string download_directory;  // See TemporaryFile::Make().
  ProgressCallback on_progress;    // It may be empty.
  // Applies BackupFile::DeferChecksum() to named files without segments. The caller must use BackupState::FinishChecksum().
  bool defers_checksum = false;
  // A refusal to choose among histories tells the numbers of keys of small ones, for which it reads a chain of each.
  bool counts_keys = false;
  // The caller needs BackupState::GetKeys() only for a state that differs from the end of its last file. Collecting the
  // keys reads every value and needs memory for every key, so named files that are taken whole then go without.
  bool may_omit_keys = false;
  // BackupState::IsCurrent() works for the keys under these prefixes, even if the other keys are omitted.
  std::vector<std::string> needed_prefixes;
  // Tests replace the folder and the clock with these.
  BackupPlace* maybe_place = nullptr;
  int64_t now_ms = 0;
};

// A full backup, and the incremental backups or segments that follow it. A chain belongs to one history.
struct BackupChain {
  // The names of manual backups tell nothing. Their time is the modification time, and their revisions are 0 until read.
  enum class Kind : uint8_t { kContinuous, kScheduled, kManual };
  using Point = continuous::Point;
  struct File {
    std::string name;
    Point point;
    uint64_t member = 0;
  };

  Kind kind = Kind::kManual;
  uint64_t cluster = 0;
  uint64_t history = 0;     // The `id` of its BackupHistory.
  std::vector<File> files;  // The usable full and incremental backups. Without any, nothing can be restored.
  continuous::Chain segments;
  // The restorable range. Without `files`, `first` is that of the oldest file that is left.
  Point first, last;
  Point newest;  // The end of the chain, even behind the fault.

  std::string fault;           // Why the chain ends early, or an empty string.
  bool is_unreadable = false;  // The fault is a failed read, so the file may be intact.
  bool is_start_unknown = false;
  // Chains without a label belong together if they share one of these incarnations or member IDs, and the lineage.
  std::set<uint64_t> marks;
  uint64_t lineage = 0;

  [[nodiscard]] bool is_usable() const { return !files.empty(); }
  [[nodiscard]] absl::Status GetFaultStatus() const {
    return ToStatus(fault, is_unreadable ? absl::StatusCode::kUnavailable : absl::StatusCode::kDataLoss);
  }
  // Ends the chain before the file that holds the next step. Each of `files` counts as one step.
  void CutAfter(uint64_t step_count, const continuous::ReadResult& failure);
};

BackupChain DescribeSegmentChain(continuous::Chain found);

// A branch, with the facts that only a reader needs. Users choose it with --history.
struct BackupHistory : continuous::Branch {
  int64_t fork_revision = 0;
  std::set<uint64_t> writers;  // The members that took its full backups.
  std::string announcement;    // The name of its only file, if it has no chain yet.
  std::set<uint64_t> marks;
  uint64_t lineage = 0;

  // BackupFolder::ReadOrigin() fills these and `record`. `members` has NAME and NAME=PEER_URL for each member.
  bool has_origin = false;
  std::set<std::string> members;
  // Only OfferHistories() fills these, for the chain that reaches furthest. It counts the keys only if that is small.
  uint64_t chain_bytes = 0;
  std::optional<size_t> key_count;
};

// A directory or s3://BUCKET/FOLDER, as it was listed at one moment. It belongs to the main thread.
struct BackupFolder {
  std::string where;
  BackupOptions options;
  std::unique_ptr<BackupPlace> own_place;
  continuous::SegmentSource source;
  std::vector<BackupPlace::File> listing;
  // Both are in the order of their first time.
  std::vector<BackupChain> chains;
  std::vector<BackupHistory> histories;
  absl::Status comparison_status;  // The first I/O error that may have hidden a rival branch.

  // The other methods need this one.
  void Open(const std::string& folder, const BackupOptions& folder_options);
  // Lists the files, and finds the chains and histories. This reads a little of each chain that has no label, and of paths that overlap.
  absl::Status FindChains();
  // Finds the master keys and a directory for downloads. Call it before `source` is used.
  absl::Status PrepareReading();

  // Returns the highest revision of any branch, even behind a missing file, or 0.
  [[nodiscard]] int64_t FindHighestRevision() const;

  // Sorts the chains into branches. Manual backups count only if the folder has nothing else.
  void FindHistories();
  // Reads the record and the members from the history's newest full backup, if that is possible. It fetches only
  // their pages.
  void ReadOrigin(BackupHistory* history);
  // Opens a full or incremental backup. The code tells a damaged file from one that could not be read.
  continuous::ReadResult OpenFile(const std::string& name, BackupFile* file);
  // Returns the size that the listing has for a file, or 0.
  [[nodiscard]] uint64_t GetFileBytes(const std::string& name) const;
  // Returns the path or URL of a file.
  [[nodiscard]] std::string GetPath(const std::string& name) const;
};

// Returns whether an argument names a folder rather than a backup file.
bool IsBackupFolder(const std::string& where, const std::string& s3_endpoint);

// Returns whether a recovery or a failover lies between two revisions. Those add far more than any cluster writes.
inline bool IsRevisionJump(int64_t from, int64_t to) { return to - from > 100'000'000'000; }

const char* GetKindName(BackupChain::Kind kind);
// Returns a text such as "2026-12-30T14:05:00.250Z (revision 12)".
std::string DescribePoint(const BackupChain::Point& point);

}  // namespace keyway
