// SPDX-License-Identifier: Apache-2.0
#include "host/memory/memory_policy.h"

#include <algorithm>
#include <functional>
#include <span>
#include <string_view>

#include "kernel/base/bytes.h"

namespace keyway {
namespace {

// The thresholds of the levels after kPlenty, in percent of the limit.
constexpr std::array<uint64_t, 4> kLevelPercents = {50, 75, 85, 92};
constexpr uint64_t kHysteresisPercent = 3;
constexpr uint64_t kVersionBytes = 32, kLeaseBytes = 128;

// A client is refused only if it has added this part of the limit, and this part of what the largest client has.
constexpr uint64_t kPartOfLimitMin = 256, kPartOfLargestMin = 4;
constexpr uint64_t kBusyConnectionPart = 64;  // Of its client's additions.
constexpr uint64_t kHalfLifePart = 8;         // Of the limit.

// Kubernetes writes this key before each compaction, and does not compact if that fails.
constexpr std::string_view kCompactionKey = "compact_rev_key";

uint64_t EstimateTxnGrowthBytes(const kw_txn& txn) {
  uint64_t bytes = 0;
  for (const auto ops : {std::span(txn.then_ops, txn.then_count), std::span(txn.else_ops, txn.else_count)}) {
    for (const kw_op& op : ops) {
      if (op.kind == KW_OP_TXN) bytes += EstimateTxnGrowthBytes(*op.txn);
      if (op.kind == KW_OP_PUT && ToView(op.key) != kCompactionKey) bytes += kVersionBytes + op.key.len;
    }
  }
  return bytes;
}

}  // namespace

MemoryLevel ChooseMemoryLevel(MemoryLevel previous, uint64_t used_bytes, uint64_t key_count,
                              uint64_t limit_bytes) {
  const uint64_t percent = (used_bytes + key_count * kDeleteReserveBytes) / (limit_bytes / 100 + 1);
  size_t level = 0;
  while (level < kLevelPercents.size() &&
         percent + (level < static_cast<size_t>(previous) ? kHysteresisPercent : 0) >=
             kLevelPercents[level]) {
    ++level;
  }
  return static_cast<MemoryLevel>(level);
}

uint64_t EstimateGrowthBytes(const kw_request& request) {
  if (request.caller.kind == KW_CALLER_INTERNAL) return 0;
  if (request.kind == KW_REQ_LEASE_GRANT) return kLeaseBytes;
  if (request.kind != KW_REQ_TXN) return 0;
  return EstimateTxnGrowthBytes(reinterpret_cast<const kw_txn_request&>(request).txn);
}

bool GrowthLedger::Admit(const kw_caller& caller, uint64_t bytes, MemoryLevel level) {
  const std::hash<std::string_view> hash;
  const std::string_view address = ToView(caller.address);
  const size_t user_hash = hash(ToView(caller.name)) * 31;
  uint64_t& client = clients_[(user_hash + hash(address.substr(0, address.rfind(':')))) % kSlots];
  uint64_t& connection = connections_[(user_hash + hash(address)) % kSlots];
  if (level >= MemoryLevel::kCritical &&
      client >= std::max(limit_bytes_ / kPartOfLimitMin, client_bytes_max_ / kPartOfLargestMin) &&
      (level == MemoryLevel::kExhausted || connection >= client / kBusyConnectionPart)) {
    return false;
  }
  client += bytes;
  connection += bytes;
  client_bytes_max_ = std::max(client_bytes_max_, client);
  added_bytes_ += bytes;
  if (added_bytes_ >= limit_bytes_ / kHalfLifePart) Halve();
  return true;
}

void GrowthLedger::Halve() {
  for (uint64_t& bytes : clients_) bytes /= 2;
  for (uint64_t& bytes : connections_) bytes /= 2;
  client_bytes_max_ /= 2;
  added_bytes_ = 0;
}

}  // namespace keyway
