// SPDX-License-Identifier: Apache-2.0
//
// Keeps tokens out of logs.
#pragma once

#include <algorithm>
#include <string_view>

namespace keyway {

// Returns `user_name`, or a placeholder if the client has sent a JSON Web Token in its place. Every JWT starts with
// the base64 of `{"`, and has three parts.
inline std::string_view RedactToken(std::string_view user_name) {
  const bool is_token = user_name.find("eyJ") != std::string_view::npos && user_name.size() >= 64 &&
                        std::ranges::count(user_name, '.') >= 2;
  return is_token ? "(a token)" : user_name;
}

}  // namespace keyway
