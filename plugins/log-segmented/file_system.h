// SPDX-License-Identifier: Apache-2.0
//
// The file operations that the log needs, so that a test can stand in for the disk: fail a call, lose
// what was not synced, tear a write. What each call promises at a power loss is part of its contract.
//
// Threads: a FileSystem and a File may be used by several threads at once.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "status.h"

namespace keyway::log_segmented {

class File {
 public:
  virtual ~File() = default;
  // Writes all of `bytes`. Durable only after Sync(); until then any part of it may survive.
  virtual Status Write(uint64_t offset, std::span<const uint8_t> bytes) = 0;
  // Like Write(), for one thread that writes the file from front to back. It may zero the bytes from the end of `bytes` to
  // the next multiple of 4096. No Write() may follow before EndAppends(), which releases the resources that it holds.
  virtual Status Append(uint64_t offset, std::span<const uint8_t> bytes) { return Write(offset, bytes); }
  virtual void EndAppends() {}
  // Whether the last Append() has bypassed the page cache, and has thus waited for the disk.
  virtual bool IsAppendingDirectly() const { return false; }
  // Reads up to bytes.size(); *read_bytes is less only at the end of the file.
  virtual Status Read(uint64_t offset, std::span<uint8_t> bytes, size_t* read_bytes) const = 0;
  // Makes earlier writes durable, the size of the file included, but not its name.
  virtual Status Sync() = 0;
  virtual Status Size(uint64_t* bytes) const = 0;
  // Of a file that has no name any more and that nobody reads: gives some of its space back to the disk. False if there
  // is too little left to be worth a call; the rest goes when it is closed.
  virtual bool GiveSomeBack() { return false; }
};

// Held while it lives.
class FileLock {
 public:
  virtual ~FileLock() = default;
};

class FileSystem {
 public:
  virtual ~FileSystem() = default;
  // Makes the directory and missing parents (mode 0700), durably. An existing one that is open to others is
  // closed to them with all that is in it; one of another user is FAILED_PRECONDITION.
  virtual Status CreateDirectory(const std::string& path) = 0;
  virtual Status List(const std::string& path, std::vector<std::string>* names) = 0;
  // A new, empty file (mode 0600), open for reading and writing; replaces an existing one.
  virtual Status Create(const std::string& path, std::unique_ptr<File>* file) = 0;
  virtual Status Open(const std::string& path, std::unique_ptr<File>* file) = 0;
  // Names change durably only with SyncDirectory().
  virtual Status Rename(const std::string& from, const std::string& to) = 0;
  virtual Status Remove(const std::string& path) = 0;
  virtual Status SyncDirectory(const std::string& path) = 0;
  // The space that is still available on the disk of the directory `path`. A disk in memory has no end.
  virtual Status FreeBytes(const std::string& /*path*/, uint64_t* bytes) {
    *bytes = UINT64_MAX / 2;
    return {};
  }
  // FAILED_PRECONDITION if another process, or another instance in this one, holds it.
  virtual Status Lock(const std::string& path, std::unique_ptr<FileLock>* lock) = 0;
};

}  // namespace keyway::log_segmented
