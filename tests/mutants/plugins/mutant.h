// SPDX-License-Identifier: Apache-2.0
//
// What the mutant plugins share. Each loads the real plugin of its kind (option `real`, a path) and
// passes everything through, but for the one defect that the option `mutant` names; "none" has none.
// But for transports there is one instance at a time in a process, so its state is global to the library.
#pragma once

#include <dlfcn.h>
#include <unistd.h>

#include <cstring>
#include <filesystem>
#include <stdexcept>
#include <string>
#include <vector>

#include "keyway/plugin.hpp"

namespace keyway::mutants {

struct Mutant {
  kw_plugin plugin{};
  kw_plugin* inner = nullptr;  // NULL: there is no real plugin of this kind.
  const kw_host* host = nullptr;
  std::string defect = "none", directory;
  bool is(std::string_view name) const { return defect == name; }
};
inline Mutant me;

template <typename Table>
const Table& Real(const char* interface_id) {
  return *static_cast<const Table*>(me.inner->get(me.inner, interface_id));
}

// For "forgets-over-a-crash": what there was when it started is there again after an end without a stop.
inline std::string BeforeStart() { return me.directory + ".before"; }
inline void BeginToForget() {
  namespace fs = std::filesystem;
  if (fs::exists(BeforeStart())) fs::remove_all(me.directory);
  if (fs::exists(BeforeStart())) fs::rename(BeforeStart(), me.directory);
  fs::create_directories(me.directory);
  fs::copy(me.directory, BeforeStart(), fs::copy_options::recursive);
}
inline void EndWell() { std::filesystem::remove_all(BeforeStart()); }

// create() of every mutant: takes its two options away and creates the real plugin with the rest.
inline int32_t Create(Mutant* self, const kw_host* host, const kw_config_item* items, size_t item_count,
                      kw_plugin** out, kw_error* error) {
  std::vector<kw_config_item> rest;
  std::string real;
  for (size_t i = 0; i < item_count; ++i) {
    const std::string_view key = items[i].key;
    if (key == "mutant") {
      self->defect = View(items[i].value);
    } else if (key == "real") {
      real = View(items[i].value);
    } else {
      if (key == "dir") me.directory = View(items[i].value);
      rest.push_back(items[i]);
    }
  }
  if (self->is("throws-in-create")) throw std::runtime_error("a mutant's create");
  self->host = host;
  if (self->is("logs-in-create")) Logger(host).Info("mutant_created");
  if (!real.empty()) {
    // Whoever looks on from the main program does not see its fdatasync(), as if it called none.
    const int binding = self->is("never-syncs") ? RTLD_DEEPBIND : 0;
    if (binding != 0) ::sync();  // Without any visible sync, the verdict would be "not checked".
    void* library = dlopen(real.c_str(), RTLD_NOW | RTLD_LOCAL | binding);
    if (library == nullptr) return Fail(error, KW_NOT_FOUND, std::string_view(dlerror()));
    const auto entry = reinterpret_cast<const kw_entry* (*)()>(dlsym(library, KW_PLUGIN_ENTRY_SYMBOL));
    const kw_descriptor& descriptor = *entry()->plugins[0];
    const int32_t code = descriptor.create(host, rest.data(), rest.size(), &self->inner, error);
    if (code != KW_OK) return code;
  }
  *out = &self->plugin;
  return KW_OK;
}

}  // namespace keyway::mutants
