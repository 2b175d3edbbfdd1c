// SPDX-License-Identifier: Apache-2.0
//
// etcd's messages as JSON, by protobuf's mapping: bytes in base64, 64-bit integers as strings, enums by name,
// defaults left out. Works from the descriptors, so there is nothing to write for a message.
#pragma once

#include <string>
#include <string_view>

#include "codec/errors.h"
#include "descriptors.h"

namespace keyway::api_etcd {

// What an RPC takes and gives.
struct RpcSignature {
  std::string request_type;  // "etcdserverpb.RangeRequest"
  std::string response_type;
  bool streams_requests = false;
  bool streams_responses = false;
};
// path: "/etcdserverpb.KV/Range", of a service in lib/proto.
RpcSignature SignatureOf(std::string_view path);

// Fields by their names in the .proto file or in lowerCamelCase; unknown ones are skipped. Fails with INVALID_ARGUMENT
// for the JSON that etcd's gateway refuses. See json_request.cc.
Status MessageFromJson(const std::string& type, std::string_view json, std::string* message);
Status MessageToJson(const std::string& type, std::string_view message, std::string* json);

}  // namespace keyway::api_etcd
