// SPDX-License-Identifier: Apache-2.0
//
// Lets an API plugin ask whether a token is still valid without extending its life.
#pragma once

#include <string_view>

namespace keyway {

// This value of kw_evidence.secondary for KW_EVIDENCE_TOKEN means that the client has not used the token again. An
// authenticator whose tokens expire when idle must not count the question as a use. Others ignore the value.
inline constexpr std::string_view kTokenCheckOnly = "check-only";

}  // namespace keyway
