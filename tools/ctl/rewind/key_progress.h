// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <unistd.h>

#include <chrono>
#include <cstdint>
#include <cstdio>
#include <string>

namespace keyway::ctl {

// Counts keys on standard error: on one line of a terminal, or with a line every two seconds elsewhere.
class KeyProgress {
 public:
  // `total` is 0 if it is unknown.
  KeyProgress(const char* verb, uint64_t total)
      : verb_(verb), total_(total == 0 ? "" : " of " + std::to_string(total)) {}
  ~KeyProgress() { Erase(); }
  KeyProgress(const KeyProgress&) = delete;
  KeyProgress& operator=(const KeyProgress&) = delete;

  void Add(uint64_t keys) {
    done_ += keys;
    const auto now = std::chrono::steady_clock::now();
    if (now - shown_at_ < std::chrono::milliseconds(is_terminal_ ? 100 : 2000)) return;
    shown_at_ = now;
    Erase();
    std::fprintf(stderr, "%s %s%s keys%s", verb_, std::to_string(done_).c_str(), total_.c_str(),
                 is_terminal_ ? "" : "\n");
    needs_erasing_ = is_terminal_;
  }
  // Makes room for another line.
  void Erase() {
    if (needs_erasing_) std::fputs("\r\x1b[K", stderr);
    needs_erasing_ = false;
  }

 private:
  const char* const verb_;
  const std::string total_;
  const bool is_terminal_ = ::isatty(STDERR_FILENO) == 1;
  uint64_t done_ = 0;
  bool needs_erasing_ = false;
  std::chrono::steady_clock::time_point shown_at_ = std::chrono::steady_clock::now();
};

}  // namespace keyway::ctl
