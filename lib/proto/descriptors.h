// SPDX-License-Identifier: Apache-2.0
//
// The .proto files of etcd/ as a serialized google.protobuf.FileDescriptorSet, each file after those that it
// imports.
#pragma once

#include <string_view>

namespace keyway {

std::string_view EtcdDescriptorSet();

}  // namespace keyway
