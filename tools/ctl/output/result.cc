// SPDX-License-Identifier: Apache-2.0
#include "output/result.h"

#include <cstdio>
#include <mutex>
#include <optional>
#include <string>
#include <utility>

#include "cli/context.h"

namespace keyway::ctl {
namespace {

// Some commands report from several threads.
struct PendingResult {
  std::mutex mutex;
  bool is_pending = false;
  bool is_json = false;
  bool uses_stderr = false;
  std::optional<bool> has_changed;
  std::string error;
  Json fields = Json::object();
};

PendingResult& GetPendingResult() {
  static PendingResult result;
  return result;
}

}  // namespace

void RecordChange(bool has_changed) {
  PendingResult& result = GetPendingResult();
  const std::scoped_lock lock(result.mutex);
  result.has_changed = has_changed || result.has_changed.value_or(false);
}

void AddToResult(const Json& fields) {
  PendingResult& result = GetPendingResult();
  const std::scoped_lock lock(result.mutex);
  result.fields.update(fields);
}

void RecordError(std::string_view text) {
  PendingResult& result = GetPendingResult();
  const std::scoped_lock lock(result.mutex);
  result.error = text;
}

void MoveResultToStderr() {
  PendingResult& result = GetPendingResult();
  const std::scoped_lock lock(result.mutex);
  result.uses_stderr = true;
}

bool IsResultPending() {
  PendingResult& result = GetPendingResult();
  const std::scoped_lock lock(result.mutex);
  return result.is_pending;
}

bool IsJsonResultPending() {
  PendingResult& result = GetPendingResult();
  const std::scoped_lock lock(result.mutex);
  return result.is_json;
}

void BeginResult(bool is_json) {
  PendingResult& result = GetPendingResult();
  const std::scoped_lock lock(result.mutex);
  result.is_pending = true;
  result.is_json = is_json;
}

int EndResult(int code) {
  PendingResult& result = GetPendingResult();
  std::unique_lock lock(result.mutex);
  if (code == kOk && !result.has_changed) {
    lock.unlock();
    code = Fail(kError, "internal error: the command ended without a result. Check its effect");
    lock.lock();
  }
  result.is_pending = false;
  const char* const success = result.has_changed.value_or(false) ? "changed" : "unchanged";
  if (!std::exchange(result.is_json, false) || result.uses_stderr) {
    std::fprintf(result.uses_stderr ? stderr : stdout, "Result: %s\n", code == kOk ? success : "not applied");
    return code;
  }
  Json json = {{"result", code == kOk ? success : "not_applied"}};
  if (code != kOk && !result.error.empty()) json["error"] = result.error;
  for (const auto& [name, value] : result.fields.items()) json.emplace(name, Json(value));
  lock.unlock();
  PrintJson(json);
  return code;
}

}  // namespace keyway::ctl
