// SPDX-License-Identifier: Apache-2.0
#pragma once

#include "client/client.h"
#include "etcd/limits.pb.h"

namespace keyway::ctl {

// Prints the users and addresses of the current ranking that `selector` selects to standard error, before a
// command stops them. An empty selector selects all clients. A failure is only mentioned, because the command
// must also work in an outage.
void ShowAffectedClients(const Context& context, const keywaypb::LimitSelector& selector);

}  // namespace keyway::ctl
