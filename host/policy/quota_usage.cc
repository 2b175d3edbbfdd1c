// SPDX-License-Identifier: Apache-2.0
#include "host/policy/quota_usage.h"

#include <algorithm>
#include <iterator>
#include <optional>
#include <string_view>
#include <vector>

#include "kernel/state/key_prefix.h"

namespace keyway::core {
namespace {

constexpr size_t kListedChildrenMax = 10'000;  // Of all rules together.

double FindUsedFraction(int64_t usage, int64_t limit) {
  return limit == 0 ? 0 : static_cast<double>(usage) / static_cast<double>(limit);
}

class QuotaUsageTask final : public ReadTask {
 public:
  QuotaUsageTask(Answer owed, const KernelView& kernel)
      : ReadTask(std::move(owed)), kernel_(kernel), store_quota_bytes_(kernel.config().quota_bytes) {
    reply->companion = quotas_;
  }

  Progress Step(size_t keys_max) override {
    for (size_t keys_left = keys_max; scan_.has_value() || StartNextScan(); scan_.reset()) {
      if (keys_left == 0 || !scan_->Step(&keys_left)) return Progress::kMore;
      AddToReply(*scan_);
      visited = keys_max - keys_left;
    }
    reply->quotas = quotas_->data();
    reply->quota_count = quotas_->size();
    auto* const auth = reply->arena.New<kw_auth_info>();
    auth->size = sizeof *auth;
    auth->is_enabled = kernel_.users().is_enabled() ? 1 : 0;
    reply->auth = auth;
    if (has_history()) {
      auto* const entries = reply->arena.NewArray<kw_key_entry>(history_entries_.size());
      std::ranges::copy(history_entries_, entries);
      auto* const listing = reply->arena.New<kw_listing>();
      *listing = {.size = sizeof(kw_listing), .entries = entries, .entry_count = history_entries_.size()};
      reply->listing = listing;
    }
    return Progress::kDone;
  }

 private:
  [[nodiscard]] bool has_history() const { return (answer.request().flags & KW_REQ_HISTORY) != 0; }

  void AddHistoryEntry(kw_slice prefix, const HistoryTotals& history) {
    history_entries_.push_back({.key = prefix,
                                .flags = KW_ENTRY_IS_PREFIX | uint32_t{KW_ENTRY_IS_HISTORY},
                                .count = history.versions,
                                .bytes = history.bytes});
  }

  // Rules can change between two steps, so the next rule is found by the name of the previous one.
  bool StartNextScan() {
    const Quotas::RulesByPrefix& rules = kernel_.quotas().by_prefix();
    for (auto at = rules.lower_bound(previous_.has_value() ? previous_->first : ""); at != rules.end();
         ++at) {
      for (const std::optional<Quota>* const quota : {&at->second.whole, &at->second.each_child}) {
        if (!quota->has_value()) continue;
        auto name = std::pair(at->first, (*quota)->is_for_each_child);
        if (previous_.has_value() && name <= *previous_) continue;
        previous_ = std::move(name);
        const size_t children_max =
            std::min<uint64_t>(answer.As<kw_quota_request>().children_max, children_left_);
        scan_.emplace(
            kernel_, **quota,
            UsageScan::Options{children_max, has_history(), store_quota_bytes_, &answer.request().caller});
        return true;
      }
    }
    return false;
  }

  void AddToReply(const UsageScan& scan) {
    Arena& arena = reply->arena;
    const Quota& quota = scan.quota();
    const bool is_all_visible = scan.IsVisible(quota.prefix);
    if (!is_all_visible && scan.child_total() == 0) return;
    const kw_slice prefix = arena.CopyOf(quota.prefix);
    AddHistoryEntry(prefix, scan.history());
    auto* const children = arena.NewArray<kw_prefix_usage>(scan.fullest_children().size());
    size_t count = 0;
    for (const auto& [fraction, child] : scan.fullest_children()) {
      children[count] = {arena.CopyOf(child.prefix), child.usage.keys, child.usage.record_bytes};
      AddHistoryEntry(children[count++].prefix, child.history);
    }
    children_left_ -= count;
    quotas_->push_back({.id = quota.id,
                        .flags = (quota.is_for_each_child ? uint32_t{KW_QUOTA_EACH_CHILD} : 0) |
                                 (quota.is_report_only ? uint32_t{KW_QUOTA_REPORT_ONLY} : 0),
                        .keys_max = quota.keys_max,
                        .bytes_max = quota.bytes_max,
                        .usage = {prefix, scan.usage().keys, scan.usage().record_bytes},
                        .violations = is_all_visible ? quota.violations : 0,
                        .child_total = scan.child_total(),
                        .children = children,
                        .child_count = count});
  }

  const KernelView kernel_;
  const uint64_t store_quota_bytes_;
  std::vector<kw_key_entry> history_entries_;
  const std::shared_ptr<std::vector<kw_quota>> quotas_ = std::make_shared<std::vector<kw_quota>>();
  // The prefix, and whether the rule is for each child.
  std::optional<std::pair<std::string, bool>> previous_;
  std::optional<UsageScan> scan_;
  size_t children_left_ = kListedChildrenMax;
};

}  // namespace

std::shared_ptr<ReadTask> BeginQuotaUsage(Answer answer, const KernelView& kernel) {
  return std::make_shared<QuotaUsageTask>(std::move(answer), kernel);
}

bool UsageScan::IsVisible(std::string_view prefix) const {
  if (options_.maybe_caller == nullptr || !kernel_.users().is_enabled()) return true;
  const auth::Access access = kernel_.GetAccess(*options_.maybe_caller);
  if (access.may_all()) return true;
  const std::string end = FindPrefixEnd(prefix);
  auth::Touch touch = {.right = auth::Right::kRead,
                       .key = ToSlice(prefix.empty() ? std::string_view("\0", 1) : prefix),
                       .end = ToSlice(end.empty() ? auth::kToTheLast : std::string_view(end))};
  if (access(touch).ok()) return true;
  touch.right = auth::Right::kWrite;
  return access(touch).ok();
}

bool UsageScan::MeasureHistory(std::string_view scope, size_t* keys_left) {
  if (!options_.measures_history) return true;
  if (!history_scan_.has_value() || scope != scope_) {
    scope_ = scope;
    scope_history_ = {};
    history_scan_.emplace(kernel_, scope_, FindPrefixEnd(scope));
  }
  return history_scan_->Step(keys_left, [this](std::string_view /*key*/, const HistoryTotals& history) {
    scope_history_.Add(history);
  });
}

bool UsageScan::Step(size_t* keys_left) {
  const mvcc::KeyIndex& index = kernel_.keys().index();
  if (!quota_.is_for_each_child) {
    *keys_left -= std::min(*keys_left, kKeysPerSum);
    if (!IsVisible(quota_.prefix)) return true;
    if (!MeasureHistory(quota_.prefix, keys_left)) return false;
    history_ = scope_history_;
    usage_ = SumPrefix(index, quota_.prefix);
    return true;
  }
  const std::string end = FindPrefixEnd(quota_.prefix);
  for (mvcc::KeyIndex::Span span = FindSpan(index, cursor_, end); !span.empty();) {
    index.CopyKey(span.begin, &cursor_);
    if (*keys_left == 0) return false;
    const std::string_view child = FindChild(quota_.prefix, cursor_);
    *keys_left -=
        std::min(*keys_left, (child.empty() ? 1 : 2 * kKeysPerSum) + cursor_.size() / mvcc::kBytesPerKey);
    if (child.empty()) {
      span.begin = index.Next(span.begin);
    } else {
      if (!kernel_.quotas().IsOverridden(quota_, child) && IsVisible(child)) {
        if (!MeasureHistory(child, keys_left)) return false;
        CountChild(child);
      }
      span = FindSpan(index, FindPrefixEnd(child), end);
    }
  }
  return true;
}

void UsageScan::CountChild(std::string_view child) {
  const mvcc::KeyTotals usage = SumPrefix(kernel_.keys().index(), child);
  if (scope_history_.bytes > history_.bytes) history_ = scope_history_;
  if (usage.keys == 0) return;
  ++child_total_;
  usage_ = {std::max(usage_.keys, usage.keys), std::max(usage_.record_bytes, usage.record_bytes)};
  const double fraction = std::max(
      {FindUsedFraction(usage.keys, quota_.keys_max), FindUsedFraction(usage.record_bytes, quota_.bytes_max),
       FindUsedFraction(scope_history_.bytes, static_cast<int64_t>(options_.store_quota_bytes))});
  fullest_.emplace(fraction,
                   Child{std::string(child.substr(0, KW_RULE_NAME_BYTES_MAX)), usage, scope_history_});
  if (fullest_.size() > options_.children_max) fullest_.erase(std::prev(fullest_.end()));
}

}  // namespace keyway::core
