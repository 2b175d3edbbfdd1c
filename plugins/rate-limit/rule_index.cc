// SPDX-License-Identifier: Apache-2.0
#include "rule_index.h"

#include <algorithm>
#include <optional>
#include <unordered_set>
#include <utility>

#include "keyway/admission.hpp"

namespace keyway::rate_limit {

void RuleIndex::PrefixList::LinkParents() {
  std::ranges::sort(entries_, {}, &Entry::prefix);
  for (size_t i = 1; i < entries_.size(); ++i) {
    size_t parent = i - 1;
    while (parent != kNoParent && !entries_[i].prefix.starts_with(entries_[parent].prefix)) {
      parent = entries_[parent].parent;
    }
    entries_[i].parent = parent;
  }
}

void RuleIndex::PrefixList::FindRules(std::string_view key, std::vector<ActiveRule*>* out) const {
  // Each prefix of the key also begins the last entry that does not sort after the key.
  const auto after = std::ranges::upper_bound(entries_, key, {}, &Entry::prefix);
  if (after == entries_.begin()) return;
  for (auto at = static_cast<size_t>(after - entries_.begin()) - 1; at != kNoParent;
       at = entries_[at].parent) {
    if (key.starts_with(entries_[at].prefix)) out->push_back(entries_[at].rule);
  }
}

RuleIndex::RuleIndex(std::vector<std::shared_ptr<ActiveRule>> rules) : rules_(std::move(rules)) {
  std::unordered_set<PrefixList*> lists;
  for (const std::shared_ptr<ActiveRule>& active : rules_) {
    const limits::Selector& selector = active->rule.selector;
    UserRules& user = selector.user.empty() ? any_user_ : by_user_[selector.user];
    PrefixList* list = &user.any_address;
    if (selector.address.has_value()) {
      const uint8_t bits = selector.address->bits;
      list = &user.by_network[*selector.address];
      if (std::ranges::count(user.network_bits, bits) == 0) user.network_bits.push_back(bits);
    }
    list->AddRule(active.get());
    lists.insert(list);
  }
  for (PrefixList* list : lists) list->LinkParents();
}

void RuleIndex::FindLists(const kw_caller& caller, std::vector<const PrefixList*>* out) const {
  FindListsOfUser(any_user_, caller, out);
  const auto user = by_user_.find(ExtractUserName(caller));
  if (user != by_user_.end()) FindListsOfUser(user->second, caller, out);
}

void RuleIndex::FindListsOfUser(const UserRules& user, const kw_caller& caller,
                                std::vector<const PrefixList*>* out) {
  out->push_back(&user.any_address);
  if (user.by_network.empty()) return;
  const std::optional<limits::Network> host = limits::ParseNetwork(ExtractHost(caller));
  if (!host.has_value()) return;
  for (const uint8_t bits : user.network_bits) {
    const auto list = user.by_network.find(host->Widen(bits));
    if (list != user.by_network.end()) out->push_back(&list->second);
  }
}

}  // namespace keyway::rate_limit
