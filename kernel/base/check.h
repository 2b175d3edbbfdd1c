// SPDX-License-Identifier: Apache-2.0
//
// Assertions that stay on in release: a broken invariant stops the node rather than guess.
#pragma once

#include <poll.h>
#include <unistd.h>

#include <cstdio>
#include <cstdlib>

namespace keyway {

[[noreturn]] inline void CheckFailed(const char* file, int line, const char* condition) {
  // A full pipe must not keep the process alive. One that has space takes a text of this size without waiting.
  char text[1024];
  const int size = std::snprintf(text, sizeof text, "%.400s:%d: CHECK failed: %.500s\n", file, line, condition);
  pollfd output = {.fd = STDERR_FILENO, .events = POLLOUT, .revents = 0};
  if (::poll(&output, 1, /*timeout=*/100) != 0) {
    [[maybe_unused]] const ssize_t written = ::write(output.fd, text, static_cast<size_t>(size));
  }
  std::abort();
}

}  // namespace keyway

#define KW_CHECK(condition) \
  (__builtin_expect(!!(condition), 1) ? (void)0 : ::keyway::CheckFailed(__FILE__, __LINE__, #condition))
#ifdef NDEBUG
#define KW_DCHECK(condition) ((void)sizeof(condition))
#else
#define KW_DCHECK(condition) KW_CHECK(condition)
#endif
#define KW_UNREACHABLE() ::keyway::CheckFailed(__FILE__, __LINE__, "unreachable")
