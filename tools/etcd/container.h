// SPDX-License-Identifier: Apache-2.0
//
// The behavior that lets one container image serve the users of both etcd's image and Keyway's. etcd's image has no
// entry point, so its users name a program or set ETCD_* variables. Users of Keyway's image pass keywayd's flags.
// packaging/dist/image.py creates the paths that this code relies on.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace keyway::etcd_flags {

// keyway-etcd acts as the image's entry point when it is started under this name.
inline constexpr std::string_view kEntryPointName = "keyway-entrypoint";

// Replaces this process by the program that `arguments` and the environment select. Returns an exit status only if the
// program cannot be started.
int RunEntryPoint(std::vector<std::string> arguments);

// etcd's default data directory is relative, and etcd's image works in /var/lib/etcd. If a volume is mounted there and
// the image's own working directory is unused, this function changes to the volume. It does nothing outside the image.
void EnterEtcdVolume();

}  // namespace keyway::etcd_flags
