// SPDX-License-Identifier: Apache-2.0
//
// Finds a plugin that blocks the signals of a crash. Linux delivers such a signal without its handler, so the member would
// end without naming the plugin. The validator replaces pthread_sigmask(), sigprocmask() and pthread_create() to see the
// changes of each thread's mask. Its sanitizer builds replace none of them, and find nothing.
//
// Two common uses are allowed:
//
// - Blocking all signals around pthread_create(), because keywayd unblocks the fatal ones in each new thread.
// - Blocking them briefly in another library, or at most twice on a thread. Abseil does so when a thread first uses it.
#pragma once

#include <string>

namespace keyway::validator {

// Call it before the plugin's library `file` is loaded.
void WatchSignalMasks(const std::string& file);

// Returns whether a thread has blocked the signals in another way, or has not unblocked them again.
bool HasBlockedFatalSignals();

}  // namespace keyway::validator
