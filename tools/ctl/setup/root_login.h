// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <string>
#include <vector>

#include "cli/context.h"
#include "setup/cluster_state.h"

namespace keyway::ctl {

// Lets a `cluster` command call the members of its directory as root, whatever the flags and the environment name. The
// certificate and its key exist only in memory.
class RootLogin {
 public:
  // `issuer` signs root's certificate, and the servers must have certificates of `server_cas`.
  RootLogin(Context context, const KeyPair& issuer, const std::string& server_cas);
  ~RootLogin();
  RootLogin(const RootLogin&) = delete;
  RootLogin& operator=(const RootLogin&) = delete;

  [[nodiscard]] const Context& context() const { return context_; }

 private:
  std::string MakeFile(const std::string& contents);

  Context context_;
  std::vector<int> descriptors_;
};

// Returns the client CAs of this cluster alone, which have issued its servers' certificates.
std::string ListOwnServerCas(const ClusterState& state);

}  // namespace keyway::ctl
