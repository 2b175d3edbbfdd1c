// SPDX-License-Identifier: Apache-2.0
//
// Closure says whether the whole cluster refuses requests for data: during a restore, or while a new cluster waits for its
// witnesses. It is derived from the rules of keyway/restore.h.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "kernel/state/rules.h"
#include "keyway/kernel.h"
#include "keyway/restore.h"

namespace keyway::core {

kw_rule MakeRestoreRule(std::string_view name, std::string_view value = {});
// The rule outlasts the replacement of a member, whose backups may have survived on another disk.
std::string NameWaitingRule(std::string_view member_name);

class Closure {
 public:
  // Call it after each change of a rule of the kind KW_RULE_RESTORE.
  void Update(const Rules& rules);

  // Returns the KW_CLOSED_ constant.
  [[nodiscard]] uint32_t reason() const { return reason_; }
  [[nodiscard]] bool is_closed() const { return reason_ != KW_CLOSED_NONE; }
  // Returns whether reads are refused as well as writes.
  [[nodiscard]] bool hides_keys() const { return is_closed() && reason_ != KW_CLOSED_FROZEN; }
  [[nodiscard]] bool is_waiting() const { return is_waiting_; }
  // It is set while a restore is unfinished.
  [[nodiscard]] const std::optional<restore::Progress>& progress() const { return progress_; }
  // Counts how often this process has seen a restore start. A view of the store that was opened at an earlier count may show
  // a part of one.
  [[nodiscard]] uint64_t start_count() const { return start_count_; }
  // Returns the text for a refused client, or an empty one if the cluster is open.
  [[nodiscard]] std::string Explain() const;

 private:
  uint32_t reason_ = KW_CLOSED_NONE;
  bool is_waiting_ = false;
  std::optional<restore::Progress> progress_;
  uint64_t start_count_ = 0;
};

}  // namespace keyway::core
