// SPDX-License-Identifier: Apache-2.0
#include "kernel/base/check.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <csignal>

namespace keyway {
namespace {

void FailBehindFullPipe() {
  int ends[2] = {};
  if (::pipe2(ends, O_NONBLOCK) != 0) return;
  while (::write(ends[1], "x", 1) == 1) continue;
  ::fcntl(ends[1], F_SETFL, 0);
  ::dup2(ends[1], STDERR_FILENO);
  ::alarm(30);  // A blocked check ends with this signal instead.
  KW_UNREACHABLE();
}

TEST(CheckDeathTest, NamesTheCondition) {
  EXPECT_DEATH(KW_CHECK(::getpid() == 0), "check_test.cc:[0-9]+: CHECK failed: ::getpid");
}

TEST(CheckDeathTest, EndsTheProcessAlthoughStandardErrorIsAFullPipe) {
  EXPECT_EXIT(FailBehindFullPipe(), ::testing::KilledBySignal(SIGABRT), "");
}

}  // namespace
}  // namespace keyway
