// SPDX-License-Identifier: Apache-2.0
//
// The etcd messages that an API server uses, in wire form. The field numbers are those of lib/proto/etcd/rpc.proto.
#pragma once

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

inline std::string EncodeRange(std::string_view key, std::string_view end = {}) {
  std::string request = EncodeField(1, key);
  if (!end.empty()) PutBytes(&request, 2, end);
  return request;
}

inline std::string EncodePutOp(std::string_view key, std::string_view value, uint64_t lease = 0) {
  std::string request = EncodeField(1, key);
  PutBytes(&request, 2, value);
  PutInteger(&request, 3, lease);
  return EncodeField(2, request);
}

inline std::string EncodeDeleteOp(std::string_view key) { return EncodeField(3, EncodeRange(key)); }

// Runs the operation if the key has this mod_revision. Otherwise an update or a delete reads the key.
inline std::string EncodeGuardedTxn(std::string_view key, int64_t mod_revision, std::string_view operation) {
  constexpr uint64_t kTargetMod = 2;
  std::string compare;
  PutInteger(&compare, 2, kTargetMod);
  PutBytes(&compare, 3, key);
  PutInteger(&compare, 6, mod_revision);
  std::string txn = EncodeField(1, compare);
  PutBytes(&txn, 2, operation);
  if (mod_revision != 0) PutBytes(&txn, 3, EncodeField(1, EncodeRange(key)));
  return txn;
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

}  // namespace keyway::kubeload
