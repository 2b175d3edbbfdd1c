// SPDX-License-Identifier: Apache-2.0
//
// The handlers of keywaypb.Session. docs/adr/0050-a-logout-is-a-replicated-rule.md explains the logout.
#pragma once

#include <memory>

#include "http2/stream.h"

namespace keyway::api_etcd {

std::unique_ptr<StreamHandler> MakeLogoutHandler(Stream* stream);
std::unique_ptr<StreamHandler> MakeOwnClosedPrefixesHandler(Stream* stream);

}  // namespace keyway::api_etcd
