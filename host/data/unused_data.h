// SPDX-License-Identifier: Apache-2.0
//
// UnusedData deletes the files of a store and a log that hold no member's data, so that a failed start or restore does
// not block the corrected attempt.
//
//   DATA_DIR/restoring   Exists from the start of a restore to its end, so that a node without data refuses to start
//                        after an interruption. Before its commit, the restore lists the new files there, and a repeated
//                        restore may replace those. Releases up to 0.7 restored in place. They locked the file, and listed
//                        the directories that they had found empty, with their lock files.
//   DATA_DIR/empty-node  Lists the inode, size and time of each file of a node that has not joined a cluster. Any write
//                        changes that list, so a file that a crash has left behind matches only while the node is empty.
//
// Both files are optional: if one cannot be written, the operator has to empty the directories. Use the class on the
// control thread.
#pragma once

#include <chrono>
#include <cstdint>
#include <filesystem>
#include <string>
#include <vector>

#include "host/data/directory_files.h"

namespace keyway {

class UnusedData {
 public:
  // `options[i]` belongs to `config.plugins[i]`. Construct it before the plugins start.
  UnusedData(const Config& config, const std::vector<Options>& options);
  UnusedData(const UnusedData&) = delete;
  UnusedData& operator=(const UnusedData&) = delete;

  // Returns an error text if a restore was interrupted, and the node has no data of its own.
  [[nodiscard]] std::string CheckNoRestore() const;

  // Returns whether a restore was interrupted before it replaced the node's data.
  bool HasAbandonedRestore() const;
  // Returns whether the store's directory is outside DATA_DIR, and so may be on a disk that is not mounted.
  bool HasStoreElsewhere() const;

  enum class Contents : uint8_t {
    kNothing,
    kUnused,  // The files are those of an empty node, or the result of an interrupted restore.
    kLog,     // The store is empty, but the log is not.
    kStore,
  };
  // Deletes what a restore of a release up to 0.7 has left, and tells what the directories hold.
  // These four functions return an error text.
  [[nodiscard]] std::string InspectBeforeRestore(Contents* contents) const;
  [[nodiscard]] std::string MarkRestore();
  // Call it when the new files of the DirectorySwap are complete and closed.
  [[nodiscard]] std::string MarkRestoredFiles() const;
  [[nodiscard]] std::string EndRestore() const;
  // Undoes MarkRestore(). The mark of an earlier, interrupted restore stays.
  void CancelRestore() const;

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
  enum class FileScope : uint8_t { kAll, kOfPlugins, kNew };

  std::string DescribeFiles(FileScope scope = FileScope::kAll) const;
  bool HoldsEmptyNode() const;
  bool HoldsRestoredFiles() const;
  void WriteEmptyMark(const std::string& files);

  const std::string data_dir_, restoring_path_, empty_mark_path_;
  const std::vector<PluginDirectory> directories_;
  bool can_mark_ = true;  // A plugin that owns DATA_DIR itself would refuse the two files.
  std::vector<std::string> empty_paths_, missing_paths_;
  bool has_created_mark_ = false;
  std::vector<std::filesystem::path> created_paths_;
  std::string seen_files_, marked_files_;
  std::chrono::steady_clock::time_point next_look_;
};

}  // namespace keyway
