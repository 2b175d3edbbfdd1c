// SPDX-License-Identifier: Apache-2.0
#include "descriptors.h"

#include <google/protobuf/descriptor.pb.h>

#include <cstdlib>
#include <memory>

// The assembler takes the bytes as they are; as a C++ array they would cost the compiler seconds.
asm(".pushsection .rodata\n"
    "keyway_etcd_descriptors_begin:\n"
    ".incbin \"" KEYWAY_ETCD_DESCRIPTORS
    "\"\n"
    "keyway_etcd_descriptors_end:\n"
    ".popsection\n");

extern "C" {
[[gnu::visibility("hidden")]] extern const char keyway_etcd_descriptors_begin[];
[[gnu::visibility("hidden")]] extern const char keyway_etcd_descriptors_end[];
}

namespace keyway {

const google::protobuf::DescriptorPool& Descriptors() {
  static const auto pool = [] {
    auto made = std::make_unique<google::protobuf::DescriptorPool>();
    google::protobuf::FileDescriptorSet files;  // Each file follows those that it imports.
    const auto bytes = static_cast<int>(keyway_etcd_descriptors_end - keyway_etcd_descriptors_begin);
    if (!files.ParseFromArray(keyway_etcd_descriptors_begin, bytes)) std::abort();
    for (const auto& file : files.file()) {
      if (made->BuildFile(file) == nullptr) std::abort();
    }
    return made;
  }();
  return *pool;
}

}  // namespace keyway
