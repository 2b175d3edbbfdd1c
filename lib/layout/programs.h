// SPDX-License-Identifier: Apache-2.0
//
// How keywayd, keywayctl and keyway-etcd find each other.
#pragma once

#include <filesystem>
#include <string>
#include <string_view>
#include <system_error>

// Only the portable executable defines this symbol. See packaging/portable/main.c.
extern "C" [[gnu::weak]] const int kw_portable_executable;

namespace keyway::layout {

// Returns whether the running file contains all three programs and their plugins.
inline bool IsPortableExecutable() { return &kw_portable_executable != nullptr; }

// Returns the file that contains the program `name`. Run it with `name` as argv[0], which selects the program in the portable
// executable.
inline std::string FindProgram(std::string_view name) {
  constexpr char kRunningFile[] = "/proc/self/exe";
  std::error_code ignored;
  const std::filesystem::path self = std::filesystem::read_symlink(kRunningFile, ignored);
  if (!IsPortableExecutable()) return self.parent_path() / name;
  return std::filesystem::exists(self, ignored) ? self
                                                : kRunningFile;  // An upgrade may have replaced the file.
}

}  // namespace keyway::layout
