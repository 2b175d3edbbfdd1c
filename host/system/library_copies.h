// SPDX-License-Identifier: Apache-2.0
//
// Loads a library from a copy in memory, so that overwriting its file cannot harm the process. The libraries that it links
// through $ORIGIN are copied too.
//
// The dynamic linker finds the copies in a mirror: a temporary tree of symbolic links that has the layout of the real file
// system. A link leads to a copy if there is one, and otherwise to the real file. The library is loaded as
// /proc/PID/fd/N/ITS/OWN/PATH, where N is the mirror's root. Afterwards N is reopened as the real root, and the mirror is
// removed. So $ORIGIN, dladdr() and debuggers reach the real files for the rest of the process.
//
// An absolute run path and LD_LIBRARY_PATH lead past the mirror. The copies of the libraries that they find beside the plugin
// are loaded first, so that the dynamic linker knows them by their sonames.
#pragma once

#include <filesystem>
#include <set>
#include <string_view>

#include "absl/status/statusor.h"

namespace keyway {

struct CopiedLibrary {
  void* handle = nullptr;                 // The result of dlopen().
  std::set<std::filesystem::path> files;  // The canonical paths of all files that were copied.
};

// `file` is an absolute path without links. After an error, none of its code has run.
absl::StatusOr<CopiedLibrary> OpenLibraryCopy(const std::filesystem::path& file, int flags);

// Returns whether `library` is in or below the plugin's directory or its ../lib. Neither path has a link to a directory.
bool IsBesidePlugin(const std::filesystem::path& library, const std::filesystem::path& plugin);

// Returns the real path for the dynamic linker's name of a library. It is signal-safe.
std::string_view RemoveMirrorPrefix(std::string_view name);

}  // namespace keyway
