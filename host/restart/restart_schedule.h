// SPDX-License-Identifier: Apache-2.0
//
// RestartSchedule decides when a member checks that it could start again. A check starts a process, so it runs only after
// an input has changed, and otherwise rarely. The class does no I/O, and belongs to one thread.
#pragma once

#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <vector>

#include "keyway/files.hpp"

namespace keyway {

class RestartSchedule {
 public:
  // It changes with a file's contents, owner or mode, and when the file is replaced or deleted.
  using FileStamp = std::array<uint64_t, 4>;

  static constexpr std::chrono::seconds kLookInterval{5};
  // These checks find the causes outside the watched files, such as a missing system library, and their repair.
  static constexpr std::chrono::seconds kIntervalWithoutFault{3600}, kIntervalWithFault{60};
  // These bound the cost of a file that keeps changing.
  static constexpr int kChangesPerHourMax = 20;
  static constexpr std::chrono::seconds kIntervalPastLimit{300};

  // `stamps` are those of the start, which counts as a successful check.
  explicit RestartSchedule(const std::vector<FileStamp>& stamps) : finders_(stamps.begin(), stamps.end()) {}

  // Call it every kLookInterval, with the stamps of the same files. Returns whether to check now.
  bool IsCheckDue(const std::vector<FileStamp>& stamps, bool has_fault) {
    since_check_ += kLookInterval;
    since_hour_ += kLookInterval;
    if (since_hour_ >= std::chrono::hours(1)) {
      since_hour_ = {};
      change_count_ = 0;
    }
    for (size_t i = 0; i < finders_.size(); ++i)
      has_change_ = finders_[i].HasSettled(stamps[i]) || has_change_;
    const bool follows_change =
        has_change_ && (change_count_ < kChangesPerHourMax || since_check_ >= kIntervalPastLimit);
    if (!follows_change && since_check_ < (has_fault ? kIntervalWithFault : kIntervalWithoutFault))
      return false;
    change_count_ += has_change_ ? 1 : 0;
    has_change_ = false;
    since_check_ = {};
    return true;
  }

 private:
  std::vector<ChangeFinder<FileStamp>> finders_;
  std::chrono::seconds since_check_{}, since_hour_{};
  int change_count_ = 0;
  bool has_change_ = false;
};

}  // namespace keyway
