// SPDX-License-Identifier: Apache-2.0
#pragma once

#include "model.h"

namespace keyway::kubeload {

// Writes the initial nodes, node leases, pods and events in large transactions. Returns false if the run has failed.
bool FillStore(Model* model, Connection* connection);

}  // namespace keyway::kubeload
