// SPDX-License-Identifier: Apache-2.0
#include "host/admission/request_cost.h"

#include <algorithm>
#include <cstddef>
#include <span>

#include "keyway/admission.hpp"

namespace keyway::admission {
namespace {

// Returns the total length. It samples a very long list, because the core thread must not pause for it.
uint64_t SumLengths(const kw_slice* slices, size_t count) {
  constexpr size_t kSamplesMax = 32768;
  const size_t stride = 1 + count / kSamplesMax;
  uint64_t bytes = 0;
  for (size_t i = 0; i < count; i += stride) bytes += slices[i].len;
  return bytes * stride;
}

void AddResults(std::span<const kw_op_result> results, ReplySize* size, uint64_t* range_count) {
  for (const kw_op_result& result : results) {
    size->bytes += SumLengths(result.records, result.record_count);
    if (result.kind == KW_OP_RANGE) ++*range_count;
    if (result.kind == KW_OP_PUT) ++size->visited_keys;
    if (result.kind == KW_OP_DELETE) size->visited_keys += static_cast<uint64_t>(result.count);
    if (result.kind == KW_OP_TXN) AddResults({result.nested, result.nested_count}, size, range_count);
  }
}

}  // namespace

RequestSize MeasureRequest(const kw_request& request) {
  RequestSize size;
  ForEachKeyAccess(request, [&size](const KeyAccess& access) {
    size.bytes += access.key.size() + access.end.size() + access.value.size();
    if (size.first_key.empty()) size.first_key = access.key;
  });
  return size;
}

ReplySize MeasureReply(const Reply& reply) {
  ReplySize size = {.rewritten_bytes = reply.rewritten_bytes};
  uint64_t range_count = 0;
  AddResults({reply.results, reply.result_count}, &size, &range_count);
  // A read of one cached key is not counted in the reply.
  size.visited_keys += std::max<uint64_t>(reply.visited_keys, range_count);
  if (const kw_listing* const listing = reply.listing; listing != nullptr) {
    size.visited_keys += std::max<uint64_t>(listing->examined, listing->entry_count);
    for (const kw_key_entry& entry : std::span(listing->entries, listing->entry_count)) {
      size.bytes += entry.key.len;
    }
  }
  if (const kw_lease_info* const lease = reply.lease; lease != nullptr) {
    size.visited_keys += lease->key_count;
    size.bytes += SumLengths(lease->keys, lease->key_count) + lease->id_count * sizeof(int64_t);
  }
  if (const kw_snapshot* const snapshot = reply.snapshot; snapshot != nullptr) {
    size.visited_keys += snapshot->record_count;
    for (const kw_snapshot_record& each : std::span(snapshot->records, snapshot->record_count)) {
      size.bytes += each.record.len;
    }
  }
  return size;
}

RequestClass ClassifyRequest(const kw_request& request) {
  if (IsLogin(request)) return RequestClass::kQuery;
  if (request.caller.kind == KW_CALLER_INTERNAL || (request.flags & KW_REQ_CLEANUP) != 0 ||
      FindSingleReadKey(request) == "health") {
    return RequestClass::kExempt;
  }
  if (request.kind == KW_REQ_RANGE && (request.flags & KW_REQ_RESTORING) != 0)
    return RequestClass::kAdministration;
  if (IsDataRequest(request)) return RequestClass::kData;
  switch (request.kind) {
    case KW_REQ_LEASE_KEEP_ALIVE:
      return RequestClass::kRenewal;
    case KW_REQ_ALARM:
      return reinterpret_cast<const kw_alarm_request&>(request).action == KW_ALARM_GET
                 ? RequestClass::kQuery
                 : RequestClass::kAdministration;
    case KW_REQ_MEMBER_LIST:
    case KW_REQ_STATUS:
    case KW_REQ_HASH_KV:
    case KW_REQ_HASH:
    case KW_REQ_DEFRAGMENT:
    case KW_REQ_AUTH_STATUS:
    case KW_REQ_USER_GET:
    case KW_REQ_USER_LIST:
    case KW_REQ_ROLE_GET:
    case KW_REQ_ROLE_LIST:
    case KW_REQ_CLUSTER_VERSION:
    case KW_REQ_WHO_AM_I:
    case KW_REQ_INSPECT_CLUSTER:
    case KW_REQ_QUOTA_USAGE:
    case KW_REQ_REVISION_TIMES:
      return RequestClass::kQuery;
    default:
      return RequestClass::kAdministration;
  }
}

void LowerReplyLimit(kw_request* request) {
  constexpr uint64_t kDelayedReplyBytesMax = 4096;
  if ((request->flags & (KW_REQ_REPEATABLE | KW_REQ_REPEATED)) != KW_REQ_REPEATABLE) return;
  if (request->kind == KW_REQ_RANGE) {
    reinterpret_cast<kw_range_request*>(request)->reply_bytes_max = kDelayedReplyBytesMax;
  } else if (request->kind == KW_REQ_TXN) {
    reinterpret_cast<kw_txn_request*>(request)->reply_bytes_max = kDelayedReplyBytesMax;
  }
}

}  // namespace keyway::admission
