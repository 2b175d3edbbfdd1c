// SPDX-License-Identifier: Apache-2.0
//
// The checks of keyway/descriptor.h as a status: FAILED_PRECONDITION with all faults that they tell.
#pragma once

#include <cstddef>
#include <string>

#include "absl/status/status.h"
#include "keyway/descriptor.h"

namespace keyway {

// `check` gets the kw_faults to tell them to.
template <typename Check>
absl::Status StatusOf(Check check) {
  std::string all;
  const kw_faults faults = {&all, [](void* self, const kw_config_item*, const char* text) {
                              std::string& told = *static_cast<std::string*>(self);
                              told.append(told.empty() ? "" : "; ").append(text);
                            }};
  check(&faults);
  return all.empty() ? absl::OkStatus() : absl::FailedPreconditionError(all);
}

// Checks what a library's entry function returned. The first layout of ABI 1.0 has the same version numbers as the
// released one, but other request structs. Only its descriptor, which ends before `check`, tells the two apart.
inline void CheckPluginEntry(const kw_entry* entry, const kw_faults* faults) {
  if (kw_check_entry(entry, faults) != 0 || entry->abi_minor != 0) return;
  for (size_t i = 0; i < entry->plugin_count; ++i) {
    if (entry->plugins[i]->size > offsetof(kw_descriptor, check)) continue;
    kw_tell(faults,
            "%s was built with a pre-release layout of ABI 1.0, which is not supported: rebuild it with the "
            "current SDK",
            entry->plugins[i]->id);
  }
}

}  // namespace keyway
