// SPDX-License-Identifier: Apache-2.0
//
// mutant-metrics: keyway.observer/1 and keyway.request-observer/1 of its own, with one defect. See mutants.md for the list.
#include <chrono>
#include <thread>
#include <utility>

#include "keyway/live.h"
#include "keyway/observer.h"
#include "mutant.h"

KW_PLUGIN_MANIFEST(
    "id=mutant-metrics;version=0.1.0;abi=1.0;license=Apache-2.0;stability=alpha;"
    "provides=keyway.observer/1,keyway.request-observer/1;needs=keyway.log/1");

namespace keyway::mutants {
namespace {

constexpr uint32_t kHistogram = 2;

int32_t Render(kw_plugin*, const kw_sample* samples, size_t count, kw_writer* writer, kw_error*) {
  if (me.is("throws-in-render")) throw std::runtime_error("a mutant's render");
  for (size_t i = 0; i < count; ++i) {
    if (samples[i].kind == kHistogram && me.is("leaves-out-histograms")) continue;
    std::string line = samples[i].name;
    for (size_t j = 0; j < samples[i].label_count; ++j)
      line.append(" ").append(samples[i].labels[j].key).append("=").append(View(samples[i].labels[j].value));
    line += " " + std::to_string(samples[i].value) + "\n";
    const int32_t code = writer->write(writer->self, Slice(line));
    if (code != KW_OK && !me.is("goes-on-without-a-reader")) return code;
  }
  return KW_OK;
}

size_t taken = 0;  // Calls are serial.
size_t Observe(kw_plugin*, const kw_observed* const*, size_t count) {
  if (me.is("takes-more-than-is-offered")) return count + 1;
  if (me.is("blocks-in-observe")) std::this_thread::sleep_for(std::chrono::seconds(8));
  if (me.is("takes-a-thousand-requests-alone")) count = std::min<size_t>(count, 1000 - taken);
  taken += count;
  return count;
}

int32_t Apply(kw_plugin*, const kw_config_item* items, size_t count, kw_error* error) {
  const bool is_changed = ConfigReader(items, count).Bool("switch");
  if (is_changed && me.is("throws-in-apply")) throw std::runtime_error("a mutant's apply");
  static bool was_changed = false;
  if (std::exchange(was_changed, is_changed) && me.is("cannot-change-back")) {
    return Fail(error, KW_FAILED_PRECONDITION, "a mutant's switch stays on");
  }
  return KW_OK;
}

constexpr kw_live kLive = {.size = sizeof(kw_live), .apply = Apply};
constexpr kw_observer kObserver = {.size = sizeof(kw_observer), .render = Render};
constexpr kw_request_observer kRequestObserver = {.size = sizeof(kw_request_observer), .observe = Observe};

int32_t CreateMetrics(const kw_host* host, const kw_config_item* items, size_t count, kw_plugin** out,
                      kw_error* error) {
  me.plugin = {sizeof(kw_plugin),
               0,
               nullptr,
               [](kw_plugin*, kw_error*) -> int32_t { return KW_OK; },
               [](kw_plugin*) {},
               [](kw_plugin*) {},
               [](kw_plugin*, const char* id) -> const void* {
                 if (std::strcmp(id, KW_REQUEST_OBSERVER) == 0) return &kRequestObserver;
                 if (std::strcmp(id, KW_LIVE) == 0 && !me.is("gives-no-live-table")) return &kLive;
                 return std::strcmp(id, KW_OBSERVER) == 0 ? &kObserver : nullptr;
               }};
  return Create(&me, host, items, count, out, error);
}

constexpr kw_config_field kFields[] = {{"mutant", "string", "none", "the defect"},
                                       {"switch", "bool", "false", "a live option"}};
constexpr kw_live_option kLiveOptions[] = {{"switch", 0}, {}};
constexpr const char* kProvides[] = {KW_OBSERVER, KW_REQUEST_OBSERVER, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, nullptr};
constexpr kw_descriptor kDescriptor = {sizeof(kw_descriptor),
                                       KW_ABI_MAJOR,
                                       0,
                                       "mutant-metrics",
                                       "0.1.0",
                                       "Apache-2.0",
                                       "alpha",
                                       kProvides,
                                       kNeeds,
                                       kFields,
                                       2,
                                       CreateMetrics,
                                       nullptr,
                                       kLiveOptions};

}  // namespace
}  // namespace keyway::mutants

KW_PLUGIN_ENTRY(mutant_metrics) {
  static constexpr const kw_descriptor* kPlugins[] = {&keyway::mutants::kDescriptor};
  static constexpr kw_entry kEntry = {sizeof(kw_entry), KW_ABI_MAJOR, KW_ABI_MINOR, kPlugins, 1};
  return &kEntry;
}
