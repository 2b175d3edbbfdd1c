// SPDX-License-Identifier: Apache-2.0
//
// MemberDirectory owns a member's files for a start or an offline command. Open() takes the lock, finishes what an earlier
// process has committed, and reads these marks, which lie among the member's files:
//
//   has-data    The member has had data. A store that is empty nonetheless was lost, or its disk is not mounted.
//   empty-node  Describes the files of a node that has not joined a cluster. Any write changes the description, so a mark that
//               a crash has left behind matches only while the node is empty.
//   restoring   Exists from the start of a restore to its end. Before its commit, the restore describes the new files there.
//               Releases up to 0.7 restored in place, and described the lock files of the directories that had been empty.
//
// ARCHITECTURE.md has the table of the states. Use the class on the control thread.
#pragma once

#include <chrono>
#include <filesystem>
#include <string>
#include <vector>

#include "host/common/directory_lock.h"
#include "host/data/pending_moves.h"

namespace keyway {

enum class MemberState : uint8_t {
  kNoFiles,
  kEmptyNode,  // The node has never joined a cluster.
  kLogOnly,
  kData,
  // A restore was interrupted.
  kRestoreInterrupted,  // There is no data.
  kRestoreAbandoned,    // The earlier data is unchanged.
  kRestoreInstalled,    // Its result is complete, and no member has used it.
  kRestoreUnknown,      // There are files, but nothing tells whether they are complete.
};

// The evidence that a member has or has had data. With any of it, an empty store may only join a cluster.
enum class DataHistory : uint8_t { kNone, kSetAside, kRecorded };

class MemberDirectory {
 public:
  enum class Access : uint8_t {
    kRead,     // It only completes changes that are committed.
    kChange,   // It also deletes the work of interrupted commands.
    kRestore,  // It also creates the data directory. BeginRestore() creates the others.
    kCreate,   // It creates all missing directories.
  };

  // `inherited_locks` are those of keyway-etcd.
  explicit MemberDirectory(MemberPaths paths, std::vector<int> inherited_locks = {});

  // Call it first, and before the plugins start. The lock is held until Close() or the end of the object.
  absl::Status Open(Access access);
  void Close() { lock_.Release(); }

  [[nodiscard]] const MemberPaths& paths() const { return paths_; }
  [[nodiscard]] MemberState state() const { return state_; }  // As Open() has found it.
  [[nodiscard]] DataHistory history() const { return history_; }
  // The command whose interrupted swap Open() has completed, or an empty string.
  [[nodiscard]] const std::string& finished_command() const { return finished_command_; }
  // The store or the log had no files, or both had none.
  [[nodiscard]] bool lacked_files() const { return empty_count_ != 0; }
  [[nodiscard]] bool lacked_all_files() const { return empty_count_ == paths_.directories.size(); }
  [[nodiscard]] bool IsEncrypted() const;

  // Fails if RecordData() could not succeed.
  [[nodiscard]] absl::Status CheckCanRecordData() const;
  // Writes the mark has-data.
  absl::Status RecordData();
  // Updates the links of etcd's layout. RecordData() and KeepEtcdOut() do that too.
  void UpdateLinks() const;
  // Writes the file `proxy`. etcd refuses a directory that has it, and would otherwise serve an empty store from it.
  absl::Status KeepEtcdOut();

  // Returns false if a directory was replaced since Open(), as by a mount. The state then describes other files.
  [[nodiscard]] bool IsIntact() const { return lock_.IsIntact(); }
  // Call it right before the plugins start. What they write into an empty directory then counts as created.
  absl::Status BeginPlugins();
  // Removes what this process has created, unless that was confirmed. The plugins must have stopped.
  void UndoCreation();
  void ConfirmCreation() { is_confirmed_ = true; }

  // Writes the mark `restoring`, so that a node without data refuses to start after an interruption. The directories of the
  // store and the log are created after it.
  absl::Status BeginRestore();
  // Call it when the new files of the DirectorySwap are complete and closed.
  [[nodiscard]] absl::Status MarkRestoredFiles() const;
  [[nodiscard]] absl::Status EndRestore() const;
  [[nodiscard]] std::string restore_mark() const { return paths_.member_dir + "/restoring"; }

  // Call it repeatedly while a node that started empty is running.
  void TrackEmptyNode(bool is_empty);
  // Records that the node is empty. Its core must have stopped.
  void MarkEmptyNode() { WriteEmptyMark(DescribeFiles(paths_.directories)); }
  // Deletes the store and the log if they are still those of an empty node, and returns whether it did.
  bool DiscardEmptyNode();

 private:
  absl::Status Lock(const std::string& directory, bool creates);
  [[nodiscard]] absl::StatusOr<MemberState> ReadState() const;
  [[nodiscard]] absl::StatusOr<DataHistory> ReadHistory() const;
  [[nodiscard]] bool IsInsidePluginDirectory(const std::string& path) const;
  [[nodiscard]] bool HoldsEmptyNode() const;
  void WriteEmptyMark(const std::string& files);
  [[nodiscard]] std::string empty_mark() const { return paths_.member_dir + "/empty-node"; }

  const MemberPaths paths_;
  const bool has_marks_;  // A plugin refuses foreign files, so none are written into its directory.
  DirectoryLock lock_;
  MemberState state_ = MemberState::kData;
  DataHistory history_ = DataHistory::kRecorded;
  std::string finished_command_;
  size_t empty_count_ = 0;                           // Of the directories, as Open() has found them.
  std::vector<PluginDirectory> filled_directories_;  // The plugins have found these empty.
  std::vector<std::filesystem::path> created_paths_;
  bool is_confirmed_ = false;
  std::string seen_files_, marked_files_;
  std::chrono::steady_clock::time_point next_look_;
};

}  // namespace keyway
