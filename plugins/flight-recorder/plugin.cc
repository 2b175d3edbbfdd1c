// SPDX-License-Identifier: Apache-2.0
//
// The plugin "flight-recorder" offers the Recorder through keyway.recorder/1.
#include "keyway/plugin.hpp"

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "keyway/entry.hpp"
#include "keyway/thunk.hpp"
#include "recorder.h"

namespace keyway::flight_recorder {
namespace {

class RecorderPlugin {
 public:
  RecorderPlugin(const kw_host* host, bool is_enabled) : host_(host), is_enabled_(is_enabled) {}

  static int32_t Create(const kw_host* host, const ConfigReader& config, std::unique_ptr<RecorderPlugin>* out,
                        kw_error*) {
    *out = std::make_unique<RecorderPlugin>(host, config.Bool("enabled", true));
    return KW_OK;
  }
  int32_t Start(kw_error*) {
    if (is_enabled_) recorder_.emplace(host_);
    return KW_OK;
  }
  void Stop() { recorder_.reset(); }
  static const void* Get(std::string_view interface_id);

  void Open(kw_slice data_dir) {
    const std::string path(View(data_dir));
    if (recorder_.has_value()) return recorder_->Open(path);
    // Nothing could read an old record, and nothing would encrypt it.
    if (!path.empty()) RecordFile(path + kRecordFileName, nullptr).Delete();
  }
  void NoteEvent(uint32_t level, kw_slice event, const kw_field* fields, size_t field_count) {
    if (recorder_.has_value()) recorder_->NoteEvent(level, View(event), {fields, field_count});
  }
  void NoteUsage(uint64_t duration_ns, const kw_usage* rows, size_t row_count) {
    if (recorder_.has_value()) recorder_->NoteUsage(duration_ns, {rows, row_count});
  }
  void Query(kw_slice query, uint32_t is_for_admin, kw_writer* writer) {
    if (!recorder_.has_value()) return;
    const std::string answer = recorder_->Query(View(query), is_for_admin == 1);
    writer->write(writer->self, Slice(answer));
  }

 private:
  const kw_host* const host_;
  const bool is_enabled_;
  std::optional<Recorder> recorder_;
};

constexpr kw_recorder kTable = {.size = sizeof(kw_recorder),
                                .caps = 0,
                                .open = Thunk<&RecorderPlugin::Open>,
                                .note_event = Thunk<&RecorderPlugin::NoteEvent>,
                                .note_usage = Thunk<&RecorderPlugin::NoteUsage>,
                                .query = Thunk<&RecorderPlugin::Query>};

const void* RecorderPlugin::Get(std::string_view interface_id) {
  return interface_id == KW_RECORDER ? &kTable : nullptr;
}

constexpr const char* kProvides[] = {KW_RECORDER, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, KW_CLOCK, KW_SAMPLES, KW_KEYS, KW_METRICS, nullptr};
constexpr kw_config_field kFields[] = {
    {"enabled", "bool", "true",
     "Keep a day of this member's figures, top clients and events in the file flight-record of the data "
     "directory. With false, that file is deleted. The plugin is loaded even without a section."}};
constexpr kw_descriptor kDescriptor = [] {
  kw_descriptor descriptor = Describe<RecorderPlugin>({"flight-recorder", "0.8.0", "Apache-2.0", "stable"},
                                                      kProvides, kNeeds, kFields);
  descriptor.abi_minor = 5;
  return descriptor;
}();

}  // namespace
}  // namespace keyway::flight_recorder

KEYWAY_PLUGIN(flight_recorder, keyway::flight_recorder::kDescriptor)
