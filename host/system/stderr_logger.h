// SPDX-License-Identifier: Apache-2.0
//
// StderrLogger: one line of text for each event, to each destination.
//
//   console  2026-11-25T22:59:01.123Z INFO leader_elected term=3 votes=2 caller=core/node.cc:120
//   json     {"level":"info","ts":"2026-11-25T22:59:01.123456Z","caller":"core/node.cc:120",
//             "msg":"leader_elected","term":"3","votes":"2"}
//
// systemd's journal gets its level in front of each line, for `journalctl -p warning`, and on the console no time: it
// has one itself.
//
// A field that holds a member's ID gets a companion with the name, such as `peer_name`. A terminal gets a brief form of
// the console lines instead: names in place of IDs, no caller, and no routine steps of a start.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "kernel/base/clock.h"
#include "kernel/base/log.h"
#include "host/system/file_lines.h"
#include "host/system/log_outputs.h"

namespace keyway {

enum class LogFormat { kConsole, kJson };

class StderrLogger : public Logger {
 public:
  // Longer lines are cut. One of up to 4 KiB is one write(2), so that lines of several processes do not mix.
  static constexpr size_t kLineBytesMax = 16384;

  // `clock` outlives this; `fd` is borrowed.
  StderrLogger(Clock* clock, uint32_t level_min, LogFormat format, int fd)
      : StderrLogger(clock, level_min, format, std::vector<LogOutput>{{fd}}) {}
  StderrLogger(Clock* clock, uint32_t level_min, LogFormat format, const std::vector<LogOutput>& outputs);

  // `tap` receives every line from KW_LOG_INFO on, whatever the level of the log is. Set it before any other thread logs.
  using Tap = std::function<void(uint32_t level, std::string_view event, std::span<const kw_field> fields)>;
  void SetTap(Tap tap) { tap_ = std::move(tap); }

  bool Enabled(uint32_t level) const override { return IsWritten(level) || (tap_ && level >= KW_LOG_INFO); }
  void SetLevel(uint32_t level_min) { level_min_.store(level_min, std::memory_order_relaxed); }  // [any]
  void Write(uint32_t level, std::string_view caller, std::string_view event,
             std::span<const kw_field> fields) override;

 private:
  enum Style : uint8_t { kPlain, kJournal, kBrief, kStyleCount };
  struct Destination {
    int fd = -1;
    Style style = kPlain;
    std::optional<FileLines> file;  // If it is one.
    bool is_stuck = false;          // The last line was not taken. Guarded by mutex_.
  };
  bool IsWritten(uint32_t level) const { return level >= level_min_.load(std::memory_order_relaxed); }
  std::string FormatFor(Style style, uint32_t level, std::string_view caller, std::string_view event,
                        std::span<const kw_field> fields) const;

  Clock* const clock_;
  std::atomic<uint32_t> level_min_;
  const LogFormat format_;
  std::vector<Destination> destinations_;
  Tap tap_;
  std::atomic<bool> is_new_cluster_ = false;
  std::mutex mutex_;  // Held while a line is written.
};

// Makes all logs of this process show `name` for the member. Any thread may call it.
void NameMemberInLogs(uint64_t id, const std::string& name);

// Returns the level of a name such as "debug", or KW_LOG_INFO for any other text.
uint32_t ParseLogLevel(std::string_view name);

// The text of a line without its newline. wall_ns 0: a console line without its time.
std::string FormatLine(LogFormat format, uint64_t wall_ns, uint32_t level, std::string_view caller,
                       std::string_view event, std::span<const kw_field> fields);

}  // namespace keyway
