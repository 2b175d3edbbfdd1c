// SPDX-License-Identifier: Apache-2.0
//
// Compares the users, roles and rules of a backup with those of the state. The preview of a restore and its commit use the
// same result.
//
// A restore never locks the operator out and never opens anything: while authentication is enabled, it stays so, and the
// user root keeps its password. Closed prefixes stay closed. The state of a migration and the kernel's own rules stay too.
#pragma once

#include <expected>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "kernel/state/state.h"
#include "keyway/restore.h"

namespace keyway::core {

// Each map has the entries that differ. An entry without a value is deleted.
struct TargetChanges {
  std::map<std::string, std::optional<auth::User>> users;
  std::map<std::string, std::optional<auth::Role>> roles;
  std::map<std::pair<uint32_t, std::string>, std::optional<std::string>> rules;  // By kind and name.
  bool enables_auth = false;
};

// Returns an error text if the target is invalid or exceeds a limit.
std::expected<TargetChanges, std::string> CompareTarget(const State& state, const restore::Target& target);

// `changes` must be the result of CompareTarget() for this very state.
void ApplyTargetChanges(const TargetChanges& changes, State* state);

}  // namespace keyway::core
