// SPDX-License-Identifier: Apache-2.0
#include "host/system/last_words.h"

#include <gtest/gtest.h>

#include <csignal>
#include <new>
#include <stdexcept>
#include <thread>
#include <vector>

namespace keyway {
namespace {

const ::testing::ExitedWithCode kNoMemory(kExitNoMemory);
volatile size_t too_much = size_t{1} << 60;

#if !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__)
TEST(LastWords, WantOfMemoryIsNamedWithWhatWasAskedFor) {
  const char* const words = "out of memory: 1152921504606846976 bytes were requested";
  EXPECT_EXIT(::operator delete(::operator new(too_much)), kNoMemory, words);
  EXPECT_EXIT(std::vector<char> bytes(too_much), kNoMemory, words);
  EXPECT_EXIT(::operator delete (::operator new (too_much, std::align_val_t{64}), std::align_val_t{64}),
              kNoMemory, words);
}

TEST(LastWords, WhoAsksWithNothrowIsAnswered) {
  EXPECT_EQ(::operator new(too_much, std::nothrow), nullptr);
  EXPECT_EQ(::operator new[](too_much, std::nothrow), nullptr);
}
#endif

TEST(LastWords, ABadAllocThatNobodyCatchesIsWantOfMemory) {
  EXPECT_EXIT(
      {
        InstallLastWords();
        std::thread([] { throw std::bad_alloc(); }).join();
      },
      kNoMemory, "^out of memory\n");
}

TEST(LastWords, AnotherExceptionIsTold) {
  EXPECT_EXIT(
      {
        InstallLastWords();
        std::thread([] { throw std::runtime_error("oops"); }).join();
      },
      ::testing::KilledBySignal(SIGABRT), "std::terminate: oops\n");
}

TEST(LastWords, ACrashOfTheHostHasAStackTraceWithBuildIds) {
  EXPECT_DEATH(
      {
        InstallLastWords();
        std::raise(SIGILL);
      },
      "keywayd crashed with SIGILL\n#0 [0-9a-f]{40} 0x[0-9a-f]+ [^ ]+ /[^\n]*last_words_test\n#1 ");
}

}  // namespace
}  // namespace keyway
