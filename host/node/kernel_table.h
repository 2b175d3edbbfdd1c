// SPDX-License-Identifier: Apache-2.0
//
// The table keyway.kernel/1 in front of the admission gate and its member: what API plugins get from their host.
#pragma once

#include "keyway/kernel.h"

namespace keyway {

// Its functions find the admission::Gate with KernelSelf(): set NodeServices::kernel_self before.
const kw_kernel* KernelTable();

}  // namespace keyway
