// SPDX-License-Identifier: Apache-2.0
//
// What the process says when it ends on the spot: for want of memory, for an exception that nobody catches, and in
// a crash. All are as safe as a kill -9, which the node withstands at any moment.
#pragma once

#include <cstddef>

#include "kernel/base/log.h"

namespace keyway {

inline constexpr int kExitNoMemory = 4;

// A failed `new` ends the process from now on, here and in plugins, instead of throwing: who asked is rarely
// who used the memory up, and what is half done cannot be trusted. (`new (std::nothrow)` gives NULL, as ever.)
// A crash, an uncaught exception or an exit() names the plugin at fault. Call it before the first thread starts.
void InstallLastWords();
// Reports go to this log too, and not only to standard error. `logger` lives as long as the process.
void SetLastWordsLogger(Logger* logger);

// Declares that the calling thread reports faults, so that it must not wait for a recorder plugin that may be the cause.
void MarkReportingThread();
// Returns whether the calling thread reports faults while some thread is in a call of the recorder.
bool MustBypassRecorder();

// [any] Ends the process for want of `bytes`; 0: nobody knows how many.
[[noreturn]] void EndForMemory(size_t bytes);

}  // namespace keyway
