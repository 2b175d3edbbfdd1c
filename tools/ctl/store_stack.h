// SPDX-License-Identifier: Apache-2.0
//
// StoreStack: a storage engine and its wrappers in this process (keyway/inner.h). It belongs to one thread.
#pragma once

#include <deque>
#include <optional>
#include <string>
#include <vector>

#include "keyway/inner_service.hpp"
#include "keyway/keys.h"
#include "sdk/validator/plugin_options.h"

namespace keyway::ctl {

class StoreStack {
 public:
  // Loads the engine `name`, which is a path if it has a slash and otherwise NAME.so in `directory`. `options` are KEY=VALUE
  // with the keys of [storage], so "wrapper.plugin=NAME" adds a wrapper. With `maybe_keys`, the plugin "encryption" is put
  // directly around the engine. The libraries stay loaded. Returns an error text.
  std::string Load(const std::string& directory, const std::string& name, std::vector<std::string> options,
                   const kw_keys* maybe_keys);

  // Returns the plugins from the outside in: "encryption around storage-lmdb".
  std::string Name() const;
  // Returns the engine's option "dir", or "".
  std::string Directory() const;
  // Creates an instance of the outermost plugin in `dir`. `base` supplies all services but those of a stack. This object and
  // `base` must outlive the instance.
  int32_t Create(const kw_host* base, const std::string& dir, kw_plugin** out, kw_error* error) {
    return CreateLayer(layers_.size() - 1, base, dir, out, error);
  }

 private:
  struct Layer {
    const kw_descriptor* descriptor = nullptr;
    PluginOptions options;
    const kw_keys* maybe_keys = nullptr;
  };
  struct InstanceHost {
    kw_host host = {};
    const kw_host* base = nullptr;
    const kw_keys* maybe_keys = nullptr;
    std::optional<InnerService> inner;
  };

  static const void* GetService(const kw_host* host, const char* service_id);
  std::string AddLayer(const std::string& directory, const std::string& name,
                       std::vector<std::string> options);
  int32_t CreateLayer(size_t level, const kw_host* base, const std::string& dir, kw_plugin** out,
                      kw_error* error);

  std::vector<Layer> layers_;  // The engine is the first.
  std::deque<InstanceHost> hosts_;
};

}  // namespace keyway::ctl
