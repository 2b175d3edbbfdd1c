// SPDX-License-Identifier: Apache-2.0
//
// The requests that browse keys: KW_REQ_LIST_KEYS and KW_REQ_FIND_KEYS.
//
// Each is a series of ordinary ranges at one revision. Every range is first cut to the keys that the caller may read,
// so no other key can influence an entry, a count, a budget or a continuation token. They run on the core thread.
#pragma once

#include <memory>
#include <vector>

#include "kernel/base/presenter.h"
#include "kernel/service/answer.h"
#include "kernel/service/read/read_task.h"
#include "kernel/state/state.h"
#include "keyway/observer.h"

namespace keyway::core {

// Both return null if the request is invalid or the caller may read nothing under its prefix. It has failed then.
// BeginBrowse has no matcher, so it refuses KW_REQ_FIND_KEYS.
std::shared_ptr<ReadTask> BeginBrowse(Answer answer, const State& state);
std::shared_ptr<ReadTask> BeginSearch(Answer answer, const State& state, const Presenter& presenter);

// Describes the request's prefix for observers. The touch is valid until the next call on this thread.
void DescribeBrowse(const kw_request& request, const kw_reply* maybe_reply, kw_observed* out,
                    std::vector<kw_touch>* touches);

}  // namespace keyway::core
