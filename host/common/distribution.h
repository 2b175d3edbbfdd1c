// SPDX-License-Identifier: Apache-2.0
//
// The name and the plugins of the distribution that this program belongs to, for the start log and for --version.
#pragma once

#include <map>
#include <string>

namespace keyway {

struct Distribution {
  std::string name;  // With its version. It is empty for a build without a lock file.
  std::map<std::string, std::string> plugins;  // The version of each ID.
};

// Reads the lock files below `root`, and the manifests in its plugin directory. It verifies nothing, and runs no plugin.
Distribution ReadDistribution(const std::string& root);

// Returns a text such as "api-etcd 0.7.0, my-store 1.2.0".
std::string FormatPluginVersions(const std::map<std::string, std::string>& plugins);

}  // namespace keyway
