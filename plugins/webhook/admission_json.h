// SPDX-License-Identifier: Apache-2.0
//
// Version 1 of the JSON of an admission decision. docs/extend/webhook.md describes the fields.
#pragma once

#include <cstdint>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "decision_cache.h"
#include "keyway/admission.h"

namespace keyway::webhook {

nlohmann::json FormatAdmissionInput(const kw_policy_query& query);

struct AdmissionResult {
  std::string error;  // If it is not empty, the result is invalid, and the other fields mean nothing.
  bool is_allowed = false;
  std::string reason, policy_version;
  uint64_t cache_ns_max = UINT64_MAX;
  std::vector<Grant> grants;
  std::shared_ptr<const TokenOwner> maybe_owner;  // The result of a token has the same fields, and this one.
};
AdmissionResult ParseAdmissionResult(const nlohmann::json& result);

}  // namespace keyway::webhook
