// SPDX-License-Identifier: Apache-2.0
//
// The descriptor and the table of auth-oidc.
#include <string_view>

#include "authenticator.h"
#include "keyway/entry.hpp"
#include "keyway/live.hpp"
#include "keyway/thunk.hpp"

namespace keyway::auth_oidc {
namespace {

constexpr kw_authenticator kTable = {
    .size = sizeof(kw_authenticator),
    .caps = KW_KNOWS(KW_EVIDENCE_TOKEN) | KW_AUTH_CHAINS | KW_AUTH_EXTERNAL | KW_AUTH_TOKEN_AS_PASSWORD,
    .authenticate = Thunk<&Authenticator::Authenticate>,
    .issue_token = Thunk<&Authenticator::IssueToken>};

constexpr const char* kProvides[] = {KW_AUTHENTICATOR, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, KW_CLOCK, KW_METRICS, nullptr};
constexpr kw_descriptor kDescriptor = [] {
  kw_descriptor descriptor = Describe<Authenticator>({"auth-oidc", "0.8.0", "Apache-2.0", "stable"},
                                                     kProvides, kNeeds, kOptionFields, kLiveOptions);
  descriptor.abi_minor = 2;
  return descriptor;
}();

}  // namespace

const void* Authenticator::Get(std::string_view interface_id) {
  if (interface_id == KW_LIVE) return &kLiveTable<Authenticator>;
  return interface_id == KW_AUTHENTICATOR ? &kTable : nullptr;
}

}  // namespace keyway::auth_oidc

KEYWAY_PLUGIN(auth_oidc, keyway::auth_oidc::kDescriptor)
