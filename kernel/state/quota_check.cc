// SPDX-License-Identifier: Apache-2.0
#include "kernel/state/quota_check.h"

#include <algorithm>
#include <iterator>

#include "absl/strings/str_cat.h"
#include "kernel/base/bytes.h"
#include "kernel/state/key_prefix.h"

namespace keyway::core {
namespace {

constexpr int64_t kRecordOverheadBytesMax = 64;
constexpr int64_t kSmallGrowthBytes = 1024;
constexpr int64_t kDeletionMarkBytes = 128;  // Kubernetes adds about 75, or 110 for a foreground deletion.

void ChargeKeys(size_t keys, size_t* keys_left) { *keys_left -= std::min(*keys_left, keys); }

mvcc::KeyTotals BoundGrowth(const kw_op& put) {
  return {1, static_cast<int64_t>(put.key.len + put.value.len) + kRecordOverheadBytesMax};
}

bool ExceedsLimit(int64_t usage, int64_t limit) { return limit != 0 && usage > limit; }

// Kubernetes updates an object in order to delete it, and renews leases by updates. Larger updates, such as those of a
// status, cannot use up the space for one deletion mark per key. Neither can a limit that was set below the usage.
int64_t FindByteCeiling(const Quota& quota, int64_t key_count, bool creates_keys, int64_t growth_bytes) {
  if (creates_keys || quota.bytes_max == 0) return quota.bytes_max;
  if (growth_bytes > kSmallGrowthBytes) return quota.bytes_max + quota.bytes_max / 10;
  const int64_t base = std::max(quota.bytes_max, quota.initial_bytes);
  return base + base / 4 + (growth_bytes <= kDeletionMarkBytes ? key_count * kDeletionMarkBytes : 0);
}

// The message must fit a kw_error. It omits the usage, which may include keys that the caller may not read.
std::string ExplainRefusal(std::string_view scope, const Quota& quota, bool is_about_keys) {
  const int64_t limit = is_about_keys ? quota.keys_max : quota.bytes_max;
  return absl::StrCat("storage quota exceeded: prefix ", QuotePrefix(scope), " is limited to ", limit,
                      is_about_keys ? " key" : " byte", limit == 1 ? "" : "s",
                      ". Delete keys, or raise the limit with `keywayctl quota set`");
}

}  // namespace

bool QuotaCheck::Step(size_t* keys_left) {
  for (; next_op_ < ops_.size(); ++next_op_) {
    if (*keys_left == 0) return false;
    if (ops_[next_op_].op->kind == KW_OP_PUT) FindScopesNearLimit(*ops_[next_op_].op, keys_left);
  }
  if (!near_limit_.empty() && puts_.empty()) SortOperations();
  // In descending order, a refusal names a full prefix before the full prefixes around it.
  while (!near_limit_.empty() && !refusal_.has_value()) {
    const auto last = std::prev(near_limit_.end());
    const std::string_view scope = last->first.first;
    if (!tally_.has_value()) {
      const auto first_put =
          std::ranges::partition_point(puts_, [&](const kw_op* put) { return ToView(put->key) < scope; });
      tally_ = Tally{.next_put = static_cast<size_t>(first_put - puts_.begin()),
                     .next_range = FindRangeEndingAfter(scope),
                     .growth = {},
                     .growth_bound = {}};
    }
    if (!CountScope(scope, &*tally_, keys_left)) return false;
    JudgeScope(scope, last->second, *tally_);
    ChargeKeys(kKeysPerSum, keys_left);
    tally_.reset();
    near_limit_.erase(last);
  }
  return true;
}

void QuotaCheck::FindScopesNearLimit(const kw_op& put, size_t* keys_left) {
  ChargeKeys(1, keys_left);
  quotas_->VisitRules(ToView(put.key), [&](std::string_view scope, Quota* quota) {
    ChargeKeys(scope.size() / mvcc::kBytesPerKey, keys_left);
    if (mvcc::KeyTotals* const bound = quotas_->FindUsageBound(scope); bound != nullptr) {
      bound->Add(BoundGrowth(put));
      if (!ExceedsLimit(bound->keys, quota->keys_max) && !ExceedsLimit(bound->record_bytes, quota->bytes_max))
        return;
    }
    near_limit_.emplace(std::pair(scope, quota->prefix.size()), quota);
  });
}

void QuotaCheck::SortOperations() {
  std::vector<KeyRange> ranges;
  for (const mvcc::TxnPlan::Op& planned : ops_) {
    const kw_op& op = *planned.op;
    if (op.kind == KW_OP_PUT) puts_.push_back(&op);
    if (op.kind != KW_OP_DELETE) continue;
    KeyRange range = {std::string(ToView(op.key)), std::string(ToView(op.end))};
    if (range.end.empty()) {
      range.end = range.begin + '\0';
    } else if (range.end == std::string_view("\0", 1)) {
      range.end.clear();
    }
    if (range.end.empty() || range.begin < range.end) ranges.push_back(std::move(range));
  }
  std::ranges::sort(puts_, {}, [](const kw_op* put) { return ToView(put->key); });
  std::ranges::sort(ranges, {}, &KeyRange::begin);
  for (KeyRange& range : ranges) {
    if (!deleted_.empty() && deleted_.back().end.empty()) return;
    if (deleted_.empty() || deleted_.back().end < range.begin) {
      deleted_.push_back(std::move(range));
    } else if (range.end.empty() || deleted_.back().end < range.end) {
      deleted_.back().end = std::move(range.end);
    }
  }
}

size_t QuotaCheck::FindRangeEndingAfter(std::string_view key) const {
  const auto ends_before = [&](const KeyRange& range) { return !range.end.empty() && range.end <= key; };
  return static_cast<size_t>(std::ranges::partition_point(deleted_, ends_before) - deleted_.begin());
}

bool QuotaCheck::CountScope(std::string_view scope, Tally* tally, size_t* keys_left) const {
  for (; tally->next_put < puts_.size(); ++tally->next_put) {
    const kw_op& put = *puts_[tally->next_put];
    if (!ToView(put.key).starts_with(scope)) break;
    if (*keys_left == 0) return false;
    ChargeKeys(1 + put.key.len / mvcc::kBytesPerKey, keys_left);
    CountPut(put, tally);
  }
  for (; tally->next_range < deleted_.size(); ++tally->next_range) {
    const KeyRange& range = deleted_[tally->next_range];
    const std::string_view begin = std::max<std::string_view>(range.begin, scope);
    if (!begin.starts_with(scope)) break;
    if (*keys_left == 0) return false;
    ChargeKeys(kKeysPerSum, keys_left);
    const std::string end = range.end.starts_with(scope) ? range.end : FindPrefixEnd(scope);
    const mvcc::KeyTotals freed = mvcc_.index().SumLive(FindSpan(mvcc_.index(), begin, end));
    tally->growth.Add({-freed.keys, -freed.record_bytes});
  }
  return true;
}

// A put of a key that the transaction also deletes counts as a creation, whichever comes first. An update is measured
// with the key's old revision, version and lease, so that it never grows by these numbers alone.
void QuotaCheck::CountPut(const kw_op& put, Tally* tally) const {
  const std::string_view key = ToView(put.key);
  tally->growth_bound.Add(BoundGrowth(put));
  const size_t range = FindRangeEndingAfter(key);
  const bool is_deleted = range < deleted_.size() && deleted_[range].begin <= key;
  const mvcc::Item item = mvcc_.index().FindOrNew(key);
  mvcc::RecordFields record = {.key = key, .value = ToView(put.value)};
  if (is_deleted || !item.is_live()) {
    record.create_revision = record.mod_revision = mvcc_.revision() + 1;
    record.version = 1;
    record.lease = put.lease;
    tally->growth.Add({1, static_cast<int64_t>(mvcc::RecordSize(record))});
    tally->creates_keys = true;
  } else if ((put.flags & KW_PUT_IGNORE_VALUE) == 0) {
    record.create_revision = item.create_revision();
    record.mod_revision = item.revision().main;
    record.version = item.version();
    record.lease = item.lease();
    tally->growth.Add({0, static_cast<int64_t>(mvcc::RecordSize(record)) - int64_t{item.record_bytes()}});
  }
}

void QuotaCheck::JudgeScope(std::string_view scope, Quota* quota, const Tally& tally) {
  const mvcc::KeyTotals usage = SumPrefix(mvcc_.index(), scope);
  mvcc::KeyTotals bound = usage;
  bound.Add(tally.growth_bound);
  quotas_->SetUsageBound(scope, bound);

  const mvcc::KeyTotals& growth = tally.growth;
  const int64_t ceiling = FindByteCeiling(*quota, usage.keys, tally.creates_keys, growth.record_bytes);
  const bool has_too_many_keys = growth.keys > 0 && ExceedsLimit(usage.keys + growth.keys, quota->keys_max);
  const bool has_too_many_bytes =
      growth.record_bytes > 0 && ExceedsLimit(usage.record_bytes + growth.record_bytes, ceiling);
  if (!has_too_many_keys && !has_too_many_bytes) return;
  ++quota->violations;
  if (!quota->is_report_only) refusal_ = ExplainRefusal(scope, *quota, has_too_many_keys);
}

}  // namespace keyway::core
