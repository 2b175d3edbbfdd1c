// SPDX-License-Identifier: Apache-2.0
#pragma once

#include "model.h"

namespace keyway::kubeload {

// Writes the initial pods with their history, nodes, node leases and events in large transactions, to the first endpoint.
// Returns false if the run has failed.
bool FillStore(Model* model);

}  // namespace keyway::kubeload
