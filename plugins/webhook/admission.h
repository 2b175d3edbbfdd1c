// SPDX-License-Identifier: Apache-2.0
//
// The admission half of webhook.
#pragma once

#include <cstdint>

#include "decider.h"
#include "keyway/admission.h"

namespace keyway::webhook {

// Any thread may call it.
class Admission {
 public:
  Admission(const kw_host* host, const DecisionOptions& options, Decider::Submit submit);

  // These have the contracts of kw_admission's functions.
  int32_t Authorize(const kw_policy_query& query, kw_policy_decision* decision, kw_completion* completion,
                    kw_error* error);
  uint64_t GetPolicyVersion() { return decider_.GetPolicyVersion(); }

 private:
  const Logger logger_;
  Decider decider_;
};

}  // namespace keyway::webhook
