// SPDX-License-Identifier: Apache-2.0
//
// Lets an API plugin tell an authenticator why it checks the token of an open stream again.
#pragma once

#include <string_view>

namespace keyway {

// This value of kw_evidence.secondary for KW_EVIDENCE_TOKEN means that the client has not used the token again. An
// authenticator whose tokens expire when idle must not count the question as a use. Others ignore the value.
inline constexpr std::string_view kTokenCheckOnly = "check-only";

// These values mean that the stream may outlive its token. The authenticator accepts the token if expiry is its only
// fault. With kTokenStreamUse the client has used the token again, which never revives an expired one. If an
// authenticator ignores the values, its streams end with their tokens.
inline constexpr std::string_view kTokenStreamCheck = "stream-check";
inline constexpr std::string_view kTokenStreamUse = "stream-use";

// This value means that the client is logging out. An authenticator whose tokens expire when idle sets `lifetime_ns` to the
// longest time for which any member accepts the token without another use. The cluster then refuses that exact token. If an
// authenticator ignores the value, a logout does not end its tokens.
inline constexpr std::string_view kTokenLogoutCheck = "logout-check";

}  // namespace keyway
