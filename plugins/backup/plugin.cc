// SPDX-License-Identifier: Apache-2.0
//
// The entry of the backup plugin: its descriptor, its options and its threads.
#include "keyway/plugin.hpp"

#include <pthread.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <memory>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "continuous/uploader.h"
#include "destination.h"
#include "keyway/entry.hpp"

namespace keyway::backup {
namespace {

S3Access ReadS3Options(const ConfigReader& config) {
  return {.endpoint = config.String("s3_endpoint"),
          .region = config.String("s3_region"),
          .access_key = config.String("s3_access_key"),
          .secret_key = config.String("s3_secret_key"),
          .ca_file = config.String("s3_ca_file"),
          .addressing_style = config.String("s3_addressing_style"),
          .server_side_encryption = config.String("s3_server_side_encryption"),
          .upload_mbit_per_s = config.Int("s3_upload_mbit_per_s")};
}

// Returns an error text if the options and the environment cannot work. It does not use the network.
std::string CheckBucketAccess(const S3Access& access, const std::string& bucket) {
  s3::Settings settings;
  s3::CredentialSource source;
  const std::string error = s3::ResolveSettings(access, bucket, &settings);
  return error.empty() ? s3::FindCredentialSource(access, &source) : error;
}

Options ReadOptions(const ConfigReader& config) {
  const bool is_continuous = config.Bool("continuous");
  return {.is_continuous = is_continuous,
          .is_on_all = config.String("members") == "all",
          .upload_every_ms = config.Int(is_continuous ? "upload_every" : "every"),
          .period_ms = std::max(config.Int("every"), config.Int("full_every")),
          .retention_ms = config.Int("retention") == 0 ? 0 : std::max<int64_t>(config.Int("retention"), 1000),
          .keep = config.Int("keep", 1),
          .hold_ms_max = config.Int("hold_time_max"),
          .hold_bytes_max = static_cast<uint64_t>(config.Int("hold_bytes_max"))};
}

// Returns how far back the backups reach in the long run.
int64_t ComputeReachS(const Options& options) {
  return std::max(options.ComputeRetentionMs(0), options.is_continuous ? 0 : options.keep * options.period_ms) / 1000;
}

class BackupPlugin {
 public:
  static int32_t Create(const kw_host* host, const ConfigReader& config, std::unique_ptr<BackupPlugin>* out,
                        kw_error* error);
  static void Check(const OptionCheck& check);
  int32_t Start(kw_error* error);
  void Stop();
  int32_t Apply(const ConfigReader& config, kw_error* error);
  static const void* Get(std::string_view interface_id);

 private:
  // Each part has its own thread, so that a slow destination delays only the uploads.
  template <typename Part>
  void StartPart(const char* name, Part* part, int niceness);

  const kw_host* host_ = nullptr;
  std::string to_, work_dir_;
  S3Access access_;
  LiveValue<Options> options_;
  std::unique_ptr<BackupParts> parts_;
  std::vector<std::thread> threads_;
};

int32_t BackupPlugin::Create(const kw_host* host, const ConfigReader& config,
                             std::unique_ptr<BackupPlugin>* out, kw_error*) {
  auto plugin = std::make_unique<BackupPlugin>();
  plugin->host_ = host;
  plugin->to_ = config.String("to");
  plugin->work_dir_ = config.String("dir");
  plugin->options_.Set(ReadOptions(config));
  plugin->access_ = ReadS3Options(config);
  *out = std::move(plugin);
  return KW_OK;
}

void BackupPlugin::Check(const OptionCheck& check) {
  static constexpr char kHasUser[] =
      "the URL must not contain a user name or password, because it appears in logs: use s3_access_key and "
      "s3_secret_key";
  bool is_endpoint_valid = true;
  check.Each("s3_endpoint", [&](const std::string& text) {
    http::Url url;
    std::string error = text.find('@') == std::string::npos ? "" : kHasUser;
    if (error.empty() && !text.empty() && ParseS3Url(check.String("to"))) error = http::ParseUrl(text, &url);
    is_endpoint_valid = error.empty();
    return error;
  });
  check.Each("to", [&](const std::string& to) -> std::string {
    const auto url = ParseS3Url(to);
    if (url && url->bucket.find('@') != std::string::npos) return kHasUser;
    if (const size_t slash = to.find('/');
        !url && slash != std::string::npos && slash > 0 && to[slash - 1] == ':') {
      return "expected a directory or s3://BUCKET/FOLDER, got another URL: it begins with \"" +
             to.substr(0, slash + 1) + "\"";
    }
    if (!url) return to.empty() ? "expected a directory or s3://BUCKET/FOLDER, got \"\"" : CheckDirectoryOption(to);
    if (url->bucket.empty()) return "expected s3://BUCKET/FOLDER, got \"" + to + "\"";
    return is_endpoint_valid ? CheckBucketAccess(ReadS3Options(check), url->bucket) : "";
  });
}

template <typename Part>
void BackupPlugin::StartPart(const char* name, Part* part, int niceness) {
  threads_.push_back(StartThread([=, this] {
    constexpr int kTickMs = 100;
    pthread_setname_np(pthread_self(), name);
    if (niceness != 0) (void)::setpriority(PRIO_PROCESS, 0, niceness);  // This affects only the thread.
    do {
      CatchErrors([part] {  // The parts report their own failures, and the next tick tries again.
        part->Tick();
        return absl::OkStatus();
      }).IgnoreError();
    } while (parts_->context.Wait(kTickMs));
  }));
}

int32_t BackupPlugin::Start(kw_error* error) {
  const int stop = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  if (stop < 0) return Fail(error, KW_RESOURCE_EXHAUSTED, "eventfd: ", std::string_view(std::strerror(errno)));
  const bool is_continuous = options_.Get()->is_continuous;
  parts_ = std::make_unique<BackupParts>(Context{.host = host_,
                                                 .node = HostService<kw_kernel>(host_, KW_KERNEL)->state(host_),
                                                 .maybe_keys = HostService<kw_keys>(host_, KW_KEYS),
                                                 .live_options = &options_,
                                                 .to = to_,
                                                 .work_dir = work_dir_,
                                                 .open_destination = std::bind_front(OpenDestination, to_, access_),
                                                 .stop = stop,
                                                 .log = Logger(host_),
                                                 .clock = Clock(host_),
                                                 .metrics = Metrics(host_, is_continuous)});
  const int niceness = is_continuous ? 0 : 10;
  StartPart("kw-backup-hold", &parts_->hold, 0);
  StartPart("kw-backup", &parts_->uploader, niceness);
  StartPart("kw-backup-tidy", &parts_->upkeep, niceness);
  return KW_OK;
}

void BackupPlugin::Stop() {
  if (!parts_) return;
  const int stop = parts_->context.stop;
  parts_->uploader.UploadLastChanges();
  eventfd_write(stop, 1);
  for (std::thread& thread : std::exchange(threads_, {})) thread.join();
  parts_.reset();
  ::close(stop);
}

int32_t BackupPlugin::Apply(const ConfigReader& config, kw_error*) {
  const Options before = *options_.Get();
  const Options options = ReadOptions(config);
  options_.Set(options);
  if (parts_ && ComputeReachS(options) < ComputeReachS(before)) {
    parts_->context.log.Warn("backup_retention_shortened", {{"from_s", ComputeReachS(before)}, {"to_s", ComputeReachS(options)}});
  }
  return KW_OK;
}

const void* BackupPlugin::Get(std::string_view interface_id) {
  static constexpr uint64_t kEmptyTable = sizeof(uint64_t);
  if (interface_id == KW_LIVE) return &kLiveTable<BackupPlugin>;
  return interface_id == KW_BACKUP ? &kEmptyTable : nullptr;
}

constexpr const char* kProvides[] = {KW_BACKUP, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, KW_CLOCK, KW_METRICS, KW_KERNEL, KW_KEYS, nullptr};
constexpr kw_config_field kFields[] = {
    {"to", "string", nullptr, "Destination of the backups: a directory, or s3://BUCKET/FOLDER."},
    {"every", "duration(1000..31536000000)", "6h",
     "Time from the start of one backup to the start of the next."},
    {"full_every", "duration(0..3153600000000)", "0s",
     "Time between full backups. The backups in between are incremental. With 0s, every backup is full."},
    {"keep", "int(1..100000)", "28",
     "Number of planned full backups to keep, each with its incremental backups. Unplanned full backups, as after "
     "a compaction, are kept in addition, so the backups span keep times the time between planned ones."},
    {"members", "enum(leader|all)", "leader",
     "Which members take backups: only the leader, or every member on its own schedule."},
    {"continuous", "bool", "false",
     "Upload every change within seconds. A full backup is then taken only as often as the larger of every and "
     "full_every, and only after changes."},
    {"upload_every", "duration(100..3600000)", "2s", "With continuous: time between two uploads."},
    {"retention", "duration(0..3153600000000)", "0s",
     "How far back the backups reach at least. With continuous, 0s means keep times the time between full "
     "backups, and at least 7 days unless keep is below 28. Without continuous, 0s leaves it to keep."},
    {"hold_time_max", "duration(1000..31536000000)", "1h",
     "With continuous: how long a member keeps compacted records that are not uploaded yet."},
    {"hold_bytes_max", "bytes(1MiB..1TiB)", "1GiB",
     "With continuous: how much the store may grow while it keeps such records. It also gives them up at 80 % of "
     "its quota."},
    {"dir", "path", nullptr, "Local directory in which files are assembled before their upload. A full backup needs it only for a bucket."},
    {"s3_endpoint", "string", "",
     "URL of the object store, with https:// or http://. If empty: AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL, "
     "the AWS profile, then Amazon S3."},
    {"s3_region", "string", "",
     "Region of the bucket. If empty: AWS_REGION, AWS_DEFAULT_REGION, the AWS profile, then us-east-1."},
    {"s3_access_key", "string", "", "Access key ID. If empty, the standard AWS credential chain is used."},
    {"s3_secret_key", "secret", "", "Secret access key. Required together with s3_access_key."},
    {"s3_ca_file", "string", "",
     "PEM file with the only CAs trusted for the endpoint. If empty: AWS_CA_BUNDLE, the AWS profile, then "
     "the system's CAs."},
    {"s3_addressing_style", "string", "",
     "Where URLs carry the bucket name: \"path\", \"virtual\" (in the host name) or \"auto\". If empty: "
     "AWS_S3_ADDRESSING_STYLE, the AWS profile, then auto."},
    {"s3_server_side_encryption", "string", "",
     "The header x-amz-server-side-encryption of uploads: \"AES256\", \"aws:kms\" or \"aws:kms:dsse\". If "
     "empty: AWS_S3_SERVER_SIDE_ENCRYPTION, then no header."},
    {"s3_upload_mbit_per_s", "int(0..1000000)", "0", "Upload rate limit in Mbit/s. 0 means no limit."},
};
constexpr kw_live_option kLiveOptions[] = {{"every", KW_LIVE_CLUSTER},
                                           {"full_every", KW_LIVE_CLUSTER},
                                           {"keep", KW_LIVE_CLUSTER},
                                           {"members", KW_LIVE_CLUSTER},
                                           {"upload_every", KW_LIVE_CLUSTER},
                                           {"retention", KW_LIVE_CLUSTER},
                                           {"hold_time_max", KW_LIVE_CLUSTER},
                                           {"hold_bytes_max", KW_LIVE_CLUSTER},
                                           {}};
constexpr kw_descriptor kDescriptor = [] {
  kw_descriptor descriptor = Describe<BackupPlugin>({"backup", "0.8.0", "Apache-2.0", "beta"}, kProvides, kNeeds,
                                                    kFields, kLiveOptions);
  descriptor.abi_minor = KW_ABI_MINOR;
  return descriptor;
}();

}  // namespace
}  // namespace keyway::backup

KEYWAY_PLUGIN(backup, keyway::backup::kDescriptor)
