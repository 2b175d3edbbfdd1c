// SPDX-License-Identifier: Apache-2.0
//
// The plugin "auth-mtls": keyway.authenticator/1 over Authenticator.
#include "keyway/plugin.hpp"

#include <string_view>

#include "authenticator.h"
#include "keyway/entry.hpp"
#include "keyway/thunk.hpp"

namespace keyway::auth_mtls {
namespace {

int32_t TlsThunk(kw_plugin* plugin, const char* role, kw_tls** out, kw_error* error) noexcept {
  return Guard(error, [&] { return SelfOf<Authenticator>(plugin).Tls(role, out, error); });
}
constexpr kw_authenticator kTable = {
    sizeof(kw_authenticator), KW_KNOWS(KW_EVIDENCE_X509), Thunk<&Authenticator::Authenticate>,
    TlsThunk, nullptr, nullptr};

constexpr const char* kProvides[] = {KW_AUTHENTICATOR, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, KW_CLOCK, KW_METRICS, nullptr};
constexpr kw_descriptor kDescriptor = [] {
  kw_descriptor descriptor = Describe<Authenticator>(
      {"auth-mtls", "0.8.0", "Apache-2.0", "stable"}, kProvides, kNeeds, kOptionFields);
  descriptor.abi_minor = KW_ABI_MINOR;
  return descriptor;
}();

}  // namespace

const void* Authenticator::Get(std::string_view interface_id) {
  return interface_id == KW_AUTHENTICATOR ? &kTable : nullptr;
}

}  // namespace keyway::auth_mtls

KEYWAY_PLUGIN(auth_mtls, keyway::auth_mtls::kDescriptor)
