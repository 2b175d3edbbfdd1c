// SPDX-License-Identifier: Apache-2.0
//
// gRPC core's C values, from and to ours.
#pragma once

#include <grpc/grpc.h>
#include <grpc/slice.h>

#include <string_view>

namespace keyway::transport_grpc {

// Valid as long as the slice is.
inline std::string_view ViewOf(const grpc_slice& slice) {
  return {reinterpret_cast<const char*>(GRPC_SLICE_START_PTR(slice)), GRPC_SLICE_LENGTH(slice)};
}

// A channel argument; `key` is a literal.
// Both strings must outlive the result.
inline grpc_arg Text(const char* key, const char* value) {
  grpc_arg arg = {};
  arg.type = GRPC_ARG_STRING;
  arg.key = const_cast<char*>(key);
  arg.value.string = const_cast<char*>(value);
  return arg;
}

inline grpc_arg Number(const char* key, int value) {
  grpc_arg arg = {};
  arg.type = GRPC_ARG_INTEGER;
  arg.key = const_cast<char*>(key);
  arg.value.integer = value;
  return arg;
}

}  // namespace keyway::transport_grpc
