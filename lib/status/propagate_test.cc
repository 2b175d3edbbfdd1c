// SPDX-License-Identifier: Apache-2.0
#include "status/propagate.h"

#include <gtest/gtest.h>

#include <memory>

#include "absl/status/statusor.h"

namespace keyway {
namespace {

// Each step is counted, and the one with the number `failing` fails.
class Steps {
 public:
  explicit Steps(int failing) : failing_(failing) {}

  absl::StatusOr<int> Run() {
    KW_RETURN_IF_ERROR(Next().status());
    KW_ASSIGN_OR_RETURN(std::unique_ptr<int> number, Next());
    const int first = *number;
    KW_ASSIGN_OR_RETURN(number, Next());
    return first + *number;
  }
  [[nodiscard]] int count() const { return count_; }

 private:
  absl::StatusOr<std::unique_ptr<int>> Next() {
    if (++count_ == failing_) return absl::NotFoundError("step");
    return std::make_unique<int>(count_);
  }

  const int failing_;
  int count_ = 0;
};

TEST(PropagationMacros, EvaluateEachStepOnceAndMoveItsValue) { EXPECT_EQ(Steps(0).Run().value_or(0), 2 + 3); }

TEST(PropagationMacros, ReturnTheFirstErrorUnchanged) {
  for (const int failing : {1, 2, 3}) {
    Steps steps(failing);
    EXPECT_EQ(steps.Run().status(), absl::NotFoundError("step"));
    EXPECT_EQ(steps.count(), failing);
  }
}

}  // namespace
}  // namespace keyway
