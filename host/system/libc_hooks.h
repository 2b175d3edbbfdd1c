// SPDX-License-Identifier: Apache-2.0
//
// keywayd replaces a few functions of the C library, for itself and for every plugin:
//
//   pthread_create()                       gives the thread a signal stack, and records the plugin that started it
//   pthread_sigmask(), sigprocmask()       never block a fatal signal, which Linux would deliver without its handler
//   exit(), _exit(), _Exit(), quick_exit() name the plugin that calls them, and exit with status 3
//
// They only forward until InstallLibcHooks() is called, because the portable executable also contains the other programs.
// packaging/dist/portable.py lists them. A sanitizer has its own replacements, so its builds have none of these.
#pragma once

namespace keyway {

// Call it on the main thread, after the fault handlers were installed.
void InstallLibcHooks();

}  // namespace keyway
