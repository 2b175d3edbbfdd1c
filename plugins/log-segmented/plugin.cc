// SPDX-License-Identifier: Apache-2.0
//
// The plugin "log-segmented": keyway.log-store/1 over LogStore.
#include "keyway/plugin.hpp"

#include <memory>
#include <string_view>

#include "kept.h"
#include "keyway/directory.hpp"
#include "keyway/entry.hpp"
#include "keyway/log_store.h"
#include "keyway/thunk.hpp"
#include "log_store.h"
#include "posix_file_system.h"

namespace keyway::log_segmented {
namespace {

class LogPlugin {
 public:
  static int32_t Create(const kw_host* host, const ConfigReader& config, std::unique_ptr<LogPlugin>* out,
                        kw_error* error);
  static void Check(const OptionCheck& check) { check.Each("dir", &DirectoryFault); }
  int32_t Start(kw_error* error) {
    file_system_ = MakePosixFileSystem(Logger(host_));
    store_ = std::make_unique<LogStore>(*file_system_, options_);
    const int32_t code = store_->Open(host_).Fill(error);
    if (code != KW_OK) store_.reset();
    return code;
  }
  void Stop() {
    if (store_ != nullptr) store_->Stop();
  }
  static const void* Get(std::string_view interface_id);

  int32_t Recover(kw_hard_state* hard_state, kw_log_bounds* bounds, kw_error* error) {
    return store_->Recover(hard_state, bounds).Fill(error);
  }
  int32_t Append(const kw_log_entry* entries, size_t count, const kw_hard_state* state, kw_completion* done) {
    return store_->Append({entries, count}, state, done);
  }
  int32_t TryAppend(const kw_log_entry* entries, size_t count, const kw_hard_state* state,
                    kw_completion* done) {
    return store_->TryAppend({entries, count}, state, done);
  }
  int32_t Read(uint64_t begin, uint64_t end, uint64_t bytes_max, kw_log_batch** out, kw_error* error) {
    return store_->Read(begin, end, bytes_max, out).Fill(error);
  }
  int32_t TruncatePrefix(uint64_t first_kept, kw_completion* done) {
    return store_->TruncatePrefix(first_kept, done);
  }
  int32_t Reset(uint64_t base_index, uint64_t base_term, kw_completion* done) {
    return store_->Reset(base_index, base_term, done);
  }
  int32_t FindSalvage(uint64_t base_index, uint64_t base_term, kw_log_salvage* out, kw_error* error) {
    return store_->FindSalvage(base_index, base_term, out).Fill(error);
  }
  int32_t Rebuild(kw_error* error) { return store_->Rebuild().Fill(error); }
  int32_t Usage(uint64_t bytes_max, kw_log_usage* out, kw_error* error) {
    return store_->MeasureUsage(bytes_max, out).Fill(error);
  }
  int32_t Keep(kw_slice bytes, kw_error* error) {
    return log_segmented::Keep(*file_system_, options_.directory, {bytes.ptr, bytes.len}).Fill(error);
  }
  int32_t Recall(kw_writer* writer, kw_error* error) {
    std::vector<uint8_t> bytes;
    const Status status = log_segmented::Recall(*file_system_, options_.directory, &bytes);
    if (!status.ok() || bytes.empty()) return status.Fill(error);
    const int32_t code = writer->write(writer->self, {bytes.data(), bytes.size()});
    return (code == KW_OK ? Status() : Error(code, "recall: the writer rejected the data")).Fill(error);
  }

 private:
  const kw_host* host_ = nullptr;
  Options options_;
  std::unique_ptr<FileSystem> file_system_;
  std::unique_ptr<LogStore> store_;
};

constexpr kw_log_store kLogStore = {sizeof(kw_log_store),
                                    0,
                                    Thunk<&LogPlugin::Recover>,
                                    Thunk<&LogPlugin::Append>,
                                    Thunk<&LogPlugin::Read>,
                                    Thunk<&LogPlugin::TruncatePrefix>,
                                    Thunk<&LogPlugin::Reset>,
                                    Thunk<&LogPlugin::TryAppend>,
                                    Thunk<&LogPlugin::FindSalvage>,
                                    Thunk<&LogPlugin::Rebuild>,
                                    Thunk<&LogPlugin::Keep>,
                                    Thunk<&LogPlugin::Recall>,
                                    Thunk<&LogPlugin::Usage>};

const void* LogPlugin::Get(std::string_view interface_id) {
  return interface_id == KW_LOG_STORE ? &kLogStore : nullptr;
}

int32_t LogPlugin::Create(const kw_host* host, const ConfigReader& config, std::unique_ptr<LogPlugin>* out,
                          kw_error* error) {
  auto plugin = std::make_unique<LogPlugin>();
  plugin->host_ = host;
  Options& options = plugin->options_;
  options.directory = config.String("dir");
  options.segment_bytes = static_cast<uint64_t>(config.Int("segment_bytes", 64 << 20)) / 4096 * 4096;
  if (options.directory.empty()) {
    return FailDetail(error, KW_INVALID_ARGUMENT, KW_DETAIL_BAD_CONFIG, "dir: must not be empty");
  }
  if (options.segment_bytes < kSegmentBytesMin || options.segment_bytes > kSegmentBytesMax) {
    return FailDetail(error, KW_INVALID_ARGUMENT, KW_DETAIL_BAD_CONFIG,
                      "segment_bytes: ", options.segment_bytes, " is out of range");
  }
  *out = std::move(plugin);
  return KW_OK;
}

constexpr kw_config_field kFields[] = {
    {"dir", "path", nullptr,
     "Directory of the Raft log. It is created if it is missing. Use a disk with low fsync latency."},
    {"segment_bytes", "bytes(16384..2147483648)", "64MiB",
     "Largest size of a segment file. Segments grow from 16 MiB with the write rate. Up to three spare segments are kept."},
};
constexpr const char* kProvides[] = {KW_LOG_STORE, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, KW_CLOCK, KW_METRICS, nullptr};
constexpr kw_descriptor kDescriptor =
    Describe<LogPlugin>({"log-segmented", "0.8.0", "Apache-2.0", "stable"}, kProvides, kNeeds, kFields);

}  // namespace
}  // namespace keyway::log_segmented

KEYWAY_PLUGIN(log_segmented, keyway::log_segmented::kDescriptor)
