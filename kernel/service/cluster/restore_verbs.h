// SPDX-License-Identifier: Apache-2.0
//
// The functions of KW_REQ_RESTORE in the table of verbs.cc, and what a closed cluster refuses (kernel/state/closure.h).
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "kernel/service/verbs.h"

namespace keyway::core {

// Returns whether the host serves the request, which then needs no log entry.
bool IsRestoreQuery(const kw_request& request);
Outcome CheckRestore(const Admission& admission, const kw_request& request);
Outcome ChooseRestore(const Chooser& chooser, const kw_request& request, Chosen* chosen);
void EncodeRestore(const ProposalSource& source, const kw_request& request, const Chosen& chosen,
                   std::string* out);
std::string_view NameRestoreAction(uint64_t action);
void DescribeRestore(const kw_request& request, const kw_reply* maybe_reply, kw_observed* out,
                     std::vector<kw_touch>* touches);

// Returns whether a cluster that is closed for this KW_CLOSED_ reason refuses the request.
bool IsRefusedWhile(uint32_t reason, const kw_request& request);
inline bool IsRefusedByClosure(const State& state, const kw_request& request) {
  return state.closure.is_closed() && IsRefusedWhile(state.closure.reason(), request);
}
inline constexpr Outcome kClusterClosed = {KW_UNAVAILABLE, KW_DETAIL_NONE};

}  // namespace keyway::core
