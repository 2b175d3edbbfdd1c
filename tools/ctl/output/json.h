// SPDX-License-Identifier: Apache-2.0
//
// The shapes of `-w json`: those of etcdctl, so that a program can read either. Names are those of the .proto files,
// bytes are base64, zero fields are left out. Keyway's own JSON differs in two ways: all names are in snake_case, and IDs
// are hexadecimal strings, as the commands accept them.
#pragma once

#include <google/protobuf/descriptor.h>
#include <google/protobuf/message_lite.h>

#include <nlohmann/json.hpp>
#include <string>

#include "etcd/rpc.pb.h"

namespace keyway::ctl {

using Json = nlohmann::ordered_json;

// Returns etcd's messages as etcdctl prints them, and Keyway's as ToOwnJson() does.
Json ToJson(const google::protobuf::MessageLite& message);
// Returns any message in the form of Keyway's own commands.
Json ToOwnJson(const google::protobuf::MessageLite& message);
// Of these etcdctl prints what its library made of the message.
Json ToJson(const etcdserverpb::WatchResponse& response);
Json ToJson(const etcdserverpb::LeaseGrantResponse& response);
Json ToJson(const etcdserverpb::LeaseKeepAliveResponse& response);
Json ToJson(const etcdserverpb::LeaseTimeToLiveResponse& response);
Json ToJson(const etcdserverpb::LeaseLeasesResponse& response);
// The same with hexadecimal ids of clusters and members.
Json WithHexIds(Json json);

// One line on stdout.
void PrintJson(const Json& json);

}  // namespace keyway::ctl
