// SPDX-License-Identifier: Apache-2.0
//
// The entry of backup: descriptor, options, and the thread that takes a backup whenever one is due.
#include "keyway/plugin.hpp"

#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "backup/increment.h"
#include "backup/place.h"
#include "keyway/directory.hpp"
#include "keyway/entry.hpp"
#include "keyway/kernel.h"
#include "schedule.h"
#include "snapshot_file.h"

namespace keyway::backup {
namespace {

constexpr int kLookMs = 1'000;  // Between two looks at the clock and at who leads.
constexpr int64_t kFirstRetryS = 5, kLastRetryS = 600;

// A cell of kw_node_state, which the kernel keeps current.
uint64_t Read(const uint64_t& cell) { return __atomic_load_n(&cell, __ATOMIC_RELAXED); }

class BackupPlugin {
 public:
  static int32_t Create(const kw_host* host, const ConfigReader& config, std::unique_ptr<BackupPlugin>* out,
                        kw_error* error);
  static void Check(const OptionCheck& check);
  int32_t Start(kw_error* error);
  void Stop();
  static const void* Get(std::string_view interface_id);

 private:
  int64_t NowS() const { return static_cast<int64_t>(clock_.WallNs() / 1'000'000'000); }
  bool IsMyTurn() const;
  // One name for all that this member writes, so that it finds what a crash has left.
  std::string PartPath() const;
  void Run();
  void NoteFault(const std::string& error);

  // Each returns an error text.
  std::string LookWhatIsThere(std::vector<BackupName>* out);
  std::string TakeIfDue();
  std::string Take(const Schedule& schedule, BackupName* taken);
  std::string MeasureNext(const Schedule& schedule, SnapshotFile* file, bool* is_increment);
  std::string CheckRoom(uint64_t bytes) const;
  std::string DeleteExpired(const BackupName& taken);

  const kw_host* host_ = nullptr;
  std::string to_, work_dir_;
  Rules rules_;
  bool is_on_all_ = false;
  S3Access access_;

  Logger log_;
  Clock clock_;
  Gauge last_success_, last_failure_, last_bytes_;
  const kw_node_state* state_ = nullptr;
  int stop_ = -1;  // Readable when it ends.
  std::thread thread_;

  // Of the thread:
  std::unique_ptr<BackupPlace> place_;
  int64_t next_look_s_ = 0;  // At what is there, since 1970.
  int64_t failures_ = 0;     // One after the other.
};

int32_t BackupPlugin::Create(const kw_host* host, const ConfigReader& config,
                             std::unique_ptr<BackupPlugin>* out, kw_error*) {
  auto plugin = std::make_unique<BackupPlugin>();
  plugin->host_ = host;
  plugin->to_ = config.String("to");
  plugin->work_dir_ = ParseS3Url(plugin->to_) ? config.String("dir") : plugin->to_;
  plugin->rules_.every_s = config.Int("every") / 1000;
  plugin->rules_.full_every_s = config.Int("full_every") / 1000;
  plugin->rules_.full_kept = static_cast<size_t>(config.Int("keep", 1));
  plugin->is_on_all_ = config.String("members") == "all";
  plugin->access_ = {.endpoint = config.String("s3_endpoint"),
                     .region = config.String("s3_region"),
                     .access_key = config.String("s3_access_key"),
                     .secret_key = config.String("s3_secret_key"),
                     .ca_file = config.String("s3_ca_file"),
                     .upload_mbit_per_s = config.Int("s3_upload_mbit_per_s")};
  *out = std::move(plugin);
  return KW_OK;
}

void BackupPlugin::Check(const OptionCheck& check) {
  check.Each("s3_endpoint", [](const std::string& url) -> std::string {
    if (url.find('@') == std::string::npos) return "";
    return "has a user in it, and is shown in the log: give s3_access_key and s3_secret_key instead";
  });
  check.Each("to", [&](const std::string& to) -> std::string {
    const auto url = ParseS3Url(to);
    if (url && url->bucket.find('@') != std::string::npos) {
      return "has a user in it, and is shown in the log: give s3_access_key and s3_secret_key instead";
    }
    if (const size_t slash = to.find('/');
        !url && slash != std::string::npos && slash > 0 && to[slash - 1] == ':') {
      return "expected a directory or s3://BUCKET/FOLDER, got another URL: it begins with \"" +
             to.substr(0, slash + 1) + "\"";
    }
    if (!url) return to.empty() ? "expected a directory or s3://BUCKET/FOLDER, got \"\"" : DirectoryFault(to);
    if (url->bucket.empty()) return "expected s3://BUCKET/FOLDER, got \"" + to + "\"";
    S3Access access = {.access_key = check.String("s3_access_key"),
                       .secret_key = check.String("s3_secret_key")};
    access.FillFromEnvironment();
    if (access.access_key.empty() || access.secret_key.empty()) {
      return "a bucket needs s3_access_key and s3_secret_key, or both of AWS_ACCESS_KEY_ID and "
             "AWS_SECRET_ACCESS_KEY in the environment";
    }
    std::string error;
    LoadCurl(&error);
    return error;
  });
}

int32_t BackupPlugin::Start(kw_error* error) {
  log_ = Logger(host_);
  clock_ = Clock(host_);
  last_success_ = Gauge(host_, "keyway_backup_last_success_timestamp_seconds",
                        "When the newest backup was begun that this member knows of.");
  last_failure_ = Gauge(host_, "keyway_backup_last_failure_timestamp_seconds",
                        "When this member last failed to take a backup.");
  last_bytes_ = Gauge(host_, "keyway_backup_bytes", "Size of the last backup that this member has taken.");
  state_ = HostService<kw_kernel>(host_, KW_KERNEL)->state(host_);
  stop_ = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  if (stop_ < 0)
    return Fail(error, KW_RESOURCE_EXHAUSTED, "eventfd: ", std::string_view(std::strerror(errno)));
  access_.FillFromEnvironment();
  place_ = BackupPlace::Of(to_, access_, stop_);
  // Signals are the daemon's; a server that hangs up must not raise SIGPIPE here either.
  sigset_t all;
  sigset_t before;
  sigfillset(&all);
  pthread_sigmask(SIG_SETMASK, &all, &before);
  thread_ = std::thread([this] { Run(); });
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
  return KW_OK;
}

void BackupPlugin::Stop() {
  eventfd_write(stop_, 1);
  thread_.join();
  close(std::exchange(stop_, -1));
}

void BackupPlugin::Run() {
  pthread_setname_np(pthread_self(), "kw-backup");
  (void)::setpriority(PRIO_PROCESS, 0, 10);  // Of this thread alone: what clients need goes first.
  for (pollfd stop = {stop_, POLLIN, 0}; ::poll(&stop, 1, kLookMs) == 0;) {
    if (!IsMyTurn()) {
      next_look_s_ = 0;  // Another one takes them meanwhile.
      continue;
    }
    const int64_t wait_s = next_look_s_ - NowS();
    if (wait_s > 0 && wait_s <= rules_.every_s) continue;  // More than that: the clock was set back.
    std::string error;
    const int32_t code = Guard(nullptr, [&] { return error = TakeIfDue(), KW_OK + 0; });
    if (code != KW_OK) error = "no memory is left for it";
    if (::poll(&stop, 1, 0) != 0) break;  // What was interrupted has not failed.
    if (!error.empty()) NoteFault(error);
  }
}

bool BackupPlugin::IsMyTurn() const {
  return Read(state_->serving) != 0 && (is_on_all_ || Read(state_->leader_id) == Read(state_->member_id));
}

std::string BackupPlugin::PartPath() const {
  const BackupName part = {.cluster = Read(state_->cluster_id), .member = Read(state_->member_id)};
  return work_dir_ + "/" + part.ToText() + ".part";
}

void BackupPlugin::NoteFault(const std::string& error) {
  const int64_t wait_s =
      std::min({kFirstRetryS << std::min<int64_t>(failures_++, 10), kLastRetryS, rules_.every_s});
  next_look_s_ = NowS() + wait_s;
  last_failure_.Set(static_cast<uint64_t>(NowS()));
  log_.Error("backup_failed", {{"to", to_}, {"reason", error}, {"next_try_s", wait_s}});
}

// What cannot be this cluster's is left alone, whatever its name says: else real ones would go for it.
std::string BackupPlugin::LookWhatIsThere(std::vector<BackupName>* out) {
  std::vector<BackupPlace::File> files;
  std::string error = place_->List(&files);
  const int64_t revision = __atomic_load_n(&state_->revision, __ATOMIC_RELAXED);
  for (const BackupPlace::File& file : files) {
    const auto name = ParseBackupName(file.name);
    if (!name || name->cluster != Read(state_->cluster_id)) continue;
    if (name->revision > revision || !IsBackupSize(file.bytes)) continue;
    if (!is_on_all_ || name->member == Read(state_->member_id)) out->push_back(*name);
  }
  return error;
}

std::string BackupPlugin::TakeIfDue() {
  ::unlink(PartPath().c_str());  // A crash has left it, or somebody else has put it there.
  kw_error fault = NoError();
  if (OpenPrivateDirectory(work_dir_, log_, &fault) != KW_OK) return fault.text;
  std::vector<BackupName> kept;
  std::string error = LookWhatIsThere(&kept);
  if (!error.empty()) return error;
  const Schedule schedule(rules_, std::move(kept));
  next_look_s_ = schedule.DueAt(NowS());
  if (next_look_s_ != 0) last_success_.Set(static_cast<uint64_t>(next_look_s_ - rules_.every_s));
  if (NowS() < next_look_s_) return "";
  // Old backups would make room for what may be wrong.
  if (Read(state_->corrupt) != 0) {
    return "the alarm CORRUPT is on: see keywayctl doctor. Until it is off, no backup is taken and none "
           "deleted";
  }
  BackupName taken;
  error = Take(schedule, &taken);
  if (error.empty()) error = DeleteExpired(taken);
  if (!error.empty()) return error;
  failures_ = 0;
  next_look_s_ = taken.time_s + rules_.every_s;
  last_success_.Set(static_cast<uint64_t>(taken.time_s));
  return "";
}

std::string BackupPlugin::MeasureNext(const Schedule& schedule, SnapshotFile* file, bool* is_increment) {
  const auto maybe_base = schedule.Base(NowS());
  *is_increment = maybe_base.has_value();
  if (!maybe_base) return file->Measure(std::nullopt);
  SnapshotFile::Base base = {.end = maybe_base->revision};
  std::string error = place_->ReadEnd(maybe_base->ToText(), kBackupDigestBytes, &base.digest);
  if (error.empty()) {
    error = file->Measure(std::move(base));
    if (!error.empty() || file->follows_base()) return error;
    error = "the cluster was compacted beyond it";
  }
  log_.Info("backup_is_full", {{"not_after", maybe_base->ToText()}, {"reason", error}});
  *is_increment = false;
  return file->Measure(std::nullopt);
}

std::string BackupPlugin::CheckRoom(uint64_t bytes) const {
  struct statvfs disk = {};
  if (::statvfs(work_dir_.c_str(), &disk) != 0) return work_dir_ + ": " + std::strerror(errno);
  const uint64_t free_bytes = uint64_t{disk.f_bavail} * disk.f_frsize;
  if (free_bytes / 2 >= bytes) return "";
  return work_dir_ + " has " + std::to_string(free_bytes >> 20) + " MiB left, and a backup of " +
         std::to_string(bytes >> 20) +
         " MiB may take half of that, since a full disk would end a node: make room, or name another "
         "directory";
}

std::string BackupPlugin::Take(const Schedule& schedule, BackupName* taken) {
  const uint64_t begun_ns = clock_.MonoNs();
  BackupName& name = *taken;
  name = {.cluster = Read(state_->cluster_id), .member = Read(state_->member_id), .time_s = NowS()};
  SnapshotFile file(host_, stop_);
  std::string error = MeasureNext(schedule, &file, &name.is_increment);
  if (error.empty()) error = CheckRoom(file.bytes());
  if (!error.empty()) return error;
  name.revision = file.revision();
  const std::string path = PartPath();
  error = file.Write(path);
  if (error.empty()) error = place_->Take(path, name.ToText());
  if (!error.empty()) {
    ::unlink(path.c_str());
    return error;
  }
  last_bytes_.Set(file.bytes());
  log_.Info("backup_taken", {{"to", to_},
                             {"name", name.ToText()},
                             {"revision", name.revision},
                             {"bytes", file.bytes()},
                             {"elapsed_ms", (clock_.MonoNs() - begun_ns) / 1'000'000}});
  return "";
}

// What cannot be deleted is tried again after the next backup. An error: the one that was just taken is not there, so that
// older ones may be all that there is.
std::string BackupPlugin::DeleteExpired(const BackupName& taken) {
  std::vector<BackupName> kept;
  std::string error = LookWhatIsThere(&kept);
  if (error.empty() && std::find(kept.begin(), kept.end(), taken) == kept.end()) {
    return taken.ToText() + " was taken, but is not there: no older one is deleted. Check the place";
  }
  if (error.empty()) {
    // An increment without its base is of no use, so that goes last.
    const std::vector<BackupName> expired = Schedule(rules_, std::move(kept)).Expired(taken);
    for (auto each = expired.rbegin(); error.empty() && each != expired.rend(); ++each) {
      error = place_->Remove(each->ToText());
    }
  }
  if (!error.empty()) log_.Warn("old_backups_not_deleted", {{"to", to_}, {"reason", error}});
  return "";
}

const void* BackupPlugin::Get(std::string_view interface_id) {
  static constexpr uint64_t kEmptyTable = sizeof(uint64_t);
  return interface_id == KW_BACKUP ? &kEmptyTable : nullptr;
}

constexpr const char* kProvides[] = {KW_BACKUP, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, KW_CLOCK, KW_METRICS, KW_KERNEL, nullptr};
constexpr kw_config_field kFields[] = {
    {"to", "string", nullptr, "a directory, or s3://BUCKET/FOLDER"},
    {"every", "duration(1000..31536000000)", "6h", "from one backup to the next"},
    {"full_every", "duration(0..31536000000)", "0s",
     "between two full ones, if those between are to be increments; 0s: all are full"},
    {"keep", "int(1..100000)", "28",
     "full backups that stay, each with its increments; older ones are deleted"},
    {"members", "enum(leader|all)", "leader", "who takes them; all: each its own"},
    {"dir", "path", nullptr, "where one is put together before it goes to a bucket"},
    {"s3_endpoint", "string", "", "http://HOST:PORT or https://HOST; empty: AWS_ENDPOINT_URL, or Amazon's"},
    {"s3_region", "string", "", "empty: AWS_REGION, or us-east-1"},
    {"s3_access_key", "string", "", "empty: AWS_ACCESS_KEY_ID"},
    {"s3_secret_key", "secret", "", "empty: AWS_SECRET_ACCESS_KEY"},
    {"s3_ca_file", "string", "", "authorities (PEM) of the endpoint; empty: AWS_CA_BUNDLE, or the system's"},
    {"s3_upload_mbit_per_s", "int(0..1000000)", "0", "no upload is faster, in Mbit/s; 0: no limit"},
};
constexpr kw_descriptor kDescriptor =
    Describe<BackupPlugin>({"backup", "0.2.0", "Apache-2.0", "beta"}, kProvides, kNeeds, kFields);

}  // namespace
}  // namespace keyway::backup

KEYWAY_PLUGIN(backup, keyway::backup::kDescriptor)
