// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdlib>
#include <string>

namespace keyway::validator {

// Returns a template for mkdtemp() in TMPDIR or /tmp. Unlike std::filesystem::temp_directory_path(), it does not throw
// if that directory is missing.
inline std::string ScratchTemplate(const std::string& prefix) {
  const char* const directory = std::getenv("TMPDIR");
  return std::string(directory == nullptr || *directory == '\0' ? "/tmp" : directory) + "/" + prefix +
         "XXXXXX";
}

}  // namespace keyway::validator
