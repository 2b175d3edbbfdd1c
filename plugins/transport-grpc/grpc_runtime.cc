// SPDX-License-Identifier: Apache-2.0
//
// Process-wide set-up of gRPC.
#include "grpc_runtime.h"

#include <absl/synchronization/mutex.h>
#include <grpc/grpc.h>
#include <grpc/support/log.h>
#include <grpcpp/version_info.h>
#include <time.h>
#include <unistd.h>

#include <cstdlib>
#include <cstring>
#include <mutex>
#include <string>

#include "transport/log_helpers.h"

// Since version 1.65, gRPC writes to Abseil's log, and calls no log function of the program.
#define KEYWAY_GRPC_USES_ABSEIL_LOG (GRPC_CPP_VERSION_MAJOR > 1 || GRPC_CPP_VERSION_MINOR >= 65)
#if KEYWAY_GRPC_USES_ABSEIL_LOG
#include <absl/log/globals.h>
#include <absl/log/initialize.h>
#include <absl/log/internal/globals.h>
#include <absl/log/log_sink.h>
#include <absl/log/log_sink_registry.h>

#include <atomic>
#endif

namespace keyway::transport_grpc {
namespace {

std::mutex log_mutex;
const Logger* maybe_log = nullptr;  // Guarded by log_mutex, as the rest.
const GrpcRuntime* log_owner = nullptr;
Logger log_copy;
peer_transport::Muffler muffler;

void LogGrpcError(std::string_view message) {
  timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  std::lock_guard lock(log_mutex);
  if (maybe_log == nullptr) return;
  const uint64_t now_ns =
      static_cast<uint64_t>(now.tv_sec) * 1'000'000'000 + static_cast<uint64_t>(now.tv_nsec);
  if (!muffler.Allow(now_ns)) return;
  maybe_log->Warn("grpc_error", {{"reason", message}, {"suppressed", muffler.TakeSuppressed()}});
}

#if KEYWAY_GRPC_USES_ABSEIL_LOG

class ErrorSink final : public absl::LogSink {
 public:
  void Send(const absl::LogEntry& entry) override {
    if (entry.log_severity() == absl::LogSeverity::kError) LogGrpcError(entry.text_message());
  }
};
ErrorSink error_sink;
std::atomic<int> error_sink_users = 0;

void CaptureGrpcLog() {
  if (error_sink_users++ != 0) return;
  // Abseil copies every message to stderr until it is initialized, and a second initialization ends the process.
  if (!absl::log_internal::IsInitialized()) absl::InitializeLog();
  absl::SetStderrThreshold(absl::LogSeverityAtLeast::kFatal);
  absl::AddLogSink(&error_sink);
}

void ReleaseGrpcLog() {
  if (--error_sink_users == 0) absl::RemoveLogSink(&error_sink);
}

#else

// A failed assertion ends the process right after this, so it is written out here.
void WriteLine(const char* text) {
  const std::string line = std::string("transport-grpc: ") + text + "\n";
  const ssize_t ignored = write(STDERR_FILENO, line.data(), line.size());
  static_cast<void>(ignored);
}

void OnGrpcLog(gpr_log_func_args* args) {
  if (std::strncmp(args->message, "assertion failed", 16) == 0) WriteLine(args->message);
  LogGrpcError(args->message);
}

void CaptureGrpcLog() { gpr_set_log_function(&OnGrpcLog); }
void ReleaseGrpcLog() {}

#endif

}  // namespace

void PrepareGrpc() {
  // Debian's Abseil ends the process at a lock order that it takes for a deadlock.
  absl::SetMutexDeadlockDetectionMode(absl::OnDeadlockCycle::kIgnore);
}

void GrpcRuntime::Start(const Logger& log) {
  {
    std::lock_guard lock(log_mutex);
    log_copy = log;
    maybe_log = &log_copy;
    log_owner = this;
  }
  CaptureGrpcLog();
  grpc_init();
  is_started_ = true;
}

void GrpcRuntime::Stop() {
  if (!is_started_) return;
  is_started_ = false;
  ReleaseGrpcLog();
  std::lock_guard lock(log_mutex);
  if (log_owner == this) maybe_log = nullptr;
}

}  // namespace keyway::transport_grpc
