// SPDX-License-Identifier: Apache-2.0
//
// What LMDB reads, it reads through the map: a page that the disk does not give is a SIGBUS, and one that holds
// something else is a failed assertion, or leads to where nothing is. Either would end the process, and each start after it. Here they are results.
#pragma once

#include <lmdb.h>

#include <csetjmp>
#include <cstddef>
#include <cstdint>
#include <utility>

namespace keyway::storage_lmdb {

// Beside LMDB's own results: the disk does not give a page, or the page is not what LMDB wrote there.
inline constexpr int kUnreadable = -30600;

// Where the running call of this thread goes on if it meets such a page; NULL: nowhere. The handler reads
// it on any thread. By default a library's thread_local is allocated at its first use, and a thread that has
// crashed within malloc() would wait there for ever.
[[gnu::tls_model("initial-exec")]] extern constinit thread_local sigjmp_buf* maybe_escape;
// The address of the page that the last such call met, 0: it was read, but is damaged.
extern constinit thread_local uintptr_t bad_address;

// Once for the process, and once for each environment. The one change that a plugin may make to signals, since it hands on
// those of others: docs/extend/threads.md.
void InstallMapGuard();
void InstallMapGuard(MDB_env* environment);

// The result of `call`, or kUnreadable. Nothing in it that has a destructor may be alive while it reads the map.
template <typename Call>
int Guarded(const Call& call) {
  sigjmp_buf here;
  sigjmp_buf* const outer = std::exchange(maybe_escape, &here);
  if (sigsetjmp(here, 0) != 0) {
    maybe_escape = outer;
    return kUnreadable;
  }
  const int result = call();
  maybe_escape = outer;
  return result;
}

// Reads a byte of each page of a value, which LMDB has not read.
inline void TouchPages(const MDB_val& value) {
  constexpr size_t kPageBytes = 4096;
  if (value.mv_size == 0) return;
  const auto* const bytes = static_cast<const volatile uint8_t*>(value.mv_data);
  for (size_t at = 0; at < value.mv_size; at += kPageBytes) (void)bytes[at];
  (void)bytes[value.mv_size - 1];
}

}  // namespace keyway::storage_lmdb
