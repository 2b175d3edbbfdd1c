// SPDX-License-Identifier: Apache-2.0
//
// The requests that list, store and remove rules (kw_rule_request). The functions are columns of verbs.cc. [core]
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "kernel/service/verbs.h"

namespace keyway::core {

std::shared_ptr<ReadTask> BeginRuleList(Answer answer, const State& state);

// Validates a KW_REQ_RULE_SET or KW_REQ_RULE_REMOVE, and proposes it.
void ChangeRule(Service* service, Answer answer);
void EncodeRuleChange(const ProposalSource& source, const kw_request& request, const Chosen& chosen,
                      std::string* out);
void DescribeRuleChange(const kw_request& request, const kw_reply* maybe_reply, kw_observed* out,
                        std::vector<kw_touch>* touches);

}  // namespace keyway::core
