// SPDX-License-Identifier: Apache-2.0
//
// Serves the actions of KW_REQ_RESTORE that need no log entry of their own.
#pragma once

#include "host/policy/witnesses.h"
#include "kernel/api/kernel.h"

namespace keyway::core {

void AnswerRestoreQuery(Answer answer, const KernelView& kernel, Witnesses* witnesses);

}  // namespace keyway::core
