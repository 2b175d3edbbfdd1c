// SPDX-License-Identifier: Apache-2.0
//
// Live options (keyway/live.h) for a class of lifecycle.hpp. The class has
//
//   int32_t Apply(const ConfigReader& config, kw_error* error);  // [control] Takes all new values or none.
//   void IdentitiesChanged();                                    // [control] Optional. Must not throw.
//
// Its Get() returns &kLiveTable<T> for KW_LIVE, and Describe() gets the list as its last argument:
//
//   constexpr kw_live_option kLiveOptions[] = {{"prefix", KW_LIVE_CLUSTER}, {}};
#pragma once

#include <memory>
#include <mutex>
#include <utility>

#include "keyway/config.hpp"
#include "keyway/error.hpp"
#include "keyway/lifecycle.hpp"
#include "keyway/live.h"

namespace keyway {

template <typename T>
inline constexpr kw_live kLiveTable = {
    sizeof(kw_live), 0,
    [](kw_plugin* plugin, const kw_config_item* items, size_t item_count, kw_error* error) noexcept {
      return Guard(error, [&] { return SelfOf<T>(plugin).Apply(ConfigReader(items, item_count), error); });
    },
    []([[maybe_unused]] kw_plugin* plugin) noexcept {
      if constexpr (requires { &T::IdentitiesChanged; }) SelfOf<T>(plugin).IdentitiesChanged();
    }};

// A value that Apply() replaces while other threads read it. A reader keeps a consistent snapshot.
template <typename Value>
class LiveValue {
 public:
  explicit LiveValue(Value value = {}) : value_(std::make_shared<const Value>(std::move(value))) {}

  std::shared_ptr<const Value> Get() const {
    const std::lock_guard lock(mutex_);
    return value_;
  }
  void Set(Value value) {
    auto next = std::make_shared<const Value>(std::move(value));
    const std::lock_guard lock(mutex_);
    value_.swap(next);
  }

 private:
  mutable std::mutex mutex_;
  std::shared_ptr<const Value> value_;
};

}  // namespace keyway
