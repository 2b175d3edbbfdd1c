// SPDX-License-Identifier: Apache-2.0
#include "decision_cache.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "keyway/policy.hpp"

namespace keyway::webhook {
namespace {

// Returns a key that is `head`, followed by the fields that `list_fields` passes to its argument. Each field has a number
// and a length in front. The fields are listed twice, because one allocation is much faster than many appends.
template <typename ListFields>
std::string EncodeKey(std::string_view head, const ListFields& list_fields) {
  size_t length = head.size();
  list_fields([&length](size_t, kw_slice field) { length += 2 * sizeof(uint32_t) + field.len; });
  std::string key(length, '\0');
  char* next = std::copy_n(head.data(), head.size(), key.data());
  list_fields([&next](size_t number, kw_slice field) {
    const uint32_t header[] = {static_cast<uint32_t>(number), static_cast<uint32_t>(field.len)};
    std::memcpy(next, header, sizeof header);
    next = std::copy_n(View(field).data(), field.len, next + sizeof header);
  });
  return key;
}

std::string EncodeQuestion(const Question& question) {
  return EncodeKey(question.caller, [&question](const auto& add) {
    add(0, Slice(question.operation));
    for (const kw_key_access& access : question.accesses) {
      add(access.verb, access.key);
      add(0, access.end);
    }
  });
}

// Administrative requests do more than their accesses say, so no grant allows them.
bool CanBeGranted(const Question& question) {
  constexpr std::string_view kOperations[] = {"range",        "txn",       "watch",     "lease_keep_alive",
                                              "lease_revoke", "list_keys", "find_keys", "lease_time_to_live"};
  return !question.accesses.empty() &&
         std::ranges::find(kOperations, question.operation) != std::end(kOperations);
}

}  // namespace

std::string EncodeCaller(const kw_policy_query& query) {
  return EncodeKey("", [&query](const auto& add) {
    add(query.caller_kind, query.user);
    add(query.flags, query.host);
    for (const auto names :
         {std::span(query.groups, query.group_count), std::span(query.roles, query.role_count)}) {
      add(names.size(), kw_slice{});
      for (const kw_slice name : names) add(0, name);
    }
  });
}

std::optional<Decision> DecisionCache::Find(const Question& question, uint64_t now_ns, bool* needs_refresh) {
  if (auto granted = FindGranted(question, now_ns, needs_refresh); granted.has_value()) return granted;
  const Entry* const entry = FindEntry(EncodeQuestion(question));
  if (entry == nullptr || entry->decision.expires_ns <= now_ns) return std::nullopt;
  return entry->decision;
}

std::optional<Decision> DecisionCache::FindGranted(const Question& question, uint64_t now_ns,
                                                   bool* needs_refresh) {
  Entry* const entry = CanBeGranted(question) ? FindEntry(question.caller) : nullptr;
  if (entry == nullptr) return std::nullopt;
  Decision decision = {.is_allowed = true, .expires_ns = UINT64_MAX};
  TimedGrant* aging = nullptr;
  for (const kw_key_access& access : question.accesses) {
    const std::string_view prefix = FindCommonPrefix(access);
    const auto found = std::ranges::find_if(entry->grants, [&](const TimedGrant& each) {
      return access.verb < 32 && (each.grant.verbs >> access.verb & 1) != 0 && each.expires_ns > now_ns &&
             prefix.starts_with(each.grant.prefix);
    });
    if (found == entry->grants.end()) return std::nullopt;
    decision.expires_ns = std::min(decision.expires_ns, found->expires_ns);
    if (found->refresh_ns <= now_ns) aging = &*found;
  }
  if (aging != nullptr) {
    aging->refresh_ns = UINT64_MAX;
    *needs_refresh = true;
  }
  return decision;
}

void DecisionCache::Add(const Question& question, const Decision& decision, std::span<const Grant> grants,
                        uint64_t now_ns) {
  if (decision.expires_ns <= now_ns) return;
  StoreEntry(EncodeQuestion(question), {.decision = decision});
  if (grants.empty()) return;
  const uint64_t refresh_ns = decision.expires_ns - (decision.expires_ns - now_ns) / 4;
  Entry entry;
  for (const Grant& grant : grants.first(std::min(grants.size(), kGrantsMax))) {
    entry.grants.push_back({grant, refresh_ns, decision.expires_ns});
  }
  if (const Entry* const earlier = FindEntry(question.caller); earlier != nullptr) {
    for (const TimedGrant& kept : earlier->grants) {
      const bool is_replaced = std::ranges::any_of(grants, [&kept](const Grant& grant) {
        return grant.prefix == kept.grant.prefix && (kept.grant.verbs & ~grant.verbs) == 0;
      });
      if (!is_replaced && kept.expires_ns > now_ns && entry.grants.size() < kGrantsMax)
        entry.grants.push_back(kept);
    }
  }
  StoreEntry(question.caller, std::move(entry));
}

void DecisionCache::Clear() {
  young_ = {};
  old_ = {};
}

DecisionCache::Entry* DecisionCache::FindEntry(const std::string& key) {
  for (Generation* const generation : {&young_, &old_}) {
    if (const auto found = generation->entries.find(key); found != generation->entries.end())
      return &found->second;
  }
  return nullptr;
}

void DecisionCache::StoreEntry(const std::string& key, Entry entry) {
  constexpr size_t kNodeBytes = 96;  // The hash table's node and the allocator's headers.
  entry.bytes = kNodeBytes + sizeof entry + key.size() + entry.decision.reason.size();
  if (const TokenOwner* const owner = entry.decision.maybe_owner.get(); owner != nullptr) {
    entry.bytes += sizeof *owner + owner->name.size();
    for (const std::string& group : owner->groups) entry.bytes += sizeof(std::string) + group.size();
  }
  for (const TimedGrant& each : entry.grants) entry.bytes += sizeof each + each.grant.prefix.size();
  for (Generation* const generation : {&young_, &old_}) {
    if (const auto node = generation->entries.extract(key); !node.empty())
      generation->bytes -= node.mapped().bytes;
  }
  if (entry.bytes > bytes_max_ / 2) return;
  if (young_.bytes + entry.bytes > bytes_max_ / 2) old_ = std::exchange(young_, {});
  young_.bytes += entry.bytes;
  young_.entries.emplace(key, std::move(entry));
}

}  // namespace keyway::webhook
