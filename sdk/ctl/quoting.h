// SPDX-License-Identifier: Apache-2.0
//
// Quoting for text that keywayctl writes into shell scripts and configuration files.
#pragma once

#include <string>
#include <string_view>

namespace keyway::ctl {

// Returns `text` as one double-quoted shell word on one line. The shell expands nothing in it.
std::string QuoteForShell(std::string_view text);

// Returns `text` as a TOML 1.0 basic string. TOML cannot hold invalid UTF-8, so such bytes become U+FFFD.
std::string QuoteForToml(const std::string& text);

}  // namespace keyway::ctl
