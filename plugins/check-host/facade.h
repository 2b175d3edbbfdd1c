// SPDX-License-Identifier: Apache-2.0
//
// Facade: the kw_plugin that the host gets instead of the plugin's own. The functions of a wrapped table
// find their wrapper in it.
#pragma once

#include <type_traits>

#include "keyway/abi.h"

namespace keyway::check {

class CheckedAdmission;
class CheckedAuthenticator;
class CheckedHttpHandler;
class CheckedLog;
class CheckedObserver;
class CheckedRecorder;
class CheckedRequestObserver;
class CheckedStore;
class CheckedTransport;
class InstanceCheck;

struct Facade {
  kw_plugin plugin{};  // First: a pointer to it is one to the facade.
  InstanceCheck* instance = nullptr;
  // Each enters itself.
  CheckedStore* store = nullptr;
  CheckedLog* log = nullptr;
  CheckedTransport* transport = nullptr;
  CheckedAuthenticator* authenticator = nullptr;
  CheckedObserver* observer = nullptr;
  CheckedRequestObserver* request_observer = nullptr;
  CheckedHttpHandler* http_handler = nullptr;
  CheckedAdmission* admission = nullptr;
  CheckedRecorder* recorder = nullptr;

  static Facade& Of(kw_plugin* plugin) { return *reinterpret_cast<Facade*>(plugin); }
};

// Puts a checking function in the place of one that the table has. What is missing stays missing: the host
// knows best whether it can do without.
template <typename Function>
void Replace(Function** slot, std::type_identity_t<Function>* checked) {
  if (*slot != nullptr) *slot = checked;
}

}  // namespace keyway::check
