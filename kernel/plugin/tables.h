// SPDX-License-Identifier: Apache-2.0
//
// Completes the tables that plugins give: each is copied into one of this kernel's own size, an absent
// optional function becomes one that does nothing (and says so, where that matters), an absent mandatory
// one is refused by its name. After that no call needs a check.
#pragma once

#include <string>

#include "absl/status/status.h"
#include "keyway/abi.h"
#include "keyway/admission.h"
#include "keyway/authenticator.h"
#include "keyway/checker.h"
#include "keyway/http.h"
#include "keyway/kv_store.h"
#include "keyway/live.h"
#include "keyway/log_store.h"
#include "keyway/observer.h"
#include "keyway/transport.h"

namespace keyway {

// A plugin's instance with the completed table of its interface.
template <typename Table>
struct Role {
  kw_plugin* plugin = nullptr;
  Table table{};
  uint16_t abi_minor = 0;  // Of the headers that the plugin was built with.

  // Returns the lifetime_ns that means "none" for this plugin. The host presets it. Since ABI 1.8, 0 means "expired".
  [[nodiscard]] uint64_t unset_lifetime_ns() const { return abi_minor >= 8 ? UINT64_MAX : 0; }
};

// Copies the table of `interface_id` into `out`, which is zeroed beyond the plugin's size. Errors are
// FAILED_PRECONDITION and name the function or the value. `given` may be NULL (refused).
absl::Status CompleteTable(const void* given, kw_kv_store* out);
absl::Status CompleteTable(const void* given, kw_log_store* out);
absl::Status CompleteTable(const void* given, kw_transport* out);
// `caps` is what it knows, also where the plugin leaves it 0.
absl::Status CompleteTable(const void* given, kw_authenticator* out);
absl::Status CompleteTable(const void* given, kw_observer* out);
absl::Status CompleteTable(const void* given, kw_request_observer* out);
absl::Status CompleteTable(const void* given, kw_http_handler* out);
// The optional functions stay NULL, so that requests do not pay for calls that do nothing.
absl::Status CompleteTable(const void* given, kw_admission* out);
absl::Status CompleteTable(const void* given, kw_checker* out);
absl::Status CompleteTable(const void* given, kw_live* out);

// For a node that is alone and has no plugin for it: no member can be added.
Role<kw_transport> NoTransport();

// Refuses an instance without one of its functions.
absl::Status CheckInstance(const kw_plugin* plugin);

}  // namespace keyway
