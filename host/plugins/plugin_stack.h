// SPDX-License-Identifier: Apache-2.0
//
// PluginStack: a storage engine or a log, with the wrappers around it (keyway/inner.h). PluginSet owns the instance of the
// outermost wrapper. Each wrapper opens and closes the instances of the layer below it. It belongs to the control thread.
#pragma once

#include <deque>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "host/config/config.h"
#include "host/plugins/host_services.h"
#include "host/plugins/inventory.h"
#include "kernel/plugin/loader.h"
#include "keyway/inner_service.hpp"

namespace keyway {

class PluginStack {
 public:
  // Calls the descriptor's create(), through the checker if there is one.
  using CreateInstance = std::function<int32_t(const kw_descriptor& descriptor, const kw_host* host,
                                               const Options& options, kw_plugin** out, kw_error* error)>;

  // `section` and `services` outlive this object. `engine` is the section's own plugin, and `options` are its options.
  PluginStack(const Config& config, const PluginSection& section, const kw_descriptor& engine,
              Options options, NodeServices* services);

  // Loads the wrappers, and validates their options.
  void Load(const Config& config, PluginLoader* loader, std::vector<ConfigError>* errors);
  // Returns the options for the check() of the innermost plugin. A wrapper may keep its own files in the directory, so the
  // plugin is asked about a new subdirectory.
  Options OptionsForCheck() const;
  // Creates an instance of the outermost wrapper. This object must outlive it.
  int32_t Create(CreateInstance create, kw_plugin** out, kw_error* error);

  // Returns the plugins from the outside in: "encryption around storage-lmdb".
  std::string Name() const;
  // Adds the configured wrappers and their options to those of the section, under keys such as "wrapper.plugin".
  void AddWrappersTo(Options* options) const;
  void AddWrappersTo(std::vector<InventoryItem>* items) const;

 private:
  struct Layer {
    const PluginSection* section;
    const kw_descriptor* descriptor;
    Options options;
  };
  // The services of one instance.
  struct InstanceHost {
    std::optional<InnerService> inner;
    std::optional<PluginHost> host;
  };

  int32_t CreateLayer(size_t level, const std::string& dir, kw_plugin** out, kw_error* error);

  const char* const interface_id_;
  const std::string dir_;
  NodeServices* const services_;
  std::vector<Layer> layers_;  // The innermost plugin is the first.
  std::deque<InstanceHost> hosts_;
  CreateInstance create_;
};

// Returns why the plugin cannot be the one that `section` names, as far as wrapping and encryption are concerned, or "".
std::string CheckPlaceInStack(const Config& config, const PluginSection& section, const kw_descriptor& plugin,
                              const Options& options);

}  // namespace keyway
