// SPDX-License-Identifier: Apache-2.0
#include "host/auth/caller_groups.h"

#include <algorithm>
#include <cstdint>
#include <utility>

#include "kernel/base/bytes.h"
#include "kernel/base/sha256.h"

namespace keyway {
namespace {

constexpr size_t kGroupDigestDigits = 32;

size_t MeasureGroupSet(const GroupSet& set) {
  size_t bytes = sizeof set;
  for (const std::string& name : set.names) bytes += sizeof(std::string) + sizeof(kw_slice) + name.size();
  return bytes;
}

std::shared_ptr<const GroupSet> MakeGroupSet(std::vector<std::string> groups, bool is_complete) {
  std::ranges::sort(groups);
  groups.erase(std::unique(groups.begin(), groups.end()), groups.end());
  auto set = std::make_shared<GroupSet>();
  set->names = std::move(groups);
  set->is_complete = is_complete;
  Sha256 hash;
  hash.Add(&is_complete, sizeof is_complete);
  for (const std::string& name : set->names) {
    const uint64_t length = name.size();
    hash.Add(&length, sizeof length);
    hash.Add(name.data(), name.size());
    set->slices.push_back(ToSlice(name));
  }
  set->digest = '\1' + hash.Hex().substr(0, kGroupDigestDigits);
  return set;
}

}  // namespace

void CallerGroups::Attach(std::vector<std::string> groups, bool is_complete, std::string* caller_name) {
  if (!is_enabled_ || (groups.empty() && is_complete)) return;
  const std::shared_ptr<const GroupSet> set = MakeGroupSet(std::move(groups), is_complete);
  caller_name->append(set->digest).push_back('\0');
  const std::lock_guard lock(mutex_);
  if (const auto known = by_digest_.find(set->digest); known != by_digest_.end()) {
    sets_.splice(sets_.begin(), sets_, known->second);
    return;
  }
  sets_.push_front(set);
  by_digest_.emplace(set->digest, sets_.begin());
  bytes_ += MeasureGroupSet(*set);
  while (bytes_ > bytes_max_ && sets_.size() > 1) {
    bytes_ -= MeasureGroupSet(*sets_.back());
    by_digest_.erase(sets_.back()->digest);
    sets_.pop_back();
  }
}

std::shared_ptr<const GroupSet> CallerGroups::Find(const kw_caller& caller) {
  // The digest is the last field, with a zero byte on either side.
  constexpr size_t kTailBytes = kGroupDigestDigits + 3;
  const std::string_view name = ToView(caller.name);
  if (caller.kind != KW_CALLER_EXTERNAL || name.size() < kTailBytes) return no_groups_;
  const std::string_view tail = name.substr(name.size() - kTailBytes);
  const std::string_view digest = tail.substr(1, kGroupDigestDigits + 1);
  if (tail.front() != '\0' || !IsDigest(digest)) return no_groups_;
  const std::lock_guard lock(mutex_);
  const auto known = by_digest_.find(digest);
  if (known == by_digest_.end()) return nullptr;
  sets_.splice(sets_.begin(), sets_, known->second);
  return sets_.front();
}

}  // namespace keyway
