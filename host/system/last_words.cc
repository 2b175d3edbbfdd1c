// SPDX-License-Identifier: Apache-2.0
#include "host/system/last_words.h"

#include <execinfo.h>
#include <signal.h>
#include <time.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cstdlib>
#include <exception>
#include <new>
#include <string_view>

#include "host/plugins/fault_record.h"
#include "host/plugins/host_services.h"
#include "host/system/libc_hooks.h"
#include "host/system/plugin_libraries.h"
#include "host/system/stack_trace.h"
#include "supervision/faults.h"
#include "supervision/watchdog.h"

// The linker defines the bounds of the program's own code.
extern "C" const char __executable_start[], etext[];

namespace keyway {
namespace {

using supervision::Line;

constexpr int kTraceFramesMax = 32;

std::atomic<Logger*> last_logger{nullptr};
constinit thread_local bool is_reporting_thread = false;

// A damaged heap or a held lock can block a report, which must not keep the process alive. Returns false if the system
// grants no timer. The caller must then leave out the steps that can block.
[[nodiscard]] bool AbortAfterDelay() {
  sigevent event = {};
  event.sigev_notify = SIGEV_SIGNAL;
  event.sigev_signo = SIGABRT;
  timer_t timer;
  const itimerspec delay = {.it_interval = {}, .it_value = {.tv_sec = 5, .tv_nsec = 0}};
  return timer_create(CLOCK_MONOTONIC, &event, &timer) == 0 && timer_settime(timer, 0, &delay, nullptr) == 0;
}

// The recorded call names the culprit, unless the stack shows that it has passed control to another plugin's callback.
supervision::Culprit FindCulpritOnStack() {
  static constexpr supervision::Function kCallback = {.name = "a callback"};
  const supervision::Culprit recorded = supervision::FindCulprit();
  const std::string_view recorded_id = recorded.plugin == nullptr ? "" : recorded.plugin->id;
  void* addresses[kTraceFramesMax];
  bool is_past_handler = false;
  for (const void* address : std::span(addresses, static_cast<size_t>(backtrace(addresses, kTraceFramesMax)))) {
    const bool is_host = address >= __executable_start && address < etext;
    if (is_host && is_past_handler && recorded.plugin != nullptr) break;
    is_past_handler = is_past_handler || !is_host;
    const supervision::PluginLabel* const plugin = FindPluginAt(address, recorded_id);
    if (plugin != nullptr) return plugin->id == recorded_id ? recorded : supervision::Culprit{plugin, &kCallback};
  }
  return recorded;
}

// The steps that may fail in a damaged process come last.
void ReportFault(const supervision::Fault& fault) {
  const bool has_timer = AbortAfterDelay();
  const supervision::Culprit& culprit = fault.culprit;
  const Line verdict = supervision::DescribeFault(fault);
  WriteWithin(STDERR_FILENO, (Line(verdict) << "\n").text(), 100);
  if (!has_timer) return;
  Line function;
  function << (culprit.is_own_thread ? "a thread started in " : "") << culprit.function->name;
  SaveFaultRecord(culprit.plugin, function.text().data(), fault.rule);
  // The watchdog's own stack says nothing.
  if (std::string_view(fault.rule) != "within-the-deadline") WriteStackTrace();
  MarkReportingThread();
  if (Logger* const logger = last_logger.load()) {
    Log(logger, KW_LOG_ERROR, "plugin_broke_contract",
        {{"verdict", verdict.text()},
         {"plugin", culprit.plugin->id},
         {"function", function.text()},
         {"rule", fault.rule},
         {"version", culprit.plugin->version}});
  }
}

void ReportHostCrash(std::string_view what) {
  const bool has_timer = AbortAfterDelay();
  WriteWithin(STDERR_FILENO, (Line() << "keywayd " << what << "\n").text(), 100);
  if (has_timer) WriteStackTrace();
}

// It runs if no plugin is at fault.
[[noreturn]] void OnTerminate() {
  const char* what = "no exception";
  const std::exception_ptr exception = std::current_exception();
  try {
    if (exception != nullptr) std::rethrow_exception(exception);
  } catch (const std::bad_alloc&) {
    EndForMemory(0);
  } catch (const std::exception& caught) {
    what = caught.what();
  } catch (...) {
    what = "an exception that is not a std::exception";
  }
  WriteWithin(STDERR_FILENO, (Line() << "std::terminate: " << what << "\n").text(), 100);
  std::abort();
}

}  // namespace

void InstallLastWords() {
  std::set_terminate(&OnTerminate);
  void* address;
  backtrace(&address, 1);  // The first one loads a library.
  PrepareStackTraces();
  supervision::InstallFaultHandlers({.find_culprit = &FindCulpritOnStack,
                                     .report = &ReportFault,
                                     .maybe_report_host_crash = &ReportHostCrash,
                                     .exit = [](const supervision::Fault&) { _exit(kExitBrokenPlugin); }});
  supervision::WatchExits();
  InstallThreadHook();
}

void SetLastWordsLogger(Logger* logger) { last_logger.store(logger); }

void MarkReportingThread() { is_reporting_thread = true; }

bool MustBypassRecorder() {
  return is_reporting_thread && std::ranges::any_of(supervision::ListOpenCalls(), [](const auto& call) {
           return std::string_view(call.function->name).starts_with("recorder.");
         });
}

void EndForMemory(size_t bytes) {
  static std::atomic<bool> is_ending{false};
  static constinit thread_local bool is_here = false;
  if (is_here) _exit(kExitNoMemory);  // Not even the line below found room.
  is_here = true;
  while (is_ending.exchange(true)) pause();  // Another thread is at it.
  const bool has_timer = AbortAfterDelay();
  Line line;
  line << "out of memory";
  if (bytes != 0) line << ": " << bytes << " bytes were requested";
  const size_t reason_bytes = line.text().size();
  line << "\n";
  WriteWithin(STDERR_FILENO, line.text(), 100);
  // For who reads the log and not this line. It may take a little memory, which is mostly there: what failed
  // is mostly large.
  if (Logger* const logger = last_logger.load(); logger != nullptr && has_timer) {
    Log(logger, KW_LOG_ERROR, "node_stopped",
        {{"code", kExitNoMemory}, {"reason", line.text().substr(0, reason_bytes)}});
  }
  _exit(kExitNoMemory);
}

}  // namespace keyway

// Those of a sanitizer say more. `delete` stays that of libstdc++, which is free().
#if !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__)
namespace {

void* Allocate(size_t bytes) { return std::malloc(bytes == 0 ? 1 : bytes); }
void* Allocate(size_t bytes, std::align_val_t alignment) {
  void* memory = nullptr;
  const size_t align = std::max(static_cast<size_t>(alignment), sizeof(void*));
  return posix_memalign(&memory, align, bytes) == 0 ? memory : nullptr;
}

}  // namespace

void* operator new(size_t bytes) {
  void* const memory = Allocate(bytes);
  if (memory == nullptr) [[unlikely]]
    keyway::EndForMemory(bytes);
  return memory;
}
void* operator new(size_t bytes, std::align_val_t alignment) {
  void* const memory = Allocate(bytes, alignment);
  if (memory == nullptr) [[unlikely]]
    keyway::EndForMemory(bytes);
  return memory;
}
void* operator new(size_t bytes, const std::nothrow_t&) noexcept { return Allocate(bytes); }
void* operator new[](size_t bytes, const std::nothrow_t&) noexcept { return Allocate(bytes); }
void* operator new(size_t bytes, std::align_val_t alignment, const std::nothrow_t&) noexcept {
  return Allocate(bytes, alignment);
}
void* operator new[](size_t bytes, std::align_val_t alignment, const std::nothrow_t&) noexcept {
  return Allocate(bytes, alignment);
}
#endif
