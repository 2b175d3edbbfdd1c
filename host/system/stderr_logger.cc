// SPDX-License-Identifier: Apache-2.0
#include "host/system/stderr_logger.h"

#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <map>
#include <memory>
#include <utility>

#include "kernel/base/bytes.h"
#include "text/quote_json.h"
#include "text/calendar_time.h"

namespace keyway {
namespace {

constexpr int kReaderWaitMs = 100;

constexpr const char* kUpperLevels[] = {"DEBUG", "INFO", "WARN", "ERROR"};
constexpr const char* kLowerLevels[] = {"debug", "info", "warn", "error"};
constexpr const char* kJournalLevels[] = {"<7>", "<6>", "<4>", "<3>"};  // Source: sd-daemon(3).

// Source: systemd.exec(5), $JOURNAL_STREAM. A child whose output goes elsewhere has inherited it.
bool IsJournal(int fd) {
  const char* stream = std::getenv("JOURNAL_STREAM");
  struct stat about;
  return stream != nullptr && fstat(fd, &about) == 0 &&
         stream == std::to_string(about.st_dev) + ":" + std::to_string(about.st_ino);
}

// Scripts that start the `etcd` launcher may read its log through a pseudo-terminal, and wait for etcd's lines.
bool IsReadByPerson(int fd) {
  return isatty(fd) == 1 && std::string_view(program_invocation_short_name) == "keywayd";
}

bool IsRoutine(std::string_view event, size_t field_count, bool is_new_cluster) {
  if (event == "upgrade_finalized") return is_new_cluster;
  if (event == "peer_connected") return field_count > 1;  // The transport repeats the kernel's line, with details.
  return event == "defaults_derived" || event == "store_opened" || event == "log_recovered" ||
         event == "published local member to cluster through raft" ||
         event == "established TCP streaming connection with remote peer";
}

std::mutex member_names_mutex;
std::map<std::string, std::string, std::less<>> member_names;  // By hexadecimal ID.

// Returns nothing if `id` is not a member's, or if `fields` already have that member's name.
std::string FindMemberName(kw_slice id, std::span<const kw_field> fields) {
  const std::lock_guard lock(member_names_mutex);
  const auto found = member_names.find(ToView(id));
  if (found == member_names.end()) return "";
  const auto has_name = [&](const kw_field& field) {
    return std::string_view(field.key) == "name" && ToView(field.value) == found->second;
  };
  return std::ranges::any_of(fields, has_name) ? "" : found->second;
}

void AppendTime(uint64_t wall_ns, int digits, std::string* out) {
  out->append(FormatCalendarTime("%Y-%m-%dT%H:%M:%S", static_cast<int64_t>(wall_ns / 1'000'000'000)));
  char text[16];
  const auto below = static_cast<unsigned>(wall_ns % 1'000'000'000);
  std::snprintf(text, sizeof text, ".%09u", below);
  out->append(text, static_cast<size_t>(digits) + 1).append("Z");
}

// Bare where a reader cannot misunderstand it.
void AppendConsoleValue(std::string_view text, std::string* out) {
  const bool is_bare = !text.empty() && std::all_of(text.begin(), text.end(), [](char c) {
    return c > 0x20 && c < 0x7f && c != '"' && c != '\\' && c != '=';
  });
  if (is_bare) {
    out->append(text);
  } else {
    AppendQuotedJson(text, out);
  }
}

// An event is a name or a fixed text; control characters would break the line.
void AppendEvent(std::string_view event, std::string* out) {
  for (char c : event) out->push_back(static_cast<unsigned char>(c) < 0x20 ? ' ' : c);
}

void AppendField(LogFormat format, std::string_view key, std::string_view value, std::string* out) {
  if (format == LogFormat::kConsole) return AppendConsoleValue(value, &out->append(" ").append(key).append("="));
  AppendQuotedJson(key, &out->append(","));
  AppendQuotedJson(value, &out->append(":"));
}

std::string BeginConsoleLine(uint64_t wall_ns, uint32_t level, std::string_view event) {
  std::string line;
  if (wall_ns != 0) {
    AppendTime(wall_ns, 3, &line);
    line.push_back(' ');
  }
  line.append(kUpperLevels[std::min<uint32_t>(level, KW_LOG_ERROR)]).append(" ");
  AppendEvent(event, &line);
  return line;
}

std::string FormatBriefLine(uint64_t wall_ns, std::string_view event, std::span<const kw_field> fields) {
  std::string line = BeginConsoleLine(wall_ns, KW_LOG_INFO, event);
  for (const kw_field& field : fields) {
    const std::string name = FindMemberName(field.value, fields);
    AppendField(LogFormat::kConsole, field.key, name.empty() ? ToView(field.value) : name, &line);
  }
  return line;
}

// Writes on the calling thread, however long that takes.
class DirectLogger : public Logger {
 public:
  DirectLogger(Clock* clock, LogFormat format, int fd) : clock_(clock), format_(format), fd_(fd) {}

  bool Enabled(uint32_t) const override { return true; }
  void Write(uint32_t level, std::string_view caller, std::string_view event,
             std::span<const kw_field> fields) override {
    (void)WriteWithin(fd_, FormatLine(format_, clock_->WallNs(), level, caller, event, fields) + "\n", -1);
  }

 private:
  Clock* const clock_;
  const LogFormat format_;
  const int fd_;
};

// Returns the step that precedes each write to a rotated file. It runs on the file's thread, and so writes its warning itself.
std::function<void(size_t)> MakeRotationStep(const LogOutput& output, Clock* clock, LogFormat format) {
  if (output.path.empty()) return nullptr;
  return [rotator = std::make_shared<LogRotator>(output), fd = output.fd, clock, format](size_t line_bytes) {
    const absl::Status status = rotator->MakeRoom(line_bytes, clock->WallNs());
    if (status.ok()) return;
    DirectLogger logger(clock, format, fd);
    Log(&logger, KW_LOG_WARN, "log_rotation_failed",
        {{"reason", std::string(status.message())},
         {"hint", "the file keeps growing. Let the node's user write to its directory"}});
  };
}

}  // namespace

void NameMemberInLogs(uint64_t id, const std::string& name) {
  constexpr size_t kNamesMax = 1024;  // Removed members stay until then, because later lines mention them.
  const std::lock_guard lock(member_names_mutex);
  if (member_names.size() == kNamesMax) member_names.clear();
  member_names[HexId(id)] = name;
}

uint32_t ParseLogLevel(std::string_view name) {
  for (uint32_t level = KW_LOG_DEBUG; level <= KW_LOG_ERROR; ++level) {
    if (name == kLowerLevels[level]) return level;
  }
  return KW_LOG_INFO;
}

std::string FormatLine(LogFormat format, uint64_t wall_ns, uint32_t level, std::string_view caller,
                       std::string_view event, std::span<const kw_field> fields) {
  std::string line;
  if (format == LogFormat::kConsole) {
    line = BeginConsoleLine(wall_ns, level, event);
  } else {
    line.append("{\"level\":\"").append(kLowerLevels[std::min<uint32_t>(level, KW_LOG_ERROR)]).append("\",\"ts\":\"");
    AppendTime(wall_ns, 6, &line);
    line.push_back('"');
    AppendField(format, "caller", caller, &line);
    AppendField(format, "msg", event, &line);
  }
  for (const kw_field& field : fields) AppendField(format, field.key, ToView(field.value), &line);
  if (format == LogFormat::kConsole) AppendField(format, "caller", caller, &line);
  // The names come last, so that patterns that span several other fields still match.
  for (const kw_field& field : fields) {
    const std::string name = FindMemberName(field.value, fields);
    if (!name.empty()) AppendField(format, std::string(field.key) + "_name", name, &line);
  }
  return format == LogFormat::kJson ? line + "}" : line;
}

StderrLogger::StderrLogger(Clock* clock, uint32_t level_min, LogFormat format,
                           const std::vector<LogOutput>& outputs)
    : clock_(clock), level_min_(level_min), format_(format), destinations_(outputs.size()) {
  for (size_t i = 0; i < outputs.size(); ++i) {
    const int fd = destinations_[i].fd = outputs[i].fd;
    if (IsJournal(fd)) destinations_[i].style = kJournal;
    if (format == LogFormat::kConsole && IsReadByPerson(fd)) destinations_[i].style = kBrief;
    if (FileLines::IsFile(fd)) destinations_[i].file.emplace(fd, MakeRotationStep(outputs[i], clock, format));
  }
}

std::string StderrLogger::FormatFor(Style style, uint32_t level, std::string_view caller,
                                    std::string_view event, std::span<const kw_field> fields) const {
  const bool is_brief = style == kBrief && level == KW_LOG_INFO && !IsWritten(KW_LOG_DEBUG);
  if (is_brief && IsRoutine(event, fields.size(), is_new_cluster_)) return "";
  const uint64_t wall_ns = style == kJournal && format_ == LogFormat::kConsole ? 0 : clock_->WallNs();
  std::string line =
      is_brief ? FormatBriefLine(wall_ns, event, fields) : FormatLine(format_, wall_ns, level, caller, event, fields);
  if (line.size() > kLineBytesMax) {
    line.resize(kLineBytesMax);
    if (format_ == LogFormat::kJson) {
      // A cut object is no JSON; what matters most is kept.
      line = FormatLine(format_, wall_ns, level, caller.substr(0, 256), event.substr(0, 1024), {});
    }
  }
  if (style == kJournal) line.insert(0, kJournalLevels[std::min<uint32_t>(level, KW_LOG_ERROR)]);
  line.push_back('\n');
  return line;
}

void StderrLogger::Write(uint32_t level, std::string_view caller, std::string_view event,
                         std::span<const kw_field> fields) {
  if (tap_ && level >= KW_LOG_INFO) tap_(level, event, fields);
  if (!IsWritten(level)) return;
  if (event == "cluster_bootstrapped") is_new_cluster_ = true;
  std::string lines[kStyleCount];
  for (const Destination& to : destinations_) {
    std::string& line = lines[to.style];
    if (line.empty()) line = FormatFor(to.style, level, caller, event, fields);
  }
  std::lock_guard lock(mutex_);
  for (Destination& to : destinations_) {
    const std::string& line = lines[to.style];
    if (line.empty()) continue;
    if (to.file.has_value()) {
      (void)to.file->Write(line, kReaderWaitMs);
    } else {
      // Once the reader has stopped, nobody waits for it any more until it reads again.
      to.is_stuck = !WriteWithin(to.fd, line, to.is_stuck ? 0 : kReaderWaitMs);
    }
  }
}

}  // namespace keyway
