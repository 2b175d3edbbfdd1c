// SPDX-License-Identifier: Apache-2.0
#include "kernel/engine/store_writer.h"

#include <algorithm>
#include <vector>

namespace keyway::core {
namespace {

constexpr size_t kBytesPerCall = 8u << 20;  // At 500 kB/s, 16 s.
// A flush of the log waits for the engine's writes on the same disk, so a batch goes there in several steps. An engine
// that falls behind gets larger batches, and with them larger steps.
constexpr size_t kStepsPerBatch = 4;
constexpr size_t kStepBytesMin = 1u << 20;

}  // namespace

bool StoreWriter::Write(const StoreBatch& batch, std::string* error) {
  if (!failure_.empty()) {
    *error = failure_;
    return false;
  }
  std::string memory;
  const std::vector<kw_kv_op> ops = batch.Ops(&memory);
  size_t bytes = 0;
  for (const kw_kv_op& op : ops) bytes += op.key.len + op.value.len;
  const size_t step_bytes = std::clamp(bytes / kStepsPerBatch, kStepBytesMin, kBytesPerCall);
  size_t at = 0;
  while ((ops.size() - at > ops_per_call_ || bytes > step_bytes) && at < batch.record_count()) {
    size_t count = 0;
    for (size_t call_bytes = 0; count < ops_per_call_ && at + count < batch.record_count(); ++count) {
      if (call_bytes >= step_bytes) break;
      const kw_kv_op& op = ops[at + count];
      call_bytes += op.key.len + op.value.len;
      if (count != 0 && call_bytes > kBytesPerCall) break;
      bytes -= op.key.len + op.value.len;
    }
    if (!Call(&ops[at], count, error)) return false;
    at += count;
  }
  return Call(ops.data() + at, ops.size() - at, error);
}

bool StoreWriter::Call(const kw_kv_op* ops, size_t count, std::string* error) {
  kw_error failure{};
  failure.size = sizeof failure;
  if (store_->write(plugin_, ops, count, &failure) != KW_OK || store_->sync(plugin_, &failure) != KW_OK) {
    failure_reason_ = ClassifyPluginError(failure);
    return Fail(failure.text, error);
  }
  std::string reason;
  if (maybe_kept_ == nullptr || maybe_kept_->OnWritten(ops, count, &reason)) return true;
  failure_reason_ = maybe_kept_->failure_reason();
  return Fail(reason.c_str(), error);
}

bool StoreWriter::KeepMetaIn(kw_plugin* log_plugin, const kw_log_store* log, std::string* error) {
  auto kept = std::make_unique<KeptMeta>(log_plugin, log);
  const auto write = [&](const kw_kv_op* ops, size_t count) { return Call(ops, count, error); };
  if (!kept->Restore(write, error)) return false;
  maybe_kept_ = std::move(kept);
  return true;
}

bool StoreWriter::Fail(const char* reason, std::string* error) {
  failure_ = *reason == '\0' ? "the store gave no reason" : reason;
  *error = failure_;
  return false;
}

}  // namespace keyway::core
