// SPDX-License-Identifier: Apache-2.0
#include "sdk/validator/free_port.h"

#include <gtest/gtest.h>

#include <set>

namespace keyway::transport_test {
namespace {

TEST(PortAllocator, AllocatorsThatStartAtTheSameBlockShareNoPort) {
  PortAllocator first(0);
  PortAllocator second(0);
  std::set<uint16_t> ports;

  for (unsigned i = 0; i < 3 * PortAllocator::kBlockSize; ++i) {
    ports.insert(first.Allocate());
    ports.insert(second.Allocate());
  }

  EXPECT_EQ(ports.size(), 6 * PortAllocator::kBlockSize);
  EXPECT_GE(*ports.begin(), PortAllocator::kFirstPort);
}

}  // namespace
}  // namespace keyway::transport_test
