// SPDX-License-Identifier: Apache-2.0
#include "output/progress.h"

#include <pthread.h>
#include <unistd.h>

#include <algorithm>
#include <cmath>
#include <csignal>
#include <cstdio>
#include <utility>

#include "cli/etcd_names.h"
#include "output/output.h"

namespace keyway::ctl {
namespace {

// The first output is due after one interval too, so a short command prints nothing.
constexpr std::chrono::milliseconds kRedrawInterval(250);
constexpr std::chrono::milliseconds kProgressLineInterval(5000);
constexpr std::chrono::seconds kEstimateAfter(1);
constexpr size_t kBarCells = 20;
constexpr size_t kProgressColumnsMax = 79;  // A line that wraps cannot be erased.
constexpr std::string_view kEraseLine = "\r\x1b[K";

bool is_output_parsed = false;

}  // namespace

ProgressText::ProgressText(ProgressUnit unit, bool is_terminal, Time now)
    : unit_(unit),
      is_terminal_(is_terminal),
      next_output_(now + (is_terminal ? kRedrawInterval : kProgressLineInterval)) {}

void ProgressText::Update(std::string_view phase, uint64_t done, uint64_t total, Time now) {
  // The wait for the first total, as for a server's first response, says nothing about the rate.
  if (phase != phase_ || done < done_ || (total_ == 0 && total != 0)) {
    phase_ = phase;
    start_ = now;
    start_done_ = done;
  }
  done_ = done;
  total_ = total;
  is_hidden_ = false;
}

std::string ProgressText::Render(Time now) {
  if (is_hidden_ || now < next_output_) return "";
  next_output_ = now + (is_terminal_ ? kRedrawInterval : kProgressLineInterval);
  needs_erasing_ = is_terminal_;
  return is_terminal_ ? std::string(kEraseLine) + FormatLine(now).substr(0, kProgressColumnsMax)
                      : FormatLine(now) + "\n";
}

std::string ProgressText::Hide() {
  is_hidden_ = true;
  return std::string(std::exchange(needs_erasing_, false) ? kEraseLine : "");
}

std::string ProgressText::FormatAmount(uint64_t amount) const {
  if (unit_ == ProgressUnit::kBytes) return ByteSize(amount);
  return std::to_string(amount) + (unit_ == ProgressUnit::kKeys ? " keys" : " revisions");
}

std::string ProgressText::FormatLine(Time now) const {
  const std::chrono::nanoseconds elapsed = now - start_;
  if (total_ == 0 || done_ > total_) {
    const std::string time = FormatGoDuration(std::chrono::floor<std::chrono::seconds>(elapsed));
    return phase_ + ": " + (done_ == 0 ? "" : FormatAmount(done_) + " in ") + time + " so far";
  }
  // Work such as an fsync may follow the last byte, so 100% is never shown.
  if (done_ == total_) return phase_ + ": " + FormatAmount(done_) + ", finishing";
  const double fraction = static_cast<double>(done_) / static_cast<double>(total_);
  const size_t percent = std::min<size_t>(static_cast<size_t>(fraction * 100), 99);
  const size_t cells = percent * kBarCells / 100;
  std::string line = phase_;
  line += is_terminal_ ? " [" + std::string(cells, '#') + std::string(kBarCells - cells, ' ') + "] " : ": ";
  line += std::to_string(percent) + "%, " +
          (unit_ == ProgressUnit::kBytes ? ByteSize(done_) : std::to_string(done_)) + " of " +
          FormatAmount(total_);
  if (elapsed < kEstimateAfter || done_ == start_done_) return line;
  const double left_s = std::chrono::duration<double>(elapsed).count() * static_cast<double>(total_ - done_) /
                        static_cast<double>(done_ - start_done_);
  constexpr double kLeftSecondsMax = 100 * 3600;  // A longer estimate means that the work has stalled.
  if (left_s >= kLeftSecondsMax) return line;
  return line + ", " + FormatGoDuration(std::chrono::seconds(static_cast<int64_t>(std::ceil(left_s)))) +
         " left";
}

void Progress::SetOutputFormat(std::string_view format) {
  is_output_parsed = format == "json" || format == "protobuf";
}

Progress::Progress(ProgressUnit unit)
    : is_shown_(!is_output_parsed && !RunsAsEtcdTool()),
      text_(unit, ::isatty(STDERR_FILENO) == 1, std::chrono::steady_clock::now()) {
  if (!is_shown_) return;
  // Some commands block signals and wait for them, so the new thread must never receive one.
  sigset_t all;
  sigset_t previous;
  sigfillset(&all);
  pthread_sigmask(SIG_BLOCK, &all, &previous);
  printer_ = std::thread([this] { PrintUntilStopped(); });
  pthread_sigmask(SIG_SETMASK, &previous, nullptr);
}

Progress::~Progress() {
  if (!is_shown_) return;
  Hide();
  {
    const std::lock_guard lock(mutex_);
    is_stopping_ = true;
  }
  stopped_.notify_one();
  printer_.join();
}

void Progress::Report(std::string_view phase, uint64_t done, uint64_t total) {
  const std::lock_guard lock(mutex_);
  text_.Update(phase, done, total, std::chrono::steady_clock::now());
}

void Progress::Hide() {
  const std::lock_guard lock(mutex_);
  std::fputs(text_.Hide().c_str(), stderr);
}

ProgressCallback Progress::MakeCallback() {
  return [this](std::string_view phase, uint64_t done, uint64_t total) {
    phase.empty() ? Hide() : Report(phase, done, total);
  };
}

void Progress::PrintUntilStopped() {
  std::unique_lock lock(mutex_);
  while (!stopped_.wait_for(lock, kRedrawInterval, [this] { return is_stopping_; })) {
    std::fputs(text_.Render(std::chrono::steady_clock::now()).c_str(), stderr);
  }
}

}  // namespace keyway::ctl
