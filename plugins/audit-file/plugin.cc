// SPDX-License-Identifier: Apache-2.0
//
// The entry of audit-file: descriptor, options, and what becomes of lines that cannot be written.
#include "keyway/plugin.hpp"

#include <algorithm>
#include <cstring>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "keyway/directory.hpp"
#include "keyway/entry.hpp"
#include "keyway/live.hpp"
#include "keyway/observer.h"
#include "line.h"
#include "rotated_file.h"
#include "syslog_socket.h"

namespace keyway::audit_file {
namespace {

uint32_t ReadGroups(const ConfigReader& config) {
  uint32_t groups = kAlways;
  for (const std::string& name : config.Strings("log")) groups |= GroupNamed(name);
  return groups;
}

class AuditPlugin {
 public:
  static int32_t Create(const kw_host* host, const ConfigReader& config, std::unique_ptr<AuditPlugin>* out,
                        kw_error* error);
  static void Check(const OptionCheck& check);
  int32_t Start(kw_error* error);
  void Stop() { output_.reset(); }
  int32_t Apply(const ConfigReader& config, kw_error* error);
  static const void* Get(std::string_view interface_id);

  size_t Observe(const kw_observed* const* requests, size_t count);
  bool waits() const { return waits_; }

 private:
  int32_t OpenOutput(kw_error* error);
  void NoteFault(int fault, size_t lost);

  const kw_host* host_ = nullptr;
  bool is_syslog_ = false, waits_ = false;
  std::string dir_, socket_;
  uint64_t file_bytes_ = 0;
  uint32_t files_kept_ = 0;

  Logger log_;
  Counter lines_, lost_;
  Gauge failing_;

  std::mutex mutex_;  // It guards the rest.
  uint32_t groups_ = 0;
  // Requests wait in a buffer. Those from before the last change of the filter are also logged by the earlier filters.
  uint32_t earlier_groups_ = 0;
  uint64_t changed_wall_ns_ = 0;
  std::unique_ptr<Output> output_;
  std::string text_;
  std::vector<size_t> ends_;  // In text_, of each request's line.
  int fault_ = 0;             // Of the last write; 0: it was good.
  uint64_t lost_since_ = 0;   // With this fault.
};

int32_t AuditPlugin::Create(const kw_host* host, const ConfigReader& config,
                            std::unique_ptr<AuditPlugin>* out, kw_error*) {
  auto plugin = std::make_unique<AuditPlugin>();
  plugin->host_ = host;
  plugin->is_syslog_ = config.String("output") == "syslog";
  plugin->waits_ = config.String("when_full") == "wait";
  plugin->groups_ = ReadGroups(config);
  plugin->dir_ = config.String("dir");
  plugin->socket_ = config.String("syslog_socket");
  plugin->file_bytes_ = static_cast<uint64_t>(config.Int("file_bytes"));
  plugin->files_kept_ = static_cast<uint32_t>(config.Int("files_kept"));
  *out = std::move(plugin);
  return KW_OK;
}

void AuditPlugin::Check(const OptionCheck& check) {
  check.Each("log", [](const std::string& name) {
    return GroupNamed(name) != 0
               ? std::string()
               : "expected \"reads\", \"writes\", \"watches\", \"auth\", \"admin\" or \"denied\", got \"" +
                     name + "\"";
  });
  if (check.String("output") != "syslog") check.Each("dir", DirectoryFault);
}

int32_t AuditPlugin::OpenOutput(kw_error* error) {
  if (is_syslog_) {
    auto socket = std::make_unique<SyslogSocket>(socket_);
    if (const int fault = socket->Open(); fault != 0) return FailErrno(error, socket_, "connect", fault);
    output_ = std::move(socket);
    return KW_OK;
  }
  if (const int32_t code = OpenPrivateDirectory(dir_, log_, error); code != KW_OK) return code;
  auto file = std::make_unique<RotatedFile>(dir_, file_bytes_, files_kept_);
  if (const int fault = file->Open(); fault != 0) return FailErrno(error, file->path(), "open", fault);
  output_ = std::move(file);
  return KW_OK;
}

int32_t AuditPlugin::Start(kw_error* error) {
  log_ = Logger(host_);
  lines_ = Counter(host_, "keyway_audit_lines_total", "Lines written to the audit log.");
  lost_ = Counter(host_, "keyway_audit_lost_total", "Requests that could not be written to the audit log.");
  failing_ = Gauge(host_, "keyway_audit_failing", "1 while the audit log cannot be written.");
  return OpenOutput(error);
}

// The filter changes only if the change can be recorded. A reload by signal leaves no other trace in the audit log.
int32_t AuditPlugin::Apply(const ConfigReader& config, kw_error* error) {
  const uint32_t groups = ReadGroups(config);
  const std::lock_guard lock(mutex_);
  if (groups == groups_) return KW_OK;
  const uint64_t now_ns = Clock(host_).WallNs();
  int fault = 0;
  output_->Write(FormatFilterChange(now_ns, groups_, groups), &fault);
  if (fault != 0) {
    return Fail(error, KW_UNAVAILABLE, "the filter is unchanged, because the audit log cannot record the change: ",
                std::string_view(std::strerror(fault)), ". Repair the audit log, then reload the member.");
  }
  lines_.Add();
  earlier_groups_ |= std::exchange(groups_, groups);
  changed_wall_ns_ = now_ns;
  return KW_OK;
}

// One line when it begins and one when it ends.
void AuditPlugin::NoteFault(int fault, size_t lost) {
  lost_.Add(lost);
  lost_since_ += lost;
  if (fault == fault_) return;
  fault_ = fault;
  failing_.Set(fault != 0);
  const std::string_view to = is_syslog_ ? socket_ : dir_;
  if (fault == 0) {
    log_.Info("audit_written_again", {{"to", to}, {"lost", std::exchange(lost_since_, 0)}});
  } else {
    log_.Error("audit_not_written", {{"to", to},
                                     {"error", std::strerror(fault)},
                                     {"effect", waits_ ? "client requests are refused once the buffer is full"
                                                       : "requests are served but not audited"}});
  }
}

// Another thread has just written them: each is fetched while those before it become lines.
void Prefetch(const kw_observed* request) {
  constexpr size_t kLineBytes = 64, kTextBytes = 128;  // Keys and names stand behind it.
  for (size_t at = 0; at < sizeof *request + kTextBytes; at += kLineBytes) {
    __builtin_prefetch(reinterpret_cast<const char*>(request) + at);
  }
}

size_t AuditPlugin::Observe(const kw_observed* const* requests, size_t count) {
  constexpr size_t kAhead = 4;
  const auto append_line = is_syslog_ ? AppendShortLine : AppendLine;
  const std::lock_guard lock(mutex_);
  text_.clear();
  ends_.clear();
  for (size_t i = 0; i < count; ++i) {
    if (i + kAhead < count) Prefetch(requests[i + kAhead]);
    const uint32_t groups = groups_ | (requests[i]->wall_ns <= changed_wall_ns_ ? earlier_groups_ : 0);
    if ((GroupsOf(*requests[i]) & groups) != 0) append_line(*requests[i], &text_);
    ends_.push_back(text_.size());
  }
  if (text_.empty()) return count;
  int fault = 0;
  const size_t written = output_->Write(text_, &fault);
  const size_t taken =
      static_cast<size_t>(std::upper_bound(ends_.begin(), ends_.end(), written) - ends_.begin());
  const auto lines_of = [&](std::string_view text) {
    return static_cast<size_t>(std::count(text.begin(), text.end(), '\n'));
  };
  lines_.Add(lines_of(std::string_view(text_).substr(0, written)));
  NoteFault(fault, waits_ ? 0 : lines_of(std::string_view(text_).substr(written)));
  return waits_ ? taken : count;
}

size_t ObserveThunk(kw_plugin* plugin, const kw_observed* const* requests, size_t count) noexcept {
  return SelfOf<AuditPlugin>(plugin).Observe(requests, count);
}
int32_t NeedsAllThunk(kw_plugin* plugin) noexcept { return SelfOf<AuditPlugin>(plugin).waits(); }
const kw_request_observer kTable = {
    .size = sizeof(kw_request_observer), .caps = 0, .observe = ObserveThunk, .needs_all = NeedsAllThunk};

const void* AuditPlugin::Get(std::string_view interface_id) {
  if (interface_id == KW_LIVE) return &kLiveTable<AuditPlugin>;
  return interface_id == KW_REQUEST_OBSERVER ? &kTable : nullptr;
}

constexpr const char* kProvides[] = {KW_REQUEST_OBSERVER, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, KW_CLOCK, KW_METRICS, nullptr};
constexpr kw_config_field kFields[] = {
    {"log", "strings", R"(["writes", "auth", "admin", "denied"])",
     "Groups of requests to log: \"reads\", \"writes\", \"watches\", \"auth\", \"admin\" and \"denied\" "
     "(unauthenticated, unauthorized or malformed). Changes of settings and reloads are always logged."},
    {"output", "enum(file|syslog)", "file", "Destination of the audit log."},
    {"dir", "path", nullptr, "Directory for audit.log and its rotated files."},
    {"file_bytes", "bytes(4KiB..1TiB)", "64MiB", "Size at which audit.log is rotated."},
    {"files_kept", "int(0..10000)", "10", "Number of rotated files to keep. 0 keeps only audit.log."},
    {"syslog_socket", "path", "/dev/log", "Datagram socket of the syslog daemon."},
    {"when_full", "enum(drop|wait)", "wait",
     "Action when the audit log cannot be written: \"drop\" serves requests without auditing them, and "
     "\"wait\" refuses client requests until writing works again."},
};
constexpr kw_live_option kLiveOptions[] = {{"log", KW_LIVE_CLUSTER}, {}};
constexpr kw_descriptor kDescriptor = Describe<AuditPlugin>({"audit-file", "0.8.0", "Apache-2.0", "stable"},
                                                            kProvides, kNeeds, kFields, kLiveOptions);

}  // namespace
}  // namespace keyway::audit_file

KEYWAY_PLUGIN(audit_file, keyway::audit_file::kDescriptor)
