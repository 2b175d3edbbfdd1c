// SPDX-License-Identifier: Apache-2.0
//
// The plugin "auth-password": keyway.authenticator/1 over Authenticator.
#include "keyway/plugin.hpp"

#include <string_view>

#include "authenticator.h"
#include "keyway/entry.hpp"
#include "keyway/thunk.hpp"

namespace keyway::auth_password {
namespace {

int32_t IssueTokenThunk(kw_plugin* plugin, const kw_principal* principal, kw_slice token_key,
                        kw_credential* out, kw_error* error) noexcept {
  return Guard(error, [&] { return SelfOf<Authenticator>(plugin).IssueToken(*principal, token_key, out, error); });
}
constexpr kw_authenticator kTable = {
    sizeof(kw_authenticator),
    KW_KNOWS(KW_EVIDENCE_PASSWORD) | KW_KNOWS(KW_EVIDENCE_TOKEN) | KW_AUTH_CHAINS,
    Thunk<&Authenticator::Authenticate>,
    nullptr,
    Thunk<&Authenticator::Seal>,
    IssueTokenThunk};

constexpr const char* kProvides[] = {KW_AUTHENTICATOR, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, KW_CLOCK, KW_METRICS, nullptr};
constexpr kw_descriptor kDescriptor = [] {
  kw_descriptor descriptor = Describe<Authenticator>(
      {"auth-password", "0.8.0", "Apache-2.0", "stable"}, kProvides, kNeeds, kOptionFields);
  descriptor.abi_minor = KW_ABI_MINOR;
  return descriptor;
}();

}  // namespace

const void* Authenticator::Get(std::string_view interface_id) {
  return interface_id == KW_AUTHENTICATOR ? &kTable : nullptr;
}

}  // namespace keyway::auth_password

KEYWAY_PLUGIN(auth_password, keyway::auth_password::kDescriptor)
