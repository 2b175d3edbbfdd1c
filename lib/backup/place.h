// SPDX-License-Identifier: Apache-2.0
//
// BackupPlace: where backups are kept, a directory or a folder of an S3-compatible bucket. A file is there in full or not
// at all. Of one thread.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "backup/bucket.h"

namespace keyway {

class BackupPlace {
 public:
  struct File {
    std::string name;
    uint64_t bytes = 0;
    int64_t modified_ms = 0;  // Since 1970. It is 0 if it is unknown.
  };

  // `where`: a directory that is there, or "s3://BUCKET/FOLDER". `access`, `stop`: see Bucket.
  static std::unique_ptr<BackupPlace> Of(const std::string& where, const S3Access& access, int stop = -1);
  virtual ~BackupPlace() = default;

  // Each returns an error text.

  // In the order of names.
  virtual std::string List(std::vector<File>* out) = 0;
  // Takes a complete file of this machine, which is gone afterwards. A directory takes it from its own file system.
  virtual std::string Take(const std::string& path, const std::string& name) = 0;
  // Sets `file` to a descriptor for reading, which the caller closes. A bucket downloads the file into `download_dir`,
  // where it has no name.
  virtual std::string Open(const std::string& name, const std::string& download_dir, int* file) = 0;
  // Fewer bytes if it has no more.
  virtual std::string ReadBegin(const std::string& name, size_t count, std::string* out) = 0;
  virtual std::string ReadEnd(const std::string& name, size_t count, std::string* out) = 0;
  virtual std::string Remove(const std::string& name) = 0;

  // After a call has failed: whether it failed for lack of permission.
  virtual bool WasDenied() const = 0;
};

}  // namespace keyway
