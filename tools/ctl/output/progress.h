// SPDX-License-Identifier: Apache-2.0
//
// The progress of a long command, on standard error. Each phase of the command has its own percentage:
//
//   restoring [######              ] 33%, 2.7 GB of 8.0 GB, 41s left    one line of a terminal, erased at the end
//   restoring: 33%, 2.7 GB of 8.0 GB, 41s left                          a line every five seconds elsewhere
#pragma once

#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <mutex>
#include <string>
#include <string_view>
#include <thread>

#include "backup/progress.h"

namespace keyway::ctl {

enum class ProgressUnit : uint8_t { kBytes, kKeys, kRevisions };

// Decides what to print, and when. It has no clock and does no I/O.
class ProgressText {
 public:
  using Time = std::chrono::steady_clock::time_point;

  ProgressText(ProgressUnit unit, bool is_terminal, Time now);

  // A new `phase`, or a smaller `done`, restarts the estimate of the remaining time. `total` may be an estimate. It is
  // not shown if it is 0 or less than `done`.
  void Update(std::string_view phase, uint64_t done, uint64_t total, Time now);
  // Returns the output that is due, which is usually none.
  [[nodiscard]] std::string Render(Time now);
  // Returns the output that clears the terminal's line. Nothing is rendered until the next Update().
  [[nodiscard]] std::string Hide();

 private:
  [[nodiscard]] std::string FormatLine(Time now) const;
  [[nodiscard]] std::string FormatAmount(uint64_t amount) const;

  const ProgressUnit unit_;
  const bool is_terminal_;
  Time next_output_;
  bool is_hidden_ = true;
  bool needs_erasing_ = false;

  std::string phase_;
  uint64_t done_ = 0, total_ = 0;
  // The rate is measured from this point.
  Time start_;
  uint64_t start_done_ = 0;
};

// Prints a ProgressText from a thread of its own, so that the output continues while the command is blocked. All
// methods are thread-safe.
//
// Scripts parse both output streams of etcd's tools and of JSON commands, so nothing is printed for those.
class Progress {
 public:
  // Call it once with the value of --write-out, before the first instance exists.
  static void SetOutputFormat(std::string_view format);

  explicit Progress(ProgressUnit unit = ProgressUnit::kBytes);
  ~Progress();
  Progress(const Progress&) = delete;
  Progress& operator=(const Progress&) = delete;

  // See ProgressText::Update(). Without amounts, the phase shows how long it has lasted.
  void Report(std::string_view phase, uint64_t done = 0, uint64_t total = 0);
  // Call it before any other output. The next Report() shows the progress again.
  void Hide();
  // Returns a callback for Report(), which must not be called after this object is gone.
  [[nodiscard]] ProgressCallback MakeCallback();

 private:
  void PrintUntilStopped();

  std::mutex mutex_;  // Guards `text_`, `is_stopping_` and the output.
  std::condition_variable stopped_;
  const bool is_shown_;
  ProgressText text_;
  bool is_stopping_ = false;
  std::thread printer_;
};

}  // namespace keyway::ctl
