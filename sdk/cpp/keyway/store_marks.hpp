// SPDX-License-Identifier: Apache-2.0
//
// Recognizes the directory of a third-party engine, whose other files are unknown.
#pragma once

#include <array>
#include <filesystem>
#include <fstream>
#include <string_view>
#include <system_error>

#include "keyway/entry_names.hpp"

namespace keyway {

// Returns whether the directory has a lock file, or the journal of an SDK that did not create one yet. A node with
// [encryption] finds the stores that were left in clear text this way.
inline bool HasStoreMark(const std::filesystem::path& directory) {
  std::error_code code;
  if (std::filesystem::exists(directory / entry_names::kLock, code)) return true;
  if (!std::filesystem::is_regular_file(directory / "journal", code)) return false;
  std::array<char, 16> head = {};  // keyway/journal.h has the layout.
  std::ifstream(directory / "journal", std::ios::binary).read(head.data(), head.size());
  return std::string_view(head.data(), head.size()).ends_with("KWJ1");
}

}  // namespace keyway
