// SPDX-License-Identifier: Apache-2.0
#include "map_guard.h"

#include <signal.h>

#include <mutex>

namespace keyway::storage_lmdb {

[[gnu::tls_model("initial-exec")]] constinit thread_local sigjmp_buf* maybe_escape = nullptr;
constinit thread_local uintptr_t bad_address = 0;

namespace {

constexpr int kSignals[] = {SIGBUS, SIGSEGV};
struct sigaction previous[2];

void OnSignal(int number, siginfo_t* info, void* context) {
  if (maybe_escape != nullptr) {
    bad_address = number == SIGBUS ? reinterpret_cast<uintptr_t>(info->si_addr) : 0;
    // Whoever hands the signal on, as a sanitizer does, may have blocked it, and the jump would leave it so.
    pthread_sigmask(SIG_SETMASK, &static_cast<ucontext_t*>(context)->uc_sigmask, nullptr);
    siglongjmp(*maybe_escape, 1);
  }
  // Not of a call of ours.
  const struct sigaction& other = previous[number == SIGBUS ? 0 : 1];
  if ((other.sa_flags & SA_SIGINFO) != 0 && other.sa_sigaction != nullptr) {
    return other.sa_sigaction(number, info, context);
  }
  sigaction(number, &other, nullptr);  // It comes again.
}

void OnAssertion(MDB_env*, const char*) {
  if (maybe_escape == nullptr) return;  // LMDB tells of it and ends the process.
  bad_address = 0;
  siglongjmp(*maybe_escape, 1);
}

}  // namespace

void InstallMapGuard() {
  static std::once_flag once;
  std::call_once(once, [] {
    struct sigaction action = {};
    action.sa_sigaction = &OnSignal;
    action.sa_flags = SA_SIGINFO | SA_NODEFER | SA_ONSTACK;
    for (size_t i = 0; i < 2; ++i) sigaction(kSignals[i], &action, &previous[i]);
  });
}

void InstallMapGuard(MDB_env* environment) {
  InstallMapGuard();
  mdb_env_set_assert(environment, &OnAssertion);
}

}  // namespace keyway::storage_lmdb
