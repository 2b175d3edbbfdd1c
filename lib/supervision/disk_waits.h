// SPDX-License-Identifier: Apache-2.0
//
// Tells a slow disk from a hung plugin: it finds the threads of this process that wait for a file system.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <map>

namespace keyway::supervision {

// Maps each waiting thread to its number of context switches, which stays the same during one wait.
using DiskWaits = std::map<pid_t, uint64_t>;

// Returns the threads that sleep uninterruptibly or in a system call on a file. If /proc cannot be read, the result has
// the thread 0, because a slow disk cannot be ruled out.
DiskWaits FindDiskWaits();

}  // namespace keyway::supervision
