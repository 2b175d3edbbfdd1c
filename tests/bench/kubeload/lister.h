// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>

#include "model.h"

namespace keyway::kubeload {

// Lists all objects of a kind with their values, in pages of 10,000 at one revision. It checks the order, the values and
// each page's count. If a compaction overtakes the list, the remaining pages are read at a newer revision.
void StartList(Model* model, Connection* connection, Kind kind, uint64_t planned_ns);

}  // namespace keyway::kubeload
