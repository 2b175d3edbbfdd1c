// SPDX-License-Identifier: Apache-2.0
#include "descriptors.h"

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

std::string_view EtcdDescriptorSet() {
  return {keyway_etcd_descriptors_begin,
          static_cast<size_t>(keyway_etcd_descriptors_end - keyway_etcd_descriptors_begin)};
}

}  // namespace keyway
