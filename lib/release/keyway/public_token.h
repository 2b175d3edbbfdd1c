// SPDX-License-Identifier: Apache-2.0
//
// Recognizes the cluster tokens that anyone can know, and that therefore authenticate no peer.
#pragma once

#include <algorithm>
#include <cctype>
#include <string>
#include <string_view>

namespace keyway {

// Never remove an entry: copies of an example outlive the example.
inline constexpr std::string_view kPublishedTokens[] = {
    // Keyway's defaults, examples and manual.
    "keyway-cluster", "keyway-default", "keyway-production", "keyway-example", "keyway-mixed", "keyway-mtls",
    "keyway-three", "keyway-three-grpc", "a long random secret", "choose-a-secret", "my-token",
    // etcd's manual and Procfile, and common installers and guides.
    "token-01", "tkn", "my-etcd-token", "my-etcd-cluster", "etcd-cluster-token", "etcd-token", "k8s_etcd",
    // Placeholders.
    "token", "cluster-token", "secret", "changeme", "change-me", "replace-me"};

// Also recognizes short variants such as "etcd-cluster-1", and placeholders such as "<token>" and "${TOKEN}". Case,
// surrounding white space and byte order marks make no token secret.
inline bool IsPublicToken(std::string_view token) {
  constexpr std::string_view kPadding = " \t\r\n\xEF\xBB\xBF", kLongestVariant = "etcd-cluster-k8s";
  token.remove_prefix(std::min(token.find_first_not_of(kPadding), token.size()));
  std::string text(token.substr(0, token.find_last_not_of(kPadding) + 1));
  for (char& letter : text) letter = static_cast<char>(std::tolower(static_cast<unsigned char>(letter)));
  const bool is_placeholder =
      (text.starts_with('<') && text.ends_with('>')) || (text.starts_with("${") && text.ends_with('}'));
  return text.empty() || is_placeholder ||
         std::ranges::count(kPublishedTokens, std::string_view(text)) != 0 ||
         (text.starts_with("etcd-cluster") && text.size() <= kLongestVariant.size());
}

}  // namespace keyway
