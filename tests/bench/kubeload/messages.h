// SPDX-License-Identifier: Apache-2.0
//
// The etcd messages that an API server uses, in wire form. The field numbers are those of lib/proto/etcd/rpc.proto.
#pragma once

#include <bit>
#include <cstdint>
#include <string>
#include <string_view>

#include "../loadgen/wire.h"

namespace keyway::kubeload {

using loadgen::Fields;
using loadgen::PutBytes;
using loadgen::PutInteger;
using loadgen::ReplyRevision;

inline std::string EncodeField(uint32_t field, std::string_view bytes) {
  std::string message;
  PutBytes(&message, field, bytes);
  return message;
}

inline uint64_t FindInteger(std::string_view message, uint32_t field) {
  for (Fields fields(message); fields.Next();) {
    if (fields.field() == field) return fields.integer();
  }
  return 0;
}

inline std::string_view FindBytes(std::string_view message, uint32_t field) {
  for (Fields fields(message); fields.Next();) {
    if (fields.field() == field) return fields.bytes();
  }
  return {};
}

inline std::string EncodeRange(std::string_view key, std::string_view end = {}) {
  std::string request = EncodeField(1, key);
  if (!end.empty()) PutBytes(&request, 2, end);
  return request;
}

// The functions below write a transaction into one buffer, from the outside in. All their field numbers are below 16.
inline constexpr uint32_t kTxnSuccess = 2, kTxnFailure = 3;
inline constexpr uint32_t kRangeOp = 1, kPutOp = 2, kDeleteOp = 3;

inline size_t MeasureVarint(uint64_t value) {
  return (static_cast<size_t>(std::bit_width(value | 1)) + 6) / 7;
}
inline size_t MeasureInteger(uint64_t value) { return value == 0 ? 0 : 1 + MeasureVarint(value); }
inline size_t MeasureBytes(size_t size) { return 1 + MeasureVarint(size) + size; }

// Starts a length-delimited field, whose `size` bytes the caller appends.
inline void StartBytes(std::string* out, uint32_t field, size_t size) {
  loadgen::PutVarint(out, (field << 3) | 2);
  loadgen::PutVarint(out, size);
}

// Appends a put to the success branch. `append_value` must append `value_bytes` bytes to `txn`.
template <typename AppendValue>
void AppendPutOp(std::string* txn, std::string_view key, size_t value_bytes, uint64_t lease,
                 const AppendValue& append_value) {
  const size_t size = MeasureBytes(key.size()) + MeasureBytes(value_bytes) + MeasureInteger(lease);
  StartBytes(txn, kTxnSuccess, MeasureBytes(size));
  StartBytes(txn, kPutOp, size);
  PutBytes(txn, 1, key);
  StartBytes(txn, 2, value_bytes);
  append_value();
  PutInteger(txn, 3, lease);
}

// Appends a range or a delete of one key to a branch.
inline void AppendKeyOp(std::string* txn, uint32_t branch, uint32_t operation, std::string_view key) {
  StartBytes(txn, branch, MeasureBytes(MeasureBytes(key.size())));
  StartBytes(txn, operation, MeasureBytes(key.size()));
  PutBytes(txn, 1, key);
}

// Appends the condition that the key has this mod_revision.
inline void AppendGuard(std::string* txn, std::string_view key, int64_t mod_revision) {
  constexpr uint64_t kTargetMod = 2;
  const auto revision = static_cast<uint64_t>(mod_revision);
  StartBytes(txn, 1, MeasureInteger(kTargetMod) + MeasureBytes(key.size()) + MeasureInteger(revision));
  PutInteger(txn, 2, kTargetMod);
  PutBytes(txn, 3, key);
  PutInteger(txn, 6, revision);
}

// Returns the length in the prefix of a gRPC message.
inline size_t DecodeMessageSize(std::string_view prefix) {
  size_t size = 0;
  for (const char byte : prefix.substr(1, 4)) size = size << 8 | static_cast<uint8_t>(byte);
  return size;
}

inline bool TxnSucceeded(std::string_view response) { return FindInteger(response, 2) != 0; }

inline std::string EncodeGrant(uint64_t ttl_s) {
  std::string request;
  PutInteger(&request, 1, ttl_s);
  return request;
}

inline uint64_t GrantedLease(std::string_view response) { return FindInteger(response, 2); }

struct KeyValue {
  std::string_view key, value;
  int64_t mod_revision = 0, version = 0;
};

inline KeyValue DecodeKeyValue(std::string_view message) {
  KeyValue record;
  for (Fields fields(message); fields.Next();) {
    if (fields.field() == 1) record.key = fields.bytes();
    if (fields.field() == 3) record.mod_revision = static_cast<int64_t>(fields.integer());
    if (fields.field() == 4) record.version = static_cast<int64_t>(fields.integer());
    if (fields.field() == 5) record.value = fields.bytes();
  }
  return record;
}

// Returns the record that the first operation of a transaction has read. Its fields are empty if the key is absent.
inline KeyValue DecodeTxnRead(std::string_view response) {
  return DecodeKeyValue(FindBytes(FindBytes(FindBytes(response, 3), kRangeOp), 2));
}

}  // namespace keyway::kubeload
