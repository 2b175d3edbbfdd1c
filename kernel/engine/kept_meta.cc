// SPDX-License-Identifier: Apache-2.0
#include "kernel/engine/kept_meta.h"

#include <vector>

#include "kernel/base/bytes.h"
#include "kernel/base/coding.h"
#include "kernel/state/store_format.h"

namespace keyway::core {

bool RecallKept(kw_plugin* log_plugin, const kw_log_store* log, std::string* kept, std::string* error) {
  kw_writer writer = {kept, [](void* self, kw_slice bytes) -> int32_t {
                        static_cast<std::string*>(self)->append(ToView(bytes));
                        return KW_OK;
                      }};
  kw_error failure{};
  failure.size = sizeof failure;
  if (log->recall(log_plugin, &writer, &failure) == KW_OK) return true;
  *error = failure.text;
  return false;
}

bool KeptMeta::Restore(const std::function<bool(const kw_kv_op* ops, size_t count)>& write,
                       std::string* error) {
  if (log_->keep == nullptr) {
    *error =
        "the store is volatile, and the [log] plugin cannot store the member's identity (keep() in "
        "keyway/log_store.h). Use log-segmented";
    return false;
  }
  if (!RecallKept(log_plugin_, log_, &kept_, error)) return false;
  std::vector<kw_kv_op> ops;
  for (uint32_t table = 0; table < kTableEnd; ++table) {
    ops.push_back({KW_KV_DELETE_RANGE, table, ToSlice(std::string_view("\0", 1)), {}});
  }
  for (Reader reader(kept_); !reader.empty();) {
    const std::string_view key = reader.Bytes(), value = reader.Bytes();
    if (!reader.ok()) {
      *error = "the member metadata that the log plugin stores cannot be decoded";
      return false;
    }
    items_.emplace(key, value);
    ops.push_back({KW_KV_PUT, kTableMeta, ToSlice(key), ToSlice(value)});
  }
  return write(ops.data(), ops.size());
}

void KeptMeta::Apply(const kw_kv_op& op) {
  const std::string_view key = ToView(op.key);
  if (op.kind == KW_KV_PUT) {
    items_.insert_or_assign(std::string(key), std::string(ToView(op.value)));
  } else if (op.kind == KW_KV_DELETE) {
    items_.erase(std::string(key));
  } else {
    items_.erase(items_.lower_bound(key),
                 op.value.len == 0 ? items_.end() : items_.lower_bound(ToView(op.value)));
  }
}

// The applied point is that of the tables, which will be gone. It counts only while the log is still to be reset to a
// snapshot: by it the next start knows to which.
std::string KeptMeta::Encode() const {
  std::string bytes;
  for (const auto& [key, value] : items_) {
    if (key == kMetaApplied && !items_.contains(kMetaLogReset)) continue;
    PutBytes(&bytes, key);
    PutBytes(&bytes, value);
  }
  return bytes;
}

bool KeptMeta::OnWritten(const kw_kv_op* ops, size_t count, std::string* error) {
  for (size_t i = 0; i < count; ++i) {
    if (ops[i].table == kTableMeta) Apply(ops[i]);
  }
  std::string bytes = Encode();
  if (bytes == kept_) return true;
  kw_error failure{};
  failure.size = sizeof failure;
  if (log_->keep(log_plugin_, ToSlice(bytes), &failure) != KW_OK) {
    failure_reason_ = ClassifyPluginError(failure);
    *error = std::string("the log plugin failed to store the member's identity: ") + failure.text;
    return false;
  }
  kept_ = std::move(bytes);
  return true;
}

}  // namespace keyway::core
