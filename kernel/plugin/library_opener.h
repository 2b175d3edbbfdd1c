// SPDX-License-Identifier: Apache-2.0
//
// The step of PluginLoader that maps a library and runs its constructors.
#pragma once

#include <string>
#include <vector>

#include "kernel/plugin/manifest.h"

namespace keyway {

// It returns the result of dlopen(path, flags), and leaves dlerror() as it is after a failure.
using LibraryOpener = void* (*)(const std::string& path, int flags, const std::vector<Manifest>& manifests);

// Replaces the plain dlopen() for all loaders of the process. It must not run concurrently with loading.
void SetLibraryOpener(LibraryOpener opener);

}  // namespace keyway
