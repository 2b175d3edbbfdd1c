// SPDX-License-Identifier: Apache-2.0
//
// keywayd replaces one function of the C library, for itself and for every plugin. Its pthread_create() gives the new
// thread a signal stack, unblocks the fatal signals that it inherits, and records the plugin that started it.
//
// It only forwards until InstallThreadHook() is called, because the portable executable also contains the other programs.
// packaging/dist/portable.py exports it. A sanitizer has its own replacement, so its builds have none.
#pragma once

namespace keyway {

// Call it on the main thread, after the fault handlers were installed.
void InstallThreadHook();

}  // namespace keyway
