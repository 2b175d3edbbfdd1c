// SPDX-License-Identifier: Apache-2.0
//
// Member URLs, as gRPC names them: http://host:port (tcp:// is the same), https://host:port with TLS,
// unix://path, and unixs://path with TLS.
#pragma once

#include <string>
#include <string_view>

#include "keyway/url.hpp"

namespace keyway::transport_grpc {

struct Url : keyway::Url {
  // Returns HOST:PORT, or unix:PATH.
  std::string ListenAddress() const;
};

// Returns the target of a channel to `address`. gRPC gets no names, so it uses no resolver of its own.
std::string FormatTarget(const Address& address);

// "ipv4:127.0.0.1:40312" (of gRPC, percent-encoded) as "127.0.0.1:40312".
std::string PlainAddress(std::string_view grpc_address);

}  // namespace keyway::transport_grpc
