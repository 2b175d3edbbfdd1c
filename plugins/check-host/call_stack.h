// SPDX-License-Identifier: Apache-2.0
//
// check-host records its calls on the stacks of lib/supervision.
#pragma once

#include "supervision/call_stack.h"

namespace keyway::check {

class Subject;
using supervision::CallScope;
using supervision::Function;

}  // namespace keyway::check
