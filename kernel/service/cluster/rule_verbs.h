// SPDX-License-Identifier: Apache-2.0
//
// The functions that the table in verbs.cc uses for the requests of rule_changes.h. [core]
#pragma once

#include <string>
#include <vector>

#include "kernel/service/verbs.h"

namespace keyway::core {

// `chosen.change`, unless it is empty, replaces the requested value.
void EncodeRuleChange(const ProposalSource& source, const kw_request& request, const Chosen& chosen,
                      std::string* out);
void DescribeRuleChange(const kw_request& request, const kw_reply* maybe_reply, kw_observed* out,
                        std::vector<kw_touch>* touches);

}  // namespace keyway::core
