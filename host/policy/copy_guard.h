// SPDX-License-Identifier: Apache-2.0
//
// Keeps clients from writing to a cluster that `keywayctl migrate` maintains as a copy of another cluster.
#pragma once

#include "kernel/api/kernel.h"

namespace keyway::core {

// Refuses a change of keys, leases or history that does not come from the migration. This prevents accidents. It is
// no access control, because any client can send the migration's header.
void GuardMigrationCopy(const KernelView& kernel, Answer* answer);

}  // namespace keyway::core
