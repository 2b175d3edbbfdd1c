// SPDX-License-Identifier: Apache-2.0
//
// The limits and signal actions that Go's runtime gives to etcd's programs, for Keyway's programs.
#pragma once

#include <csignal>
#include <cstdint>
#include <functional>

namespace keyway::process {

// Runs the body of main(), and returns its result. Call PrepareProcess() first, and start no thread before.
//
// - The signals of ListUnusedSignals() are ignored.
// - The soft limit on descriptors is raised to the hard one.
// - Every thread has a stack of at least 8 MiB, whatever `ulimit -s` says.
// - Threads also start under a seccomp profile that refuses clone3() with EPERM.
int RunProgram(const std::function<int()>& body);

// Returns the signals that would end a C program, and that etcd survives. Among them are SIGPIPE and SIGXFSZ, so that a write to a
// closed connection or beyond `ulimit -f` returns an error. A user's command must get their default actions back.
sigset_t ListUnusedSignals();

// Gives this process the resource limits that it started with, so that a user's command inherits them. A program that uses
// select() fails with high descriptors.
void RestoreInheritedLimits();

// Returns the number of descriptors that this process may have open.
uint64_t ReadDescriptorLimit();

// Makes reads and writes of the standard streams wait. On a non-blocking pipe, the C library takes a pause for the end of the
// input, and drops output.
void MakeStandardStreamsBlocking();

// Collects the exit status of the orphans that process 1 of a container adopts, such as the helpers of a key command. It does
// nothing in other processes. Call it on the main thread, while that thread has no child of its own.
void ReapOrphans();

}  // namespace keyway::process
