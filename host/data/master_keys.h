// SPDX-License-Identifier: Apache-2.0
//
// The daemon's part of [encryption]: loading the master keys, and finding clear text that a start would leave behind.
#pragma once

#include <string>
#include <vector>

#include "host/config/config.h"
#include "keyway/key_source.hpp"

namespace keyway {

// Reads the key file or runs the key command, if the configuration has [encryption]. `keeps_form` is for commands that must
// not convert existing data. Returns an error text.
std::string LoadMasterKeys(const Config& config, bool keeps_form, KeySource* keys);

// Validates the key file for --check-config. The key command is not run, because it may have side effects.
void CheckMasterKeyFile(const Config& config, std::vector<ConfigError>* errors);

// Returns an error text if every user of the machine can read or change the key file, or if encryption is on and data in
// clear text lies outside the store and the log that get converted.
std::string FindEncryptionLeak(const Config& config);

}  // namespace keyway
