// SPDX-License-Identifier: Apache-2.0
#include "host/system/plugin_libraries.h"

#include <dlfcn.h>
#include <link.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <filesystem>
#include <format>
#include <span>
#include <vector>

#include "host/plugins/traced_plugin.h"
#include "host/system/library_copies.h"
#include "kernel/plugin/library_opener.h"
#include "supervision/faults.h"

namespace keyway {
namespace libraries {
namespace {

namespace fs = std::filesystem;

// After a crash the linker and the heap may be damaged, so the addresses are kept in advance.
struct PluginRange {
  uintptr_t begin = 0, end = 0;
  const supervision::PluginLabel* label = nullptr;
};
std::array<PluginRange, 128> plugin_ranges;
std::atomic<size_t> plugin_range_count{0};

const fs::path* bundled_directory = nullptr;
Logger* library_logger = nullptr;

const link_map* GetLinkMap(void* handle) {
  link_map* map = nullptr;
  dlinfo(handle, RTLD_DI_LINKMAP, static_cast<void*>(&map));
  return map;
}

void RememberRange(void* handle, const Manifest& manifest) {
  const size_t count = plugin_range_count.load();
  if (count == plugin_ranges.size() || std::ranges::count(manifest.provides, KW_CHECKER) != 0) return;
  PluginRange& range = plugin_ranges[count];
  range = {.begin = GetLinkMap(handle)->l_addr, .label = &LabelPlugin(manifest.id, manifest.version)};
  const auto find_end = [](dl_phdr_info* library, size_t /*size*/, void* out) {
    PluginRange& found = *static_cast<PluginRange*>(out);
    for (const auto& segment : std::span(library->dlpi_phdr, library->dlpi_phnum)) {
      if (library->dlpi_addr == found.begin && segment.p_type == PT_LOAD)
        found.end = library->dlpi_addr + segment.p_vaddr + segment.p_memsz;
    }
    return 0;
  };
  dl_iterate_phdr(find_end, &range);
  plugin_range_count.store(count + 1);
}

bool IsBundled(const fs::path& file, const Manifest& manifest) {
  std::error_code ignored;
  return std::string_view(KEYWAY_BUNDLED_PLUGINS).contains(std::format(",{},", manifest.id)) &&
         fs::equivalent(file.parent_path(), *bundled_directory, ignored);
}

void WarnOfFileInUse(const fs::path& file, const std::string& reason) {
  Log(library_logger, KW_LOG_WARN, "plugin_file_in_use",
      {{"file", file.native()},
       {"reason", reason},
       {"hint", "do not overwrite this file while the node runs. Rename a new file to its name instead"}});
}

// Falls back to the file itself, which also gives the better message if the library cannot be loaded at all.
void* OpenThirdPartyLibrary(const fs::path& file, int flags) {
  const link_map* last = GetLinkMap(dlopen(nullptr, RTLD_LAZY));
  while (last->l_next != nullptr) last = last->l_next;
  const absl::StatusOr<CopiedLibrary> copy = OpenLibraryCopy(file, flags);
  if (!copy.ok()) {
    void* const handle = dlopen(file.c_str(), flags);
    if (handle != nullptr) WarnOfFileInUse(file, std::string(copy.status().message()));
    return handle;
  }
  for (const link_map* next = last->l_next; next != nullptr; next = next->l_next) {
    std::error_code ignored;
    const fs::path library = fs::canonical(next->l_name, ignored);
    const bool is_mirrored = RemoveMirrorPrefix(next->l_name) != next->l_name;
    if (is_mirrored ? !copy->files.contains(library) : IsBesidePlugin(library, file))
      WarnOfFileInUse(library, "the plugin links it neither through $ORIGIN nor by its soname");
  }
  return copy->handle;
}

void* OpenLibrary(const std::string& path, int flags, const std::vector<Manifest>& manifests) {
  static constexpr supervision::Function kLoad = {.name = "library.load", .thread = KW_THREAD_CONTROL};
  if (manifests.empty()) return dlopen(path.c_str(), flags);
  const supervision::CallScope scope(LabelPlugin(manifests[0].id, manifests[0].version), kLoad);
  void* const handle =
      IsBundled(path, manifests[0]) ? dlopen(path.c_str(), flags) : OpenThirdPartyLibrary(path, flags);
  if (handle == nullptr) return nullptr;
  for (const Manifest& manifest : manifests) RememberRange(handle, manifest);
  supervision::WatchExits();
  return handle;
}

}  // namespace
}  // namespace libraries

void SupervisePluginLibraries(const std::string& plugin_directory, Logger* logger) {
  libraries::bundled_directory = new std::filesystem::path(plugin_directory);
  libraries::library_logger = logger;
  SetLibraryOpener(&libraries::OpenLibrary);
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
