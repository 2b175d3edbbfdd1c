// SPDX-License-Identifier: Apache-2.0
//
// Decides whether another user of this machine could change the code that a plugin's path leads to.
//
// Owners and permissions do not count on a read-only volume, such as a ConfigMap, a Secret or an image in a pod. Each
// directory and link of the path is judged by its own mount, so the directories above a volume and the targets of links
// that leave it must still be trusted.
#pragma once

#include <string>
#include <string_view>

#include "absl/status/status.h"

namespace keyway {

// Fails with PERMISSION_DENIED, and names the file, link or directory that another user controls.
absl::Status CheckLibraryTrust(const std::string& path);

// Returns whether `path` is on a read-only volume, according to the text of /proc/self/mountinfo. The directories of
// `path` must not be links.
//
// A sandbox such as systemd's ProtectSystem gives one process a read-only view of directories that other users can still
// write to. So unless the file system itself is read-only, two kinds of mount are not volumes: those of /, /usr and /etc,
// and those that follow the mounts of another namespace ("master:N" in mount_namespaces(7)).
bool IsOnReadOnlyVolume(std::string_view path, std::string_view mountinfo);

}  // namespace keyway
