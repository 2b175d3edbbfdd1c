// SPDX-License-Identifier: Apache-2.0
//
// JSON Web Tokens with etcd's claims: username, revision, exp. Those of another issuer are as good, if their
// signature is.
#pragma once

#include <string>
#include <string_view>

#include "jwt_keys.h"
#include "token.h"

namespace keyway::auth_password {

// `keys` can sign. Empty if OpenSSL fails or `name` is not UTF-8.
std::string IssueJwt(const JwtKeys& keys, std::string_view name, uint64_t revision, uint64_t expires_s);

// Why `token` is refused, or an empty text.
std::string JudgeJwt(const JwtKeys& keys, std::string_view token, uint64_t wall_ns, TokenUser* out);

}  // namespace keyway::auth_password
