// SPDX-License-Identifier: Apache-2.0
//
// The master keys of this run of keywayctl, for encrypted backups and data directories. They come from
// --encryption-key-file, or from the section [encryption] of a member's configuration. Use them on the main thread.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "backup/read/process_keys.h"
#include "cli/command.h"
#include "host/common/base_config.h"

namespace keyway::ctl {

// Adds --encryption-key-file. `purpose` is the first sentence of its help.
void AddKeyFileFlag(Command* command, const std::string& purpose);
// Makes the keys of a configuration file the fallback if the flag is not given.
void UseKeysOfConfig(const std::string& config_file);
// Does the same for the section [encryption] of a base configuration.
void UseKeysOfSection(const base_config::Section& encryption);

// Returns a path at which keywayd finds the keys of --encryption-key-file or of a base section, or nothing without those. The
// keys stay in memory, so keywayd can read them as another user, and the flag may name a pipe.
absl::StatusOr<std::string> ShareMasterKeys();
// Returns the section [encryption] with that path, or nothing.
absl::StatusOr<std::string> FormatEncryptionSection();

}  // namespace keyway::ctl
