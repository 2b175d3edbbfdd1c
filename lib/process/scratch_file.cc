// SPDX-License-Identifier: Apache-2.0
#include "process/scratch_file.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <charconv>
#include <cstdlib>
#include <string_view>

namespace keyway::process {
namespace {

constexpr std::string_view kDescriptorDirectory = "/proc/self/fd/";

}  // namespace

int CreateScratchFile(const char* name) {
  if (const int file = ::memfd_create(name, MFD_CLOEXEC); file >= 0) return file;
  for (const char* const directory :
       std::array<const char*, 4>{"/dev/shm", std::getenv("TMPDIR"), "/tmp", "."}) {
    if (directory == nullptr) continue;
    std::string path = std::string(directory) + "/.keyway-XXXXXX";
    const int file = ::mkostemp(path.data(), O_CLOEXEC);
    if (file < 0) continue;
    ::unlink(path.c_str());
    return file;
  }
  return -1;
}

std::string FormatDescriptorPath(int descriptor) {
  return std::string(kDescriptorDirectory) + std::to_string(descriptor);
}

std::optional<std::string> ReadDescriptorPath(const std::string& path) {
  if (!path.starts_with(kDescriptorDirectory)) return std::nullopt;
  int descriptor = -1;
  const char* const end = path.data() + path.size();
  struct stat status = {};
  if (std::from_chars(path.data() + kDescriptorDirectory.size(), end, descriptor).ptr != end ||
      ::fstat(descriptor, &status) != 0 || !S_ISREG(status.st_mode)) {
    return std::nullopt;
  }
  std::string content(static_cast<size_t>(status.st_size), '\0');
  if (::pread(descriptor, content.data(), content.size(), 0) != status.st_size) return std::nullopt;
  return content;
}

}  // namespace keyway::process
