// SPDX-License-Identifier: Apache-2.0
//
// How keywayd, keywayctl and keyway-etcd find each other, and where a user gets a part that is missing.
#pragma once

#include <filesystem>
#include <string>
#include <string_view>
#include <system_error>

// Only the portable executables define these symbols. See packaging/portable/main.c.
extern "C" [[gnu::weak]] const int kw_portable_executable;
extern "C" [[gnu::weak]] const int kw_standalone_executable;

namespace keyway::layout {

// Returns whether the running file contains all three programs and their plugins.
inline bool IsPortableExecutable() { return &kw_portable_executable != nullptr; }

// Returns whether the running file is that of the small archive, which belongs to no directory tree.
inline bool IsStandaloneExecutable() { return &kw_standalone_executable != nullptr; }

// Returns the advice for a missing part, which the Debian package `package` contains.
inline std::string AdviseInstalling(std::string_view package) {
  if (IsPortableExecutable()) return "use the complete archive, keyway-VERSION-linux-amd64-complete.tar.gz";
  return "install the package " + std::string(package);
}

// Returns the text to append to the error of a plugin that did not load, or "".
inline std::string AdviseOnMissingPlugin(std::string_view id) {
  if (!IsStandaloneExecutable() || (id != "storage-rocksdb" && id != "transport-grpc")) return "";
  return ". For " + std::string(id) + ", " + AdviseInstalling("keyway-" + std::string(id));
}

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
