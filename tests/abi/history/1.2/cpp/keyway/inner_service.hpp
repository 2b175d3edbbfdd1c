// SPDX-License-Identifier: Apache-2.0
//
// The host's side of keyway.inner/1, for the server and for tools that run a stack of plugins.
#pragma once

#include <exception>
#include <functional>
#include <string>
#include <utility>

#include "keyway/descriptor.h"
#include "keyway/error.h"
#include "keyway/inner.h"

namespace keyway {

// Returns whether a plugin is a wrapper.
inline bool IsWrapper(const kw_descriptor& plugin) { return kw_has_id(plugin.needs, KW_INNER) != 0; }

// The service of one wrapper instance, which it must outlive. It belongs to the control thread.
class InnerService {
 public:
  // Creates an instance of the inner plugin that keeps its files in `dir`.
  using Create = std::function<int32_t(const std::string& dir, kw_plugin** out, kw_error* error)>;

  // `dir` is the wrapper's own directory, and `has_dir` says whether the engine uses one.
  InnerService(const char* interface_id, std::string dir, bool has_dir, Create create)
      : table_{sizeof(kw_inner), has_dir ? uint32_t{KW_INNER_HAS_DIR} : 0, this, interface_id, Open, Close},
        dir_(std::move(dir)),
        create_(std::move(create)) {}
  InnerService(const InnerService&) = delete;
  InnerService& operator=(const InnerService&) = delete;

  const kw_inner* table() const { return &table_; }

 private:
  static int32_t Open(const kw_inner* inner, const char* dir, kw_plugin** out, kw_error* error) noexcept {
    try {
      const auto& self = *static_cast<const InnerService*>(inner->self);
      return self.StartInstance(dir == nullptr ? self.dir_ : dir, out, error);
    } catch (const std::exception& exception) {
      return kw_fail(error, KW_INTERNAL, exception.what());
    } catch (...) {
      return kw_fail(error, KW_INTERNAL, "the inner plugin threw an exception, which the ABI forbids");
    }
  }
  static void Close(const kw_inner*, kw_plugin* plugin) {
    plugin->stop(plugin);
    plugin->destroy(plugin);
  }

  int32_t StartInstance(const std::string& dir, kw_plugin** out, kw_error* error) const {
    const kw_faults faults = {
        error, [](void* target, const kw_config_item*, const char* text) {
          const std::string message = std::string("the inner plugin is invalid: ") + text;
          kw_fail(static_cast<kw_error*>(target), KW_FAILED_PRECONDITION, message.c_str());
        }};
    kw_plugin* plugin = nullptr;
    if (const int32_t code = create_(dir, &plugin, error); code != KW_OK) return code;
    if (kw_check_instance(plugin, &faults) != 0) return KW_FAILED_PRECONDITION;
    if (const int32_t code = plugin->start(plugin, error); code != KW_OK) {
      plugin->destroy(plugin);
      return code;
    }
    if (kw_check_table(table_.interface_id, plugin->get(plugin, table_.interface_id), &faults) != 0) {
      Close(&table_, plugin);
      return KW_FAILED_PRECONDITION;
    }
    *out = plugin;
    return KW_OK;
  }

  const kw_inner table_;
  const std::string dir_;
  const Create create_;
};

}  // namespace keyway
