// SPDX-License-Identifier: Apache-2.0
//
// The cluster's side of `keywayctl console`. It translates the pages' JSON calls into gRPC, because only gRPC identifies
// a caller by its certificate on every cluster. The cluster needs neither the console plugin nor the JSON gateway.
#pragma once

#include <chrono>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "client.h"
#include "console_http.h"

namespace keyway::ctl {

// Any thread may use it. `mutex_` guards the idle clients.
class ConsoleCalls {
 public:
  // `context` must outlive this object.
  explicit ConsoleCalls(const Context* context) : context_(*context) {}

  // Runs the gRPC method `rpc` with the JSON `body`, and sends the response to the browser.
  void Forward(const char* rpc, const std::string& body, BrowserConnection* browser);

 private:
  struct IdleClient {
    std::unique_ptr<Client> client;
    std::chrono::steady_clock::time_point since;
  };
  std::unique_ptr<Client> TakeClient();
  void ReturnClient(std::unique_ptr<Client> client);

  const Context& context_;
  std::mutex mutex_;
  std::vector<IdleClient> idle_;
};

}  // namespace keyway::ctl
