// SPDX-License-Identifier: Apache-2.0
//
// UnusedData deletes the files of a store and a log that hold no member's data, so that a failed start or restore does
// not block the corrected attempt.
//
//   DATA_DIR/restoring   Names the directories that a restore found empty, and their lock files. The restore locks the file,
//                        and deletes it at its end. After a crash the node refuses to start, and the next restore empties
//                        those directories.
//   DATA_DIR/empty-node  Lists the inode, size and time of each file of a node that has not joined a cluster. Any write
//                        changes that list, so a file that a crash has left behind matches only while the node is empty.
//
// Both files are optional: if one cannot be written, the operator has to empty the directories. Use the class on the
// control thread.
#pragma once

#include <chrono>
#include <string>
#include <vector>

#include "host/data/directory_files.h"

namespace keyway {

class UnusedData {
 public:
  // `options[i]` belongs to `config.plugins[i]`. Construct it before the plugins start.
  UnusedData(const Config& config, const std::vector<Options>& options);
  ~UnusedData();
  UnusedData(const UnusedData&) = delete;
  UnusedData& operator=(const UnusedData&) = delete;

  // Returns an error text if a restore is running, or has left a part of a store.
  [[nodiscard]] std::string CheckNoRestore() const;
  // Deletes what an interrupted restore or an empty node has left. Returns an error text if the store has other files.
  [[nodiscard]] std::string BeginRestore();
  // A restore that is not complete is undone, so its plugins must have stopped. Returns an error text if the
  // mark stays, because the node would then refuse to start.
  std::string EndRestore(bool is_complete);

  // Returns whether the store or the log had no files before the plugins started.
  bool was_empty() const { return !empty_paths_.empty() || !missing_paths_.empty(); }
  // Empties the directories that were empty before. Call it after the plugins have failed to start, and have stopped.
  bool UndoCreation() const;

  // Call it repeatedly while a node that started empty is running.
  void TrackEmptyNode(bool is_empty);
  // Records that the node is empty. Its core must have stopped.
  void MarkEmptyNode();
  // Deletes the store and the log if they are still those of an empty node, and returns whether it did.
  bool DiscardEmptyNode() const;

 private:
  void NoteEmptyDirectories();
  std::string DescribeFiles() const;
  void WriteEmptyMark(const std::string& files);

  const std::string data_dir_, restoring_path_, empty_mark_path_;
  const std::vector<PluginDirectory> directories_;
  bool can_mark_ = true;  // A plugin that owns DATA_DIR itself would refuse the two files.
  std::vector<std::string> empty_paths_, missing_paths_;
  int restoring_file_ = -1;
  std::string seen_files_, marked_files_;
  std::chrono::steady_clock::time_point next_look_;
};

}  // namespace keyway
