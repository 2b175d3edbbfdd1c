// SPDX-License-Identifier: Apache-2.0
#include "backup/read/remote_backup.h"

#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <utility>

#include "keyway/http/environment.hpp"

namespace keyway {

S3Access S3AccessOf(const std::string& endpoint, ProgressCallback on_progress) {
  std::signal(SIGPIPE, SIG_IGN);
  return {.endpoint = endpoint,
          .version_at = http::ReadVariable("AWS_S3_VERSION_AT"),
          .on_progress = std::move(on_progress)};
}

TemporaryFile::~TemporaryFile() {
  if (!path_.empty()) ::unlink(path_.c_str());
}

std::string TemporaryFile::Make(std::string directory) {
  const char* const configured = std::getenv("TMPDIR");
  if (directory.empty()) directory = configured == nullptr || *configured == '\0' ? "/var/tmp" : configured;
  std::error_code code;
  std::filesystem::path above = std::filesystem::absolute(directory, code);
  while (!std::filesystem::is_directory(above, code) && above.has_relative_path())
    above = above.parent_path();
  std::string path = above / "keyway-backup-XXXXXX";
  const int file = ::mkstemp(path.data());
  if (file < 0) {
    return "cannot create a temporary file in " + above.string() + ": " + std::strerror(errno) +
           ": set TMPDIR to a writable directory";
  }
  ::close(file);
  path_ = path;
  return "";
}

std::string OpenBackup(const std::string& name, BackupFile::Checksum checksum, const std::string& endpoint,
                       const std::string& directory, BackupFile* file) {
  const auto url = ParseS3Url(name);
  if (!url) return file->Open(name, checksum);
  TemporaryFile copy;  // What is mapped stays when its name is gone.
  std::string error = copy.Make(directory);
  const S3Access access = S3AccessOf(endpoint, file->on_progress());
  if (error.empty()) error = Bucket(access, url->bucket).Get(url->key, copy.path()).error;
  return error.empty() ? file->Open(copy.path(), checksum, name) : error;
}

}  // namespace keyway
