// SPDX-License-Identifier: Apache-2.0
#include "verdict.h"

#include <pthread.h>
#include <unistd.h>

#include <cstring>
#include <exception>
#include <mutex>
#include <new>
#include <vector>

namespace keyway::check {
namespace {

constinit thread_local bool is_own_thread = false;

// The first verdict counts. Other threads that find something wait for the end of the process.
[[noreturn]] void End(const Subject& subject, const char* function, Rule rule, const std::string& text) {
  static std::atomic<bool> is_ending{false};
  if (is_ending.exchange(true)) {
    while (true) pause();
  }
  const Supervisor& supervisor = subject.supervisor();
  supervisor.log().Error("plugin_broke_contract", {{"verdict", std::string_view(text)},
                                                   {"plugin", std::string_view(subject.plugin())},
                                                   {"function", function},
                                                   {"rule", rule.name()},
                                                   {"version", subject.version}});
  // The log may be filtered or shared with much else; this line is not.
  supervisor.Tell(text);
  supervisor.End();
}

const char* NameOf(uint32_t thread) {
  constexpr const char* kNames[] = {"another", "the control", "the core", "the log", "the store", "a reader"};
  return kNames[thread < std::size(kNames) ? thread : 0];
}

}  // namespace

Subject* Subject::Make(std::string plugin, Level level, const Supervisor& supervisor, std::string plugin_version) {
  static std::mutex mutex;
  static auto* all = new std::vector<Subject*>;  // Keeps them reachable.
  auto* subject = new Subject(std::move(plugin), level, supervisor, std::move(plugin_version));
  std::lock_guard lock(mutex);
  all->push_back(subject);
  return subject;
}

void Subject::Condemn(const char* function, Rule rule, std::string_view what) const {
  supervisor_.SaveFault(*this, function, rule.name());
  const Function named = {.name = function};
  End(*this, function, rule, std::string(supervision::DescribeFault({{this, &named}, rule.name(), what}).text()));
}

void Subject::CondemnKernel(const char* function, Rule rule, std::string_view what) const {
  End(*this, function, rule,
      absl::StrCat("the kernel broke the contract with plugin ", plugin_, ": ", function, " ",
                   std::string(what), " (rule ", rule.name(), ")"));
}

void CheckThread(const Subject& subject, const Function& function) {
  if (function.thread == KW_THREAD_OTHER) return;
  const uint32_t thread = subject.supervisor().Thread();
  if (thread == function.thread || thread == KW_THREAD_CONTROL || is_own_thread) [[likely]]
    return;
  subject.CondemnKernel(function.name, "called-on-its-thread",
                        absl::StrCat("was called on ", NameOf(thread), " thread"));
}

void EnterOwnThread(const char* name) {
  pthread_setname_np(pthread_self(), name);
  is_own_thread = true;
}

OwnCalls::OwnCalls() : was_own_(is_own_thread) { is_own_thread = true; }
OwnCalls::~OwnCalls() { is_own_thread = was_own_; }

void CheckCode(const Subject& subject, const char* function, int32_t code) {
  if (code >= KW_OK && code <= KW_UNAUTHENTICATED) return;
  if (code == KW_PENDING) {
    subject.Condemn(function, "code-of-the-enum", "returned KW_PENDING but takes no completion");
  }
  subject.Condemn(function, "code-of-the-enum",
                  absl::StrCat("returned ", code, ", which is not a result code"));
}

void CheckError(const Subject& subject, const char* function, int32_t code, const kw_error* maybe_error) {
  if (maybe_error == nullptr || code == KW_OK) return;
  if (std::memchr(maybe_error->text, '\0', sizeof maybe_error->text) == nullptr) {
    subject.Condemn(function, "error-filled", "left an error text that is not NUL-terminated");
  }
  if (maybe_error->code != code) {
    subject.Condemn(function, "error-filled",
                    absl::StrCat("returned ", code, " but filled the error with ", maybe_error->code));
  }
}

void CondemnException(const Subject& subject, const Function& function) {
  try {
    throw;
  } catch (const std::bad_alloc&) {
    std::terminate();
  } catch (const std::exception& exception) {
    subject.Condemn(function.name, "no-exception", absl::StrCat("threw: ", exception.what()));
  } catch (...) {
    subject.Condemn(function.name, "no-exception", "threw something that is not a std::exception");
  }
}

uint64_t HashOf(const void* bytes, size_t count, uint64_t seed) {
  const auto* at = static_cast<const uint8_t*>(bytes);
  uint64_t hash = seed;
  // Eight bytes a step: this runs over whole values.
  while (count >= 8) {
    uint64_t word;
    std::memcpy(&word, at, 8);
    hash = (hash ^ word) * 0x9e3779b97f4a7c15u;
    hash ^= hash >> 29;
    at += 8;
    count -= 8;
  }
  for (size_t i = 0; i < count; ++i) hash = (hash ^ at[i]) * 0x100000001b3u;
  return hash ^ (hash >> 32);
}

}  // namespace keyway::check
