// SPDX-License-Identifier: Apache-2.0
//
// @NAME@: renders a node's metrics as readable lines, served at /metrics on the client port:
//
//     keyway_requests_total{kind="put"} 1200
//
// keyway/observer.h defines the samples. The option `prefix` is live: it can change without a restart.
//
// The page is not in Prometheus's format, and label values are not escaped. A member serves only its first [[metrics]]
// plugin, so put this one first only if nothing scrapes /metrics.
#include <charconv>
#include <memory>
#include <numeric>
#include <string>
#include <string_view>

#include "keyway/entry.hpp"
#include "keyway/live.hpp"
#include "keyway/observer.h"
#include "keyway/plugin.hpp"
#include "keyway/thunk.hpp"

namespace {

using namespace keyway;

constexpr uint32_t kHistogram = 2;

void AppendNumber(double number, std::string* out) {
  char digits[32];
  out->append(digits, std::to_chars(digits, digits + sizeof digits, number).ptr);
}

class Page {
 public:
  static int32_t Create(const kw_host*, const ConfigReader& config, std::unique_ptr<Page>* out, kw_error* error) {
    *out = std::make_unique<Page>();
    return (*out)->Apply(config, error);
  }
  static void Check(const OptionCheck& check) {
    if (check.String("prefix").find(' ') == std::string::npos) return;
    check.Fault("prefix", "metric names contain no spaces");
  }
  int32_t Apply(const ConfigReader& config, kw_error*) {
    prefix_.Set(config.String("prefix"));
    return KW_OK;
  }
  int32_t Start(kw_error*) { return KW_OK; }
  void Stop() {}
  static const void* Get(std::string_view interface_id);

  int32_t Render(const kw_sample* samples, size_t sample_count, kw_writer* writer, kw_error*) {
    const std::shared_ptr<const std::string> prefix = prefix_.Get();
    std::string page;
    for (size_t i = 0; i < sample_count; ++i) {
      const kw_sample& sample = samples[i];
      if (!std::string_view(sample.name).starts_with(*prefix)) continue;
      page += sample.name;
      for (size_t j = 0; j < sample.label_count; ++j) {
        page.append(j == 0 ? "{" : ",").append(sample.labels[j].key).append("=\"");
        page.append(View(sample.labels[j].value)).append("\"");
      }
      page += sample.label_count == 0 ? " " : "} ";
      if (sample.kind == kHistogram) {  // For a histogram, print the count and the mean in seconds.
        const uint64_t* const end = sample.buckets + sample.bound_count + 1;
        const auto count = static_cast<double>(std::accumulate(sample.buckets, end, uint64_t{0}));
        AppendNumber(count, &page);
        page += " mean ";
        AppendNumber(count == 0 ? 0 : sample.sum / count, &page);
      } else {
        AppendNumber(sample.value, &page);
      }
      page += '\n';
    }
    return writer->write(writer->self, Slice(page));
  }

 private:
  LiveValue<std::string> prefix_;
};

constexpr kw_observer kTable = {.size = sizeof(kw_observer), .render = Thunk<&Page::Render>};
const void* Page::Get(std::string_view interface_id) {
  if (interface_id == KW_LIVE) return &kLiveTable<Page>;
  return interface_id == KW_OBSERVER ? &kTable : nullptr;
}

constexpr const char* kProvides[] = {KW_OBSERVER, nullptr};
constexpr const char* kNeeds[] = {nullptr};
constexpr kw_config_field kFields[] = {
    {"prefix", "string", "", "Only metrics whose names begin with this text are shown."}};
constexpr kw_live_option kLiveOptions[] = {{"prefix", KW_LIVE_CLUSTER}, {}};
constexpr kw_descriptor kDescriptor =
    Describe<Page>({"@NAME@", "0.1.0", "Apache-2.0", "alpha"}, kProvides, kNeeds, kFields, kLiveOptions);

}  // namespace

KEYWAY_PLUGIN(PLUGIN_ID, kDescriptor)
