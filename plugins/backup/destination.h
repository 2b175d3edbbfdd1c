// SPDX-License-Identifier: Apache-2.0
//
// Access to a backup directory that cannot harm the member. A system call on a hung mount cannot be interrupted, so each
// one runs on a thread of its own, which the caller can leave behind. Such a thread is the only one that stop() does not join.
// It never uses the host or the plugin's state, and the host never unloads a plugin's code.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <thread>

#include "backup/place.h"
#include "keyway/log.hpp"

namespace keyway::backup {

// Starts a thread that blocks SIGPIPE.
std::thread StartThread(std::function<void()> work);

// Each returns an error text. `stop` is a descriptor that becomes readable when the caller must not wait any longer.

// Creates the directory if necessary, and closes it to other users.
std::string PrepareDirectory(const std::string& path, const Logger& log, int stop);
// Fails unless the directory has twice `bytes` free. Files that stay must also leave a reserve for the member's data.
std::string CheckRoom(const std::string& directory, uint64_t bytes, bool is_lasting, int stop);
// Checks the option `to`. A directory that does not respond at once passes.
std::string CheckDirectoryOption(const std::string& path);
void RemoveFile(const std::string& path, int stop);

// Returns the errno that keeps the member from writing to the directory, or 0 if there is none or it does not respond. For
// files that stay, a disk with less than that reserve counts as ENOSPC.
uint64_t ProbeDirectory(const std::string& path, bool is_lasting, int stop);
// Returns whether the local disk that holds or will hold `path` has less than that reserve free.
bool IsDiskNearlyFull(const std::string& path);

// Writes a new file. After a failure, the calls do nothing and Finish() gives the reason. It belongs to one thread.
class PartFile {
 public:
  PartFile(const std::string& path, int stop);
  ~PartFile();
  PartFile(const PartFile&) = delete;
  PartFile& operator=(const PartFile&) = delete;

  bool Append(std::string_view bytes);
  // Makes the file durable. Returns an error text.
  std::string Finish();

 private:
  struct Descriptor;
  bool Flush(bool is_last);

  const int stop_;
  std::shared_ptr<Descriptor> file_;
  std::string buffer_;
  PlaceStatus status_;
};

// Opens a bucket or a directory. A directory also takes files from other file systems, and hands out local copies.
std::unique_ptr<BackupPlace> OpenDestination(const std::string& to, const S3Access& access, int stop);

}  // namespace keyway::backup
