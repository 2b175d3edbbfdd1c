// SPDX-License-Identifier: Apache-2.0
//
// Tracks what another process has made durable in a directory, and builds the states that a power cut can leave.
//
// The model follows POSIX. An fsync of a file makes its bytes durable, but not its name. An fsync of a directory makes its
// entries durable. As on Linux, a size that ftruncate() or fallocate() sets is kept or lost as a whole, and appends reach
// the disk in pages. The model is more lenient in two ways: msync() syncs all files, and appended bytes have no gaps.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <map>
#include <memory>
#include <random>
#include <set>
#include <string>
#include <vector>

#include "io_hooks.h"

namespace keyway::validator {

// Copies share their unchanged chunks.
struct FileContent {
  bool operator==(const FileContent&) const = default;

  bool is_directory = false;
  off_t bytes = 0;
  std::vector<std::shared_ptr<const std::string>> chunks;  // A null chunk is a hole.
};
using DiskImage = std::map<std::string, FileContent>;  // By relative path.

// Replaces `directory` with the image.
void WriteImage(const DiskImage& image, const std::string& directory);

// Returns the name without its digits, so that "000012.log" and "000013.log" count as the same kind of file.
std::string RemoveDigits(std::string name);

enum class Loss {
  kNothing,       // Only the process dies.
  kAllUnsynced,   // Bytes and directory entries are as of their last sync.
  kUnsyncedData,  // The directory entries are current, and the bytes are as of their last sync.
  kNewNames,      // Like kAllUnsynced, but the removals of files have reached the disk.
  kTornData,      // The directory entries are current, and a random part of the unsynced bytes is lost.
};
const char* DescribeLoss(Loss loss);

// Use it on one thread, and only while the observed process is stopped.
class SimulatedDisk {
 public:
  // Everything that the directory holds now counts as durable. The directory is created if it is missing.
  explicit SimulatedDisk(const std::string& directory);

  void Apply(const IoEvent& event);
  void SyncNames();
  // Marks the end of the plugin's start. Its subdirectories count as durable from now on. Removals are reordered only from
  // now on, because common libraries rely on their order while they open a store.
  void FinishStart();
  void BeginStart() { is_starting_ = true; }

  DiskImage MakeImage(Loss loss, std::mt19937_64* random);
  // Returns one image for each file that has grown since its last sync. Only the end of that file is lost.
  std::vector<DiskImage> MakeImagesWithShortFile();

  // Lists the files whose size or name is not durable, as "PATH (REASON)".
  std::set<std::string> ListUnsynced();
  std::string RelativePath(const char* path) const;

 private:
  struct Inode;
  using Entries = std::map<std::string, std::shared_ptr<Inode>>;

  std::shared_ptr<Inode> FindInode(const std::string& path);
  Entries ListLive(const std::string& relative_path, bool is_recursive);
  Entries ListDurable() const;
  void SyncEverything(bool includes_names);

  std::string directory_;
  std::shared_ptr<Inode> root_;
  std::map<ino_t, std::shared_ptr<Inode>> inodes_;
  bool is_starting_ = true;
};

}  // namespace keyway::validator
