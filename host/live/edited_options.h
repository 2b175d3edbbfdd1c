// SPDX-License-Identifier: Apache-2.0
//
// Compares a running member's options with those that its next start would have. A restart check
// (host/restart/restart_probe.h) prints the latter in this form, as quoted words:
//
//   "options-1"  { SECTION  KEY  "set" | "default"  VALUE_COUNT  VALUE... }
//
// The text contains secrets, and passes only between the member's own processes.
#pragma once

#include <string>
#include <vector>

#include "host/live/option_table.h"

namespace keyway {

std::string EncodeOptions(const OptionTable& table);

// Returns the names of the options that differ between `running` and the result of EncodeOptions(). It leaves out the options
// that only a node without data reads. A text in another form, as from another release, gives no names.
std::vector<std::string> ListEditedOptions(const OptionTable& running, const std::string& encoded);

}  // namespace keyway
