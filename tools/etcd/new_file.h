// SPDX-License-Identifier: Apache-2.0
//
// Files in the data directory, where others may have put a link or a file of their own: what has the name is removed,
// never written to.
#pragma once

#include <unistd.h>

#include <cstdio>
#include <string>

namespace keyway::etcd_flags {

// For writing; the caller closes it. Null: errno says why.
inline std::FILE* OpenNewFile(const std::string& path) {
  ::unlink(path.c_str());
  return std::fopen(path.c_str(), "wxe");
}

}  // namespace keyway::etcd_flags
