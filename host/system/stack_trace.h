// SPDX-License-Identifier: Apache-2.0
//
// The stack trace of a crash. Each frame has one line, which can be resolved later on another machine:
//
//   #NUMBER BUILD_ID 0xOFFSET SYMBOL FILE
//
// OFFSET is the address that addr2line expects for FILE. A missing build ID or exported symbol is "-".
// docs/extend/debug-plugin.md has the commands that read these lines.
#pragma once

namespace keyway {

// Looks up the program's path, which a signal handler cannot do.
void PrepareStackTraces();

// Writes the calling thread's stack to standard error. It uses no heap, but may wait for the dynamic linker's lock.
void WriteStackTrace();

}  // namespace keyway
