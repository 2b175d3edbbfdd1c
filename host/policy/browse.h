// SPDX-License-Identifier: Apache-2.0
//
// The requests that browse keys: KW_REQ_LIST_KEYS and KW_REQ_FIND_KEYS.
//
// Each is a series of ordinary ranges at one revision. Every range is first cut to the keys that the caller may read,
// so no other key can influence an entry, a count, a budget or a continuation token. They run on the core thread.
#pragma once

#include <memory>

#include "kernel/api/kernel.h"

namespace keyway::core {

// Returns null if the request is invalid or the caller may read nothing under its prefix. The request has failed then.
std::shared_ptr<ReadTask> BeginBrowse(Answer answer, const Kernel& kernel);

}  // namespace keyway::core
