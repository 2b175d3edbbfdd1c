// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>

#include "model.h"

namespace keyway::kubeload {

// Lists all objects of a kind with their values, in RangeStream pages of 10,000 at one revision. It checks the order, the
// values and each page's count. If a compaction overtakes the list, it starts again, and its time keeps running.
void StartList(Model* model, Connection* connection, Kind kind, uint64_t planned_ns);

}  // namespace keyway::kubeload
