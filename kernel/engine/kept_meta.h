// SPDX-License-Identifier: Apache-2.0
//
// KeptMeta: the meta table of an engine that keeps nothing over a restart (KW_KV_CAP_VOLATILE). Who a member is, whom it
// has met and what it has promised must outlive the process wherever the keys come from then. So the log plugin keeps
// it beside the log: keep() in keyway/log_store.h. docs/adr/0021.
//
//   bytes key, bytes value     of each item
#pragma once

#include <functional>
#include <map>
#include <string>

#include "kernel/base/failure.h"
#include "keyway/kv_store.h"
#include "keyway/log_store.h"

namespace keyway::core {

// What the log keeps beside its entries. False with a reason.
[[nodiscard]] bool RecallKept(kw_plugin* log_plugin, const kw_log_store* log, std::string* kept,
                              std::string* error);

class KeptMeta {
 public:
  // Both outlive this.
  KeptMeta(kw_plugin* log_plugin, const kw_log_store* log) : log_plugin_(log_plugin), log_(log) {}

  // [control] What was kept, as operations for an engine that is emptied by them; `write` makes them. False with a
  // reason.
  [[nodiscard]] bool Restore(const std::function<bool(const kw_kv_op* ops, size_t count)>& write,
                             std::string* error);
  // [store] The engine has this, durably as far as it can. Then the log has what matters of it.
  [[nodiscard]] bool OnWritten(const kw_kv_op* ops, size_t count, std::string* error);
  FailureReason failure_reason() const { return failure_reason_; }

 private:
  void Apply(const kw_kv_op& op);
  std::string Encode() const;

  kw_plugin* const log_plugin_;
  const kw_log_store* const log_;
  std::map<std::string, std::string, std::less<>> items_;
  std::string kept_;
  FailureReason failure_reason_ = FailureReason::kOther;
};

}  // namespace keyway::core
