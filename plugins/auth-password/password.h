// SPDX-License-Identifier: Apache-2.0
//
// Passwords by bcrypt, as etcd keeps them: "$2b$COST$" and 53 characters of salt and hash. Each call takes
// its cost: about 60 ms at 10, twice that for each one more.
#pragma once

#include <string>
#include <string_view>

namespace keyway::auth_password {

// bcrypt does not look at more.
inline constexpr size_t kPasswordBytesMax = 72;
// A quarter of a minute. A hash of a higher cost is computed only if the configured cost is that high too.
inline constexpr int kCostMax = 18;

// Empty without randomness or memory.
std::string SealPassword(std::string_view password, int cost);

// Returns whether IsPassword() refuses every password for `sealed`, because computing its hash would take too long.
bool IsTooCostly(std::string_view sealed, int cost);

// Whether `password` is that of `sealed`. With an empty `sealed` it is not, at the price of `cost`: how long
// an answer takes does not tell whether there is such a user.
bool IsPassword(std::string_view password, std::string_view sealed, int cost);

}  // namespace keyway::auth_password
