// SPDX-License-Identifier: Apache-2.0
//
// How keywayd, keywayctl and keyway-etcd find each other, and where a user gets a part that is missing.
#pragma once

#include <sys/auxv.h>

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

// Returns the absolute path of this process's executable, without links.
inline std::filesystem::path FindRunningFile() {
  std::error_code code;
  std::filesystem::path self = std::filesystem::read_symlink("/proc/self/exe", code);
  if (!code) return self;
  // Without /proc, as in a chroot, the path that was passed to exec() remains.
  const auto* const started =
      reinterpret_cast<const char*>(::getauxval(AT_EXECFN));  // NOLINT(performance-no-int-to-ptr)
  return started == nullptr ? self : std::filesystem::canonical(started, code);
}

// Returns the file that contains the program `name`. Run it with `name` as argv[0], which selects the program in the portable
// executable.
inline std::string FindProgram(std::string_view name) {
  constexpr char kRunningFile[] = "/proc/self/exe";
  std::error_code ignored;
  const std::filesystem::path self = FindRunningFile();
  if (!IsPortableExecutable()) return self.parent_path() / name;
  return std::filesystem::exists(self, ignored) ? self
                                                : kRunningFile;  // An upgrade may have replaced the file.
}

}  // namespace keyway::layout
