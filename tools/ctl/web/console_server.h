// SPDX-License-Identifier: Apache-2.0
//
// The browser's side of `keywayctl console`: an HTTP server that admits only loopback pages with the secret.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "cli/context.h"
#include "console/site.h"

namespace keyway::ctl {

class ConsoleServer {
 public:
  // `context` must outlive this object.
  ConsoleServer(const Context* context, const console::SiteOptions& options, std::string secret);
  ~ConsoleServer();

  // Returns the port, or -1 with errno set. Port 0 picks a free one.
  int Bind(const std::string& address, uint16_t port);
  // Returns only if the listening socket fails.
  void Serve();

 private:
  class Impl;
  const std::unique_ptr<Impl> impl_;
};

}  // namespace keyway::ctl
