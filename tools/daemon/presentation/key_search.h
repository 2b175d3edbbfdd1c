// SPDX-License-Identifier: Apache-2.0
//
// Text search: decides which keys KW_REQ_FIND_KEYS returns. The kernel supplies only keys that the caller may read.
#pragma once

#include <string>

#include "kernel/base/presenter.h"

namespace keyway {

// Returns an empty function and fills `error` if the search is invalid. `request` must outlive the matcher's calls.
core::KeyMatcher MakeTextMatcher(const kw_browse_request& request, std::string* error);

}  // namespace keyway
