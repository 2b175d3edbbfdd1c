// SPDX-License-Identifier: Apache-2.0
//
// The syntax of a site's name, which the configuration, the stored membership and keywayctl share.
#pragma once

#include <cstddef>
#include <string_view>

namespace keyway {

inline constexpr size_t kSiteNameBytesMax = 63;
inline constexpr char kSiteNameSyntax[] =
    "at most 63 letters, digits, '.', '_' or '-', starting with a letter or digit";

// The empty name is valid, and stands for a member without a site.
constexpr bool IsSiteName(std::string_view text) {
  constexpr std::string_view kAllowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";
  return text.size() <= kSiteNameBytesMax && text.find_first_not_of(kAllowed) == std::string_view::npos &&
         text.find_first_of("._-") != 0;
}

}  // namespace keyway
