// SPDX-License-Identifier: Apache-2.0
#include "kernel/state/rules.h"

#include "kernel/base/bytes.h"
#include "kernel/base/coding.h"
#include "kernel/base/limits.h"
#include "kernel/base/sha256.h"

namespace keyway::core {
namespace {

// The kernel must always be able to write its own rules, so they take nothing from the operator's limits.
bool IsCounted(const kw_rule& rule) { return rule.kind != KW_RULE_HISTORY && rule.kind != KW_RULE_RESTORE; }

size_t CountRuleBytes(const kw_rule& rule) { return rule.name.len + rule.value.len; }

std::string EncodeKindAndName(const kw_rule& rule) {
  std::string bytes;
  PutFixed32(&bytes, rule.kind);
  PutBytes(&bytes, ToView(rule.name));
  return bytes;
}

}  // namespace

bool IsValidRule(const kw_rule& rule) {
  return rule.kind != 0 && rule.name.len != 0 && rule.name.len <= KW_RULE_NAME_BYTES_MAX &&
         rule.value.len <= KW_RULE_VALUE_BYTES_MAX;
}

// Names are longer than the 16 bytes that a key may have, so the key is a hash.
std::string MakeRuleKey(const kw_rule& rule) { return Sha256(EncodeKindAndName(rule)).Bytes().substr(0, 16); }

std::string EncodeRule(const kw_rule& rule) {
  std::string bytes = EncodeKindAndName(rule);
  PutBytes(&bytes, ToView(rule.value));
  return bytes;
}

std::optional<kw_rule> DecodeRule(std::string_view key, std::string_view value) {
  Reader reader(value);
  const kw_rule rule = {
      .kind = reader.Fixed32(), .name = ToSlice(reader.Bytes()), .value = ToSlice(reader.Bytes())};
  if (!reader.ok() || !reader.empty() || !IsValidRule(rule) || key != MakeRuleKey(rule)) return std::nullopt;
  return rule;
}

const Rules::ValuesByName& Rules::OfKind(uint32_t kind) const {
  static const ValuesByName kNoRules;
  const auto found = by_kind_.find(kind);
  return found == by_kind_.end() ? kNoRules : found->second;
}

std::optional<kw_rule> Rules::Find(const kw_rule& rule) const {
  const ValuesByName& values = OfKind(rule.kind);
  const auto found = values.find(std::string(ToView(rule.name)));
  if (found == values.end()) return std::nullopt;
  return kw_rule{.kind = rule.kind, .name = ToSlice(found->first), .value = ToSlice(found->second)};
}

Outcome Rules::Set(const kw_rule& rule) {
  if (!IsCounted(rule)) {
    by_kind_[rule.kind][std::string(ToView(rule.name))] = ToView(rule.value);
    return {};
  }
  const std::optional<kw_rule> old = Find(rule);
  const size_t count = count_ + (old.has_value() ? 0 : 1);
  const size_t bytes = bytes_ + CountRuleBytes(rule) - (old.has_value() ? CountRuleBytes(*old) : 0);
  const bool is_over = count > kRulesMax || bytes > kRulesBytesMax;
  if (is_over && rule.kind != KW_RULE_FAILOVER) return Failure(KW_DETAIL_TOO_MANY_RULES);
  by_kind_[rule.kind][std::string(ToView(rule.name))] = ToView(rule.value);
  count_ = count;
  bytes_ = bytes;
  return {};
}

void Rules::Remove(const kw_rule& rule) {
  const std::optional<kw_rule> old = Find(rule);
  if (!old.has_value()) return;
  if (IsCounted(rule)) {
    --count_;
    bytes_ -= CountRuleBytes(*old);
  }
  by_kind_[rule.kind].erase(std::string(ToView(rule.name)));
}

}  // namespace keyway::core
