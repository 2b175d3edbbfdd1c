// SPDX-License-Identifier: Apache-2.0
//
// Recognizes the cluster tokens that anyone can know, and that therefore authenticate no peer.
#pragma once

#include <string_view>

namespace keyway {

// These are the defaults of keywayd and etcd, and short variants such as "etcd-cluster-1" from etcd's manual.
inline bool IsPublicToken(std::string_view token) {
  constexpr std::string_view kLongestVariant = "etcd-cluster-k8s";
  return token.empty() || token == "keyway-cluster" ||
         (token.starts_with("etcd-cluster") && token.size() <= kLongestVariant.size());
}

}  // namespace keyway
