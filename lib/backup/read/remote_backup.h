// SPDX-License-Identifier: Apache-2.0
//
// Backups that lie in an S3-compatible bucket: s3://BUCKET/KEY. Who may is in the environment, as for other tools.
#pragma once

#include <string>

#include "backup/bucket.h"
#include "backup/read/backup_file.h"

namespace keyway {

// With what the environment says. From now on a server that hangs up is an error, and no signal.
S3Access S3AccessOf(const std::string& endpoint, ProgressCallback on_progress = nullptr);

// A file of this machine that is gone with this, or earlier.
class TemporaryFile {
 public:
  TemporaryFile() = default;
  ~TemporaryFile();
  TemporaryFile(const TemporaryFile&) = delete;
  TemporaryFile& operator=(const TemporaryFile&) = delete;

  // `directory`: the first that is there of it and those above it; empty: TMPDIR, or /var/tmp. Returns an error text.
  std::string Make(std::string directory);
  const std::string& path() const { return path_; }

 private:
  std::string path_;
};

// Opens a backup, wherever it is. One of a bucket takes room in `directory` as long as `file` lives: see TemporaryFile.
// Returns an error text.
std::string OpenBackup(const std::string& name, BackupFile::Checksum checksum, const std::string& endpoint,
                       const std::string& directory, BackupFile* file);

}  // namespace keyway
