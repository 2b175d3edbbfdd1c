// SPDX-License-Identifier: Apache-2.0
//
// Nodes on this machine that live no longer than the command that starts them.
#pragma once

#include <sys/types.h>

#include <filesystem>
#include <string>
#include <vector>

namespace keyway::ctl {

struct LocalNode {
  LocalNode(std::string its_name, int client_port, int peer_port);

  // Starts the server beside this tool, as one of `members`. `sections`: the configuration besides the node, the
  // cluster and api-etcd. The folder gets NAME.toml and the data, `out` the log. Returns an error text.
  std::string Start(const std::filesystem::path& folder, const std::vector<LocalNode>& members,
                    const std::string& sections, int out);
  void Kill();

  std::string name, client_address, peer_url;
  pid_t process = 0;  // 0: it does not run.
};

// Creates a new directory whose name starts with `prefix`, in $TMPDIR or else in the first of /tmp, /var/tmp and the
// working directory that allows it. Returns an error text.
std::string MakeScratchDirectory(const std::string& prefix, std::filesystem::path* out);

// A port that is free now: `wanted`, or 0 if that is taken; any if none is wanted.
int FreePort(int wanted = 0);

// The running one that says that it leads; null: none yet.
LocalNode* LeaderOf(std::vector<LocalNode>* nodes);

}  // namespace keyway::ctl
