// SPDX-License-Identifier: Apache-2.0
//
// Observes a plugin's file operations, and makes them fail. This program replaces the C library's functions that sync,
// read, write, resize, rename and remove files. It does not see raw system calls, io_uring, or the reads and writes
// inside stdio.
#pragma once

#include <sys/types.h>

#include <climits>
#include <functional>
#include <string>

namespace keyway::validator {

// The sanitizers replace the same functions.
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
inline constexpr bool kHasIoHooks = false;
#else
inline constexpr bool kHasIoHooks = true;
#endif

struct IoEvent {
  enum Kind {
    kSync,         // fsync() or fdatasync() of a file or a directory is called.
    kSyncedWrite,  // [begin, end) was written to a file that is open with O_SYNC or O_DSYNC.
    kSyncMapping,  // msync() with MS_SYNC is called.
    kSyncAll,      // sync() or syncfs() is called.
    kRead,         // [begin, end) is about to be read.
    kWrite,        // The file is about to be written.
    kRename,       // A file is about to be renamed to `path`.
    kTruncated,    // The file was truncated, or is empty and about to be written.
    kRenamed,      // `path` is the new name.
    kRemoved,
    kProgress,  // The test has called ReportProgress().
    kGrown,  // A call such as ftruncate() has raised the size from `begin` to `end`. Only the disk receives this.
  };
  Kind kind = kProgress;
  off_t begin = 0, end = 0;
  char path[PATH_MAX] = {};  // Absolute.
};

inline constexpr int kShortWrite = -1;  // The write succeeds, but takes only a part of the bytes.

// Returns 0, kShortWrite, or the errno with which a call up to kRename fails. Calls are serialized.
using IoHook = std::function<int(const IoEvent&)>;

// Reports this process's operations in `directory` from now on. Syncs there no longer reach the real disk. Call it once,
// before the plugin starts. kRead, kWrite and kRename need `reports_all`.
void InstallIoHook(const std::string& directory, IoHook hook, bool reports_all = false);

void ReportProgress();

}  // namespace keyway::validator
