// SPDX-License-Identifier: Apache-2.0
#include "host/system/plugin_libraries.h"

#include <dlfcn.h>
#include <link.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <cstring>
#include <fstream>
#include <sstream>
#include <string>
#include <utility>
#include <vector>

#include "host/plugins/traced_plugin.h"
#include "kernel/plugin/library_opener.h"

namespace keyway {
namespace libraries {
namespace {

struct Library {
  std::string path;
  uintptr_t begin = UINTPTR_MAX, end = 0;
};

struct Mapping {
  char* begin = nullptr;
  size_t bytes = 0;
  int protection = 0;
};

// After a crash the linker and the heap may be damaged, so the addresses are kept in advance.
struct PluginRange {
  uintptr_t begin = 0, end = 0;
  const supervision::PluginLabel* label = nullptr;
};
std::array<PluginRange, 128> plugin_ranges;
std::atomic<size_t> plugin_range_count{0};

struct Load {
  const std::string& path;
  const std::vector<Manifest>& manifests;
  std::vector<Library> earlier_libraries;
};
constinit thread_local const Load* maybe_load = nullptr;
Logger* library_logger = nullptr;

std::vector<Library> ListLibraries() {
  std::vector<Library> all;
  const auto add = [](dl_phdr_info* info, size_t /*size*/, void* out) {
    Library& library = static_cast<std::vector<Library>*>(out)->emplace_back();
    library.path = info->dlpi_name;
    for (const auto& segment : std::span(info->dlpi_phdr, info->dlpi_phnum)) {
      if (segment.p_type != PT_LOAD) continue;
      library.begin = std::min<uintptr_t>(library.begin, info->dlpi_addr + segment.p_vaddr);
      library.end = std::max<uintptr_t>(library.end, info->dlpi_addr + segment.p_vaddr + segment.p_memsz);
    }
    return 0;
  };
  dl_iterate_phdr(add, &all);
  return all;
}

// Returns the library's readable pages that come from its file. Truncating the file discards even the modified ones.
std::vector<Mapping> ListFileMappings(const Library& library) {
  std::vector<Mapping> mappings;
  std::ifstream maps("/proc/self/maps");
  for (std::string line; std::getline(maps, line);) {
    uintptr_t begin = 0, end = 0;
    char dash = 0;
    std::string rights, offset, device, inode;
    std::istringstream(line) >> std::hex >> begin >> dash >> end >> rights >> offset >> device >> inode;
    if (end <= library.begin || begin >= library.end || inode == "0" || !rights.starts_with('r')) continue;
    const int protection =
        PROT_READ | (rights[1] == 'w' ? PROT_WRITE : 0) | (rights[2] == 'x' ? PROT_EXEC : 0);
    // NOLINTNEXTLINE(performance-no-int-to-ptr)
    mappings.push_back({reinterpret_cast<char*>(begin), end - begin, protection});
  }
  return mappings;
}

// A memory file is never writable and executable at once, so it works under systemd's MemoryDenyWriteExecute.
void* CopyToMemoryFile(const Mapping& mapping, const std::string& name) {
  rlimit limit{};
  if (getrlimit(RLIMIT_FSIZE, &limit) != 0 || limit.rlim_cur < mapping.bytes) return MAP_FAILED;
  const int fd = memfd_create(name.c_str(), MFD_CLOEXEC);
  if (fd < 0) return MAP_FAILED;
  // AddressSanitizer's write() would report the gaps between the library's variables.
  const bool is_written = std::cmp_equal(syscall(SYS_write, fd, mapping.begin, mapping.bytes), mapping.bytes);
  void* const copy =
      is_written ? mmap(nullptr, mapping.bytes, mapping.protection, MAP_PRIVATE, fd, 0) : MAP_FAILED;
  close(fd);
  return copy;
}

void* CopyToAnonymousMemory(const Mapping& mapping) {
  void* const copy = mmap(nullptr, mapping.bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  if (copy == MAP_FAILED) return copy;
  std::memcpy(copy, mapping.begin, mapping.bytes);
  if (mprotect(copy, mapping.bytes, mapping.protection) == 0) return copy;
  munmap(copy, mapping.bytes);
  return MAP_FAILED;
}

// Returns false with the reason in errno.
bool ReplaceWithCopy(const Library& library) {
  const std::string name = library.path.substr(library.path.rfind('/') + 1, 200);
  const std::vector<Mapping> mappings = ListFileMappings(library);
  for (const Mapping& mapping : mappings) {
    void* copy = CopyToMemoryFile(mapping, name);
    if (copy == MAP_FAILED) copy = CopyToAnonymousMemory(mapping);
    if (copy == MAP_FAILED) return false;
    if (mremap(copy, mapping.bytes, mapping.bytes, MREMAP_MAYMOVE | MREMAP_FIXED, mapping.begin) ==
        MAP_FAILED)
      return false;
  }
  return !mappings.empty();
}

void RememberRange(const Library& library, const Manifest& manifest) {
  const size_t count = plugin_range_count.load();
  if (count == plugin_ranges.size() || std::ranges::count(manifest.provides, KW_CHECKER) != 0) return;
  plugin_ranges[count] = {library.begin, library.end, &LabelPlugin(manifest.id, manifest.version)};
  plugin_range_count.store(count + 1);
}

void* OpenLibrary(const std::string& path, int flags, const std::vector<Manifest>& manifests) {
  static constexpr supervision::Function kLoad = {.name = "library.load", .thread = KW_THREAD_CONTROL};
  if (manifests.empty()) return dlopen(path.c_str(), flags);
  const supervision::CallScope scope(LabelPlugin(manifests[0].id, manifests[0].version), kLoad);
  const Load load = {path, manifests, ListLibraries()};
  maybe_load = &load;
  void* const handle = dlopen(path.c_str(), flags);
  if (handle != nullptr) CopyLibrariesBeingLoaded();
  maybe_load = nullptr;
  return handle;
}

}  // namespace
}  // namespace libraries

void ProtectPluginLibraries(Logger* logger) {
  libraries::library_logger = logger;
  SetLibraryOpener(&libraries::OpenLibrary);
}

void CopyLibrariesBeingLoaded() {
  using libraries::Library;
  const libraries::Load* const load = std::exchange(libraries::maybe_load, nullptr);
  if (load == nullptr) return;
  // The linker expands $ORIGIN to this text, and does not normalize the result.
  const std::string origin = load->path.substr(0, load->path.rfind('/') + 1);
  for (const Library& library : libraries::ListLibraries()) {
    // A distribution keeps its plugins' libraries in bin/../lib, and the system's paths have no such step.
    if (!library.path.starts_with(origin) && library.path.find("/../lib/") == std::string::npos) continue;
    if (std::ranges::count(load->earlier_libraries, library.begin, &Library::begin) != 0) continue;
    if (library.path == load->path) {
      for (const Manifest& manifest : load->manifests) libraries::RememberRange(library, manifest);
    }
    if (libraries::ReplaceWithCopy(library)) continue;
    const int error = errno;
    Log(libraries::library_logger, KW_LOG_WARN, "plugin_file_in_use",
        {{"file", library.path},
         {"reason", std::string("it cannot be copied into memory: ") + std::strerror(error)},
         {"hint", "do not overwrite this file while the node runs. Rename a new file to its name instead"}});
  }
}

const supervision::PluginLabel* FindPluginAt(const void* address, std::string_view preferred_id) {
  const auto at = reinterpret_cast<uintptr_t>(address);
  const supervision::PluginLabel* found = nullptr;
  for (const auto& range : std::span(libraries::plugin_ranges).first(libraries::plugin_range_count.load())) {
    if (at < range.begin || at >= range.end) continue;
    if (found == nullptr || range.label->id == preferred_id) found = range.label;
  }
  return found;
}

}  // namespace keyway
