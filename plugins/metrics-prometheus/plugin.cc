// SPDX-License-Identifier: Apache-2.0
//
// The entry of metrics-prometheus: descriptor, option, and thunks.
#include "keyway/plugin.hpp"

#include <cctype>
#include <chrono>
#include <format>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "http_server/http_server.h"
#include "keyway/entry.hpp"
#include "keyway/gzip.hpp"
#include "keyway/observer.h"
#include "keyway/url.hpp"
#include "render.h"

namespace keyway::metrics_prometheus {
namespace {

class PrometheusPlugin {
 public:
  static int32_t Create(const kw_host* host, const ConfigReader& config,
                        std::unique_ptr<PrometheusPlugin>* out, kw_error* error);
  static void Check(const OptionCheck& check);
  int32_t Start(kw_error* error);
  void Stop() { listener_.reset(); }
  static const void* Get(std::string_view interface_id);

 private:
  const kw_host* host_ = nullptr;
  std::vector<std::string> listen_;
  std::unique_ptr<http_server::Server> listener_;
};

std::string CollectText(const kw_host* host, const kw_samples* samples) {
  std::string text;
  samples->collect(host, &text, [](void* self, const kw_sample* all, size_t count) {
    Render(all, count, static_cast<std::string*>(self));
  });
  return text;
}

std::string AnswerScrape(const http_server::Request& request, const kw_host* host, const kw_samples* samples) {
  if (request.method != "GET" && request.method != "HEAD")
    return http_server::FormatErrorResponse("405 Method Not Allowed");
  if (request.path != "/metrics") return http_server::FormatErrorResponse("404 Not Found");
  std::string codings(request.FindHeader("accept-encoding"));
  for (char& byte : codings) byte = static_cast<char>(std::tolower(static_cast<unsigned char>(byte)));
  const bool is_packed = TakesGzip(codings);
  const std::string body = is_packed ? Gzip(CollectText(host, samples)) : CollectText(host, samples);
  std::string response =
      http_server::FormatResponse("200 OK", kContentType, body, is_packed ? "Content-Encoding: gzip\r\n" : "");
  if (request.method == "HEAD") response.resize(response.size() - body.size());
  return response;
}

int32_t PrometheusPlugin::Start(kw_error* error) {
  if (listen_.empty()) return KW_OK;
  const kw_host* const host = host_;
  const auto* clock = HostService<kw_clock>(host, KW_CLOCK);
  const auto* samples = HostService<kw_samples>(host, KW_SAMPLES);
  if (clock == nullptr || samples == nullptr) {
    return Fail(error, KW_FAILED_PRECONDITION,
                "the option `listen` needs the host services keyway.clock/1 and keyway.samples/1");
  }
  auto listener = std::make_unique<http_server::Server>(http_server::Options{
      .thread_name = "kw-metrics",
      .handle = [host, samples](const auto& request) { return AnswerScrape(request, host, samples); },
      .read_clock = [host, clock] { return std::chrono::nanoseconds(clock->mono_ns(host)); }});
  if (const absl::Status status = listener->Start(listen_); !status.ok())
    return Fail(error, KW_UNAVAILABLE, std::string(status.message()));
  listener_ = std::move(listener);
  return KW_OK;
}

int32_t RenderAll(kw_plugin*, const kw_sample* samples, size_t sample_count, kw_writer* writer,
                  kw_error* error) noexcept {
  return Guard(error, [&] {
    std::string text;
    Render(samples, sample_count, &text);
    const int32_t code = writer->write(writer->self, Slice(text));
    return code == KW_OK ? code
                         : Fail(error, code, "cannot write the metrics: the receiver returned an error");
  });
}

const kw_observer kObserverTable = {
    .size = sizeof(kw_observer), .caps = 0, .render = RenderAll, .content_type = kContentType};

const void* PrometheusPlugin::Get(std::string_view interface_id) {
  return interface_id == KW_OBSERVER ? &kObserverTable : nullptr;
}

int32_t PrometheusPlugin::Create(const kw_host* host, const ConfigReader& config,
                                 std::unique_ptr<PrometheusPlugin>* out, kw_error*) {
  auto plugin = std::make_unique<PrometheusPlugin>();
  plugin->host_ = host;
  for (std::string& url : config.Strings("listen")) {
    if (!url.empty()) plugin->listen_.push_back(std::move(url));
  }
  *out = std::move(plugin);
  return KW_OK;
}

void PrometheusPlugin::Check(const OptionCheck& check) {
  check.Each("listen", [](const std::string& url) {
    const bool is_valid = url.empty() || (url.starts_with("http://") && UrlFault(url).empty());
    return is_valid ? "" : std::format("\"{}\" is not of the form http://host:port", url);
  });
}

constexpr const char* kProvides[] = {KW_OBSERVER, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, KW_CLOCK, KW_SAMPLES, nullptr};
constexpr kw_config_field kFields[] = {
    {"listen", "strings", "[]",
     "Additional URLs, such as \"http://127.0.0.1:2381\", that serve GET /metrics. The client port serves "
     "/metrics in any case."},
};
constexpr kw_descriptor kDescriptor = Describe<PrometheusPlugin>(
    {"metrics-prometheus", "0.8.0", "Apache-2.0", "stable"}, kProvides, kNeeds, kFields);

}  // namespace
}  // namespace keyway::metrics_prometheus

KEYWAY_PLUGIN(metrics_prometheus, keyway::metrics_prometheus::kDescriptor)
