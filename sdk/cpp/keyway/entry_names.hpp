// SPDX-License-Identifier: Apache-2.0
//
// The entries of a plugin's directory that mean the same for every plugin.
#pragma once

#include <string_view>

namespace keyway {
namespace entry_names {

inline constexpr char kLock[] = "LOCK";  // A process that uses the directory holds a lock on this file.
// A file that the plugin can rebuild, and that a copy of its data may therefore lack.
inline constexpr char kCache[] = "CHECKPOINT";
inline constexpr std::string_view kSetAsidePrefix = "removed-";
// The subdirectories of an unfinished conversion to or from encrypted data. keyway/keys.h has the final names.
inline constexpr char kEncrypting[] = "encrypting", kDecrypting[] = "decrypting", kDecrypted[] = "decrypted";

}  // namespace entry_names

// Returns whether a regular file called `name` is a cache or a temporary file. A conversion deletes it without a copy.
inline bool IsDisposableName(std::string_view name) {
  constexpr std::string_view kTemporary = ".tmp", kDraft = ".new";
  if (name.size() > kTemporary.size() && name.ends_with(kTemporary)) return true;
  if (name.ends_with(kDraft)) name.remove_suffix(kDraft.size());
  return name == entry_names::kCache;
}

// Returns whether `name` is a subdirectory into which the host has moved the data of a removed member. Plugins ignore it.
inline bool IsSetAsideName(std::string_view name) {
  constexpr std::string_view kPrefix = entry_names::kSetAsidePrefix;
  return name.starts_with(kPrefix) && name.size() > kPrefix.size() &&
         name.find_first_not_of("0123456789", kPrefix.size()) == std::string_view::npos;
}

// Returns whether `name` is an entry that file systems and provisioning tools leave in a volume that has no data.
inline bool IsVolumeEntry(std::string_view name) {
  return name == "lost+found" || name == ".snapshot" || name == ".zfs" || name == ".keep" ||
         name == ".gitkeep" || name == ".DS_Store" || name.starts_with(".nfs");
}

}  // namespace keyway
