// SPDX-License-Identifier: Apache-2.0
//
// Member functions of a plugin's class as the functions of a table of the ABI:
//
//   constexpr kw_observer kTable = {.size = sizeof(kw_observer), .render = Thunk<&MyPlugin::Render>};
//
// The class is one of lifecycle.hpp, and the function has the table's arguments without the first. What it throws
// becomes a code, and a text if it has a kw_error; one that returns no code must not throw.
#pragma once

#include <type_traits>

#include "keyway/error.hpp"
#include "keyway/lifecycle.hpp"

namespace keyway {

inline kw_error* ErrorAmong() { return nullptr; }
template <typename First, typename... Others>
kw_error* ErrorAmong(First first, Others... others) {
  if constexpr (std::is_same_v<First, kw_error*>) return first;
  return ErrorAmong(others...);
}

template <auto kMethod>
struct ThunkOf;
template <typename T, typename Result, typename... Arguments, Result (T::*kMethod)(Arguments...)>
struct ThunkOf<kMethod> {
  static Result Run(kw_plugin* plugin, Arguments... arguments) noexcept {
    const auto call = [&] { return (SelfOf<T>(plugin).*kMethod)(arguments...); };
    if constexpr (std::is_same_v<Result, int32_t>) return Guard(ErrorAmong(arguments...), call);
    return call();
  }
};

template <auto kMethod>
inline constexpr auto* Thunk = &ThunkOf<kMethod>::Run;

}  // namespace keyway
