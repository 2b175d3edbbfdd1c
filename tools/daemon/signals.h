// SPDX-License-Identifier: Apache-2.0
//
// Signals: SIGTERM and SIGINT ask for the end, and SIGHUP for a reload of the configuration. One
// thread waits for them, so no code runs in a signal handler. And the last guard: whatever hangs on the way
// out, a plugin's stop, a thread at a disk that does not answer, who reads the log, the process ends in time.
#pragma once

#include <csignal>
#include <functional>
#include <initializer_list>

#include "kernel/base/log.h"

namespace keyway {

// These signals must be blocked in all threads. SIGALRM is the last guard's clock.
inline constexpr std::initializer_list<int> kAwaitedSignals = {SIGTERM, SIGINT, SIGHUP, SIGALRM};

// Starts the thread that waits for them, for the rest of the process. `on_terminate` runs there once, at
// the first SIGTERM or SIGINT. After it the process ends by itself, or at once with status 1: at the
// second signal, or after `limit_s` seconds. `maybe_on_reload` runs there at each SIGHUP until then.
void WatchSignals(Logger* logger, int limit_s, std::function<void()> on_terminate,
                  std::function<void()> maybe_on_reload = nullptr);

// Starts the thread of the last guard, for the rest of the process. `tell` runs there, to log what hangs, if
// the time of EndWithin() is over; it has a second, then the process ends with status 1.
void StartLastGuard(std::function<void()> tell);
// [any] The process is ending. An earlier limit stays.
void EndWithin(int limit_s);

}  // namespace keyway
