// SPDX-License-Identifier: Apache-2.0
#include "kernel/base/failure.h"

#include <gtest/gtest.h>

#include <string_view>

#include "keyway/detail.h"

namespace keyway {
namespace {

FailureReason Classify(uint32_t detail, std::string_view text) {
  kw_error error = {.size = sizeof error, .code = KW_RESOURCE_EXHAUSTED, .detail = detail};
  text.copy(error.text, sizeof error.text - 1);
  return ClassifyPluginError(error);
}

TEST(FailureReason, TheDetailDecidesWhateverTheTextSays) {
  EXPECT_EQ(Classify(KW_DETAIL_NO_MEMORY, "reworded"), FailureReason::kOutOfMemory);
  EXPECT_EQ(Classify(KW_DETAIL_NO_SPACE, "/srv/out of memory: full"), FailureReason::kDiskFull);
  EXPECT_EQ(Classify(KW_DETAIL_DIRECTORY_LOCKED, ""), FailureReason::kDirectoryLocked);
  EXPECT_EQ(Classify(KW_DETAIL_FORMAT_TOO_NEW, ""), FailureReason::kFormatTooNew);
  EXPECT_EQ(Classify(KW_DETAIL_BAD_CONFIG, "out of memory"), FailureReason::kOther);
}

TEST(FailureReason, AShortageWithoutADetailIsRecognizedByItsText) {
  EXPECT_EQ(Classify(KW_DETAIL_NONE, "write: out of memory"), FailureReason::kOutOfMemory);
  EXPECT_EQ(Classify(KW_DETAIL_NONE, "mmap: Cannot allocate memory"), FailureReason::kOutOfMemory);
  EXPECT_EQ(Classify(KW_DETAIL_NONE, "write: No space left on device"), FailureReason::kDiskFull);
  EXPECT_EQ(Classify(KW_DETAIL_NONE, "d/LOCK: locked: another process"), FailureReason::kOther);
  EXPECT_EQ(Classify(KW_DETAIL_NONE, "this member fences itself: "), FailureReason::kOther);
}

}  // namespace
}  // namespace keyway
