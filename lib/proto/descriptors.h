// SPDX-License-Identifier: Apache-2.0
//
// The .proto files of etcd/, for reflection and for the conversion to JSON.
#pragma once

#include <google/protobuf/descriptor.h>

namespace keyway {

const google::protobuf::DescriptorPool& Descriptors();

}  // namespace keyway
