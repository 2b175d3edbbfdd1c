// SPDX-License-Identifier: Apache-2.0
//
// Certificate policies (RFC 5280, 6.1). Any policy is acceptable, so a chain fails only if a certificate requires one, and no
// policy is valid along the whole chain. For that, the last level of the RFC's tree suffices.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>

#include "keyway/tls/x509.hpp"

namespace keyway::tls::detail {

// Policies are identified by the encoded bytes of their OIDs.
inline std::string EncodeOid(const ASN1_OBJECT* id) {
  return {reinterpret_cast<const char*>(OBJ_get0_data(id)), OBJ_length(id)};
}

// The policy extensions of one certificate.
struct PolicyFields {
  static constexpr int64_t kNoLimit = INT64_MAX;

  std::set<std::string> policies;
  std::multimap<std::string, std::string> mappings;  // From the issuer's policy to the subject's.
  // The number of further certificates after which a policy is required, mappings end, and anyPolicy no longer counts.
  int64_t until_required = kNoLimit, until_no_mapping = kNoLimit, until_no_any = kNoLimit;
  bool is_self_issued = false;
};

// Replaces the policies that a CA maps, or drops them if it may not map.
inline void MapPolicies(const PolicyFields& ca, bool may_map, const std::string& any,
                        std::set<std::string>* valid) {
  std::set<std::string> mapped;
  for (const auto& [from, to] : ca.mappings) {
    if (may_map && (valid->contains(from) || valid->contains(any))) mapped.insert(to);
  }
  for (const auto& [from, to] : ca.mappings) valid->erase(from);
  valid->merge(mapped);
}

// `chain` begins below the trust anchor, and ends with the leaf.
inline bool ArePoliciesValid(std::span<const PolicyFields* const> chain) {
  const std::string any = EncodeOid(OBJ_nid2obj(NID_any_policy));
  const auto maps_any = [&](const auto& mapping) { return mapping.first == any || mapping.second == any; };
  std::set<std::string> valid = {any};
  bool has_policies = true;  // Every certificate so far has the extension.
  PolicyFields left;
  for (const PolicyFields* const next : chain) {
    const bool is_leaf = next == chain.back();
    const bool keeps_all =
        next->policies.contains(any) && (left.until_no_any > 0 || (!is_leaf && next->is_self_issued));
    std::set<std::string> narrowed = keeps_all ? valid : std::set<std::string>();
    for (const std::string& policy : next->policies) {
      if (policy != any && (valid.contains(policy) || valid.contains(any))) narrowed.insert(policy);
    }
    valid = std::move(narrowed);
    if (is_leaf) return !valid.empty() || (left.until_required > 1 && next->until_required > 0);
    has_policies = has_policies && !next->policies.empty();
    if (has_policies && left.until_no_mapping > 0 && std::ranges::any_of(next->mappings, maps_any))
      return false;
    MapPolicies(*next, left.until_no_mapping > 0, any, &valid);
    const int64_t step = next->is_self_issued ? 0 : 1;
    left.until_required = std::min(left.until_required - step, next->until_required);
    left.until_no_mapping = std::min(left.until_no_mapping - step, next->until_no_mapping);
    left.until_no_any = std::min(left.until_no_any - step, next->until_no_any);
  }
  return true;
}

}  // namespace keyway::tls::detail
