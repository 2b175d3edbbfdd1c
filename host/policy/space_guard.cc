// SPDX-License-Identifier: Apache-2.0
#include "host/policy/space_guard.h"

#include <algorithm>
#include <span>
#include <utility>

#include "absl/functional/function_ref.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"

namespace keyway::core {
namespace {

// These are shares of the store's quota.
constexpr uint64_t kMeasurePercent = 70;
constexpr uint64_t kNearlyFullPercent = 90;  // From here on, a key's innermost prefix refuses large writes.
constexpr uint64_t kCriticalPercent = 95;    // From here on, every enclosing prefix refuses all puts.

// Heartbeats and leader elections are smaller than this, so they outlast the large writes of their own prefix.
constexpr uint64_t kSmallWriteBytesMax = 1024;
constexpr size_t kTrackedPrefixesMax = 16384;
constexpr size_t kScannedKeysPerTick = 16'000;
constexpr uint64_t kScanPauseMs = 500;
// A member that has just started needs a moment to learn the size of its store.
constexpr uint64_t kDisarmAfterMs = 2000;

void VisitPuts(const kw_txn& txn, absl::FunctionRef<void(const kw_op&)> visit) {
  for (const auto ops : {std::span(txn.then_ops, txn.then_count), std::span(txn.else_ops, txn.else_count)}) {
    for (const kw_op& op : ops) {
      if (op.kind == KW_OP_PUT) visit(op);
      if (op.kind == KW_OP_TXN) VisitPuts(*op.txn, visit);
    }
  }
}

uint64_t MeasureLiveRecord(const KernelView& kernel, std::string_view key) {
  return kernel.keys().index().FindOrNew(key).record_bytes();
}

// The message must fit a kw_error.
std::string ExplainFullStore(std::string_view prefix) {
  constexpr size_t kShownBytesMax = 56;
  std::string shown = absl::CHexEscape(std::string(prefix.substr(0, kShownBytesMax)));
  if (prefix.size() > kShownBytesMax || shown.size() > kShownBytesMax) {
    shown = shown.substr(0, kShownBytesMax) + "...";
  }
  return absl::StrCat("storage quota exceeded: the store is nearly full, and prefix \"", shown,
                      "\" has more history than there is free space. Write less, compact, or raise "
                      "limits.quota_bytes");
}

}  // namespace

SpaceGuard::SpaceGuard(const Kernel& kernel)
    : kernel_(kernel),
      refusal_counter_(kernel_.metrics()->Counter(
          "keyway_prefix_history_refusals_total",
          "Writes that this member refused because the history of their prefix was filling the store.")) {}

uint64_t SpaceGuard::ComputeQuotaShare(uint64_t percent) const {
  return kernel_.config().quota_bytes * percent / 100;
}

uint64_t SpaceGuard::FindHistoryBytes(std::string_view prefix) const {
  const auto found = history_.find(prefix);
  return found == history_.end() ? 0 : found->second;
}

void SpaceGuard::AddHistory(std::string_view prefix, uint64_t bytes, BytesByPrefix* totals) const {
  if (const auto found = totals->find(prefix); found != totals->end()) {
    found->second += bytes;
    return;
  }
  if (prefix.size() > KW_RULE_NAME_BYTES_MAX) return;
  if (totals->size() >= kTrackedPrefixesMax) {
    const uint64_t negligible_bytes = ComputeQuotaShare(1) / 10;
    std::erase_if(*totals, [&](const auto& total) { return total.second <= negligible_bytes; });
  }
  totals->emplace(prefix, bytes);
}

void SpaceGuard::CheckWrite(Answer* answer) {
  const uint64_t quota_bytes = kernel_.config().quota_bytes;
  if (quota_bytes == 0 || kernel_.quotas().by_prefix().empty() || answer->request().kind != KW_REQ_TXN)
    return;
  if (kernel_.is_partial() || kernel_.alarms().HasAlarm(KW_ALARM_NO_SPACE)) return;
  const kw_txn& txn = answer->As<kw_txn_request>().txn;
  uint64_t write_bytes = 0;
  VisitPuts(txn, [&](const kw_op& put) {
    const bool keeps_value = (put.flags & KW_PUT_IGNORE_VALUE) != 0;
    write_bytes += keeps_value ? MeasureLiveRecord(kernel_, ToView(put.key)) : put.key.len + put.value.len;
  });
  const uint64_t used_bytes = kernel_.MeasureStoreBytes() + passed_bytes_ + write_bytes;
  const bool is_small = write_bytes <= kSmallWriteBytesMax;
  if (used_bytes >= ComputeQuotaShare(is_small ? kCriticalPercent : kNearlyFullPercent)) {
    std::optional<std::string_view> cause;
    VisitPuts(txn, [&](const kw_op& put) {
      if (!cause.has_value()) cause = FindCause(ToView(put.key), used_bytes);
    });
    if (cause.has_value()) {
      Add(refusal_counter_, 1);
      return answer->Fail(Failure(KW_DETAIL_QUOTA_EXCEEDED), ExplainFullStore(*cause));
    }
  }
  passed_bytes_ += write_bytes;
  // A fast client could fill a small store between two scans.
  if (used_bytes >= ComputeQuotaShare(kMeasurePercent)) {
    VisitPuts(txn, [this](const kw_op& put) { CountReplacedRecord(ToView(put.key)); });
  }
}

std::optional<std::string_view> SpaceGuard::FindCause(std::string_view key, uint64_t used_bytes) const {
  const uint64_t quota_bytes = kernel_.config().quota_bytes;
  // `used_bytes` can be too high, so a prefix with next to no history must not count as a cause.
  const uint64_t free_bytes = std::max(quota_bytes - std::min(quota_bytes, used_bytes), ComputeQuotaShare(1));
  std::optional<std::string_view> cause;
  kernel_.VisitEnforcedPrefixes(key, [&](std::string_view prefix) {
    if (FindHistoryBytes(prefix) > free_bytes) cause = prefix;
    return !cause.has_value() && used_bytes >= ComputeQuotaShare(kCriticalPercent);
  });
  return cause;
}

void SpaceGuard::CountReplacedRecord(std::string_view key) {
  kernel_.VisitEnforcedPrefixes(key, [&](std::string_view prefix) {
    AddHistory(prefix, MeasureLiveRecord(kernel_, key), &history_);
    return false;
  });
}

void SpaceGuard::Tick() {
  passed_bytes_ = 0;
  MeasureHistory();
  DisarmAlarms();
}

void SpaceGuard::MeasureHistory() {
  if (kernel_.is_partial() || kernel_.quotas().by_prefix().empty() || kernel_.config().quota_bytes == 0 ||
      kernel_.MeasureStoreBytes() < ComputeQuotaShare(kMeasurePercent)) {
    scan_.reset();
    history_.clear();
    counted_.clear();
    return;
  }
  const uint64_t now_ms = kernel_.now_ms();
  if (!scan_.has_value()) {
    if (now_ms < next_scan_ms_) return;
    scan_.emplace(kernel_, "", "");
  }
  size_t keys_left = kScannedKeysPerTick;
  const bool has_ended = scan_->Step(&keys_left, [this](std::string_view key, const HistoryTotals& history) {
    CountKey(key, static_cast<uint64_t>(history.bytes));
  });
  if (!has_ended) return;
  scan_.reset();
  history_ = std::exchange(counted_, {});
  // On a store that is nearly full, the next scan must soon correct the enclosing prefixes.
  next_scan_ms_ =
      now_ms + (kernel_.MeasureStoreBytes() < ComputeQuotaShare(kNearlyFullPercent) ? kScanPauseMs : 0);
}

// A prefix that is large enough to be refused by itself does not count against the prefixes around it, so that its
// neighbors keep working.
void SpaceGuard::CountKey(std::string_view key, uint64_t history_bytes) {
  kernel_.VisitEnforcedPrefixes(key, [&](std::string_view prefix) {
    AddHistory(prefix, history_bytes, &counted_);
    const auto counted = counted_.find(prefix);
    const uint64_t bytes =
        std::max(FindHistoryBytes(prefix), counted == counted_.end() ? 0 : counted->second);
    return bytes <= ComputeQuotaShare(100 - kCriticalPercent);
  });
}

// Each member ends its own alarm. The leader also ends those of members that cannot do so.
void SpaceGuard::DisarmAlarms() {
  const bool has_space = kernel_.config().quota_bytes == 0 ||
                         kernel_.MeasureStoreBytes() < ComputeQuotaShare(kNearlyFullPercent);
  if (!kernel_.config().disarms_space_alarm || kernel_.alarms().automatic_alarms.empty() ||
      kernel_.is_partial() || !has_space || kernel_.raft().leader() == 0) {
    disarm_ms_ = 0;
    return;
  }
  if (disarm_ms_ == 0) disarm_ms_ = kernel_.now_ms() + kDisarmAfterMs;
  if (kernel_.now_ms() < disarm_ms_) return;
  disarm_ms_ = 0;
  const uint64_t own_id = kernel_.identity().member_id;
  for (const Alarm& alarm : kernel_.alarms().automatic_alarms) {
    const bool is_absent =
        kernel_.members().Find(alarm.member) == nullptr || !kernel_.GetPeerStatus(alarm.member).is_in_contact;
    if (alarm.member == own_id || (kernel_.is_leader() && is_absent)) kernel_.ProposeAlarmEnd(alarm);
  }
}

}  // namespace keyway::core
