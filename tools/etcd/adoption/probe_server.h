// SPDX-License-Identifier: Apache-2.0
//
// Answers health probes on the client and metrics URLs while a member waits or imports. Liveness probes pass, and readiness
// probes fail. /keyway/adoption says what the member is doing. Any other connection is closed without a response, so that
// clients move to another member as they do during a restart.
#pragma once

#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "http_server/http_server.h"
#include "keyway/authenticator.h"

namespace keyway::etcd_flags {

// Returns the whole response, or an empty text if the request gets none.
std::string AnswerProbe(const http_server::Request& request, const std::string& activity);

// It has one thread of its own, which ends with it.
class ProbeServer {
 public:
  // Call it once. It fails if the node could not listen either. Without `maybe_tls`, TLS connections are closed.
  absl::Status Start(const std::vector<std::string>& urls, const kw_tls* maybe_tls);
  // Any thread may call it.
  void SetActivity(std::string text);

 private:
  std::mutex mutex_;
  std::string activity_ = "reading etcd's files";  // Guarded by `mutex_`.
  std::optional<http_server::Server> server_;
};

}  // namespace keyway::etcd_flags
