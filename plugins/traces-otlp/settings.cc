// SPDX-License-Identifier: Apache-2.0
#include "settings.h"

#include <algorithm>
#include <charconv>
#include <cmath>
#include <sstream>
#include <utility>

#include "keyway/http/ca_file.hpp"
#include "keyway/http/environment.hpp"
#include "keyway/http/url.hpp"
#include "keyway/text_file.hpp"

namespace keyway::traces_otlp {
namespace {

using http::EqualsIgnoringCase;
using http::Setting;
using Pairs = std::vector<std::pair<std::string, std::string>>;

// Returns an unset value if the host only filled in the option's default.
Setting ReadOption(const ConfigReader& config, const char* key, const char* default_value = "") {
  const std::string value = config.String(key);
  return {key, config.Line(key) != 0 || value != default_value ? value : ""};
}

Setting ReadExporterVariable(const std::string& suffix) {
  return Setting::FromVariable("OTEL_EXPORTER_OTLP_TRACES_" + suffix)
      .Or(Setting::FromVariable("OTEL_EXPORTER_OTLP_" + suffix));
}

void IgnoreSetting(const Setting& setting, const std::string& expected, Settings* out) {
  out->ignored.push_back(setting.origin + "=" + setting.value + " is ignored: expected " + expected);
}

// Parses "a=1,b=2" with percent-encoded values. Returns false if an entry has no name or no equals sign.
bool ParsePairs(const std::string& text, Pairs* out) {
  std::istringstream entries(text);
  for (std::string entry; std::getline(entries, entry, ',');) {
    if (http::TrimSpace(entry).empty()) continue;
    const size_t equals = entry.find('=');
    const std::string name = http::TrimSpace(entry.substr(0, equals));
    if (equals == std::string::npos || name.empty()) return false;
    out->emplace_back(name, http::PercentDecode(http::TrimSpace(entry.substr(equals + 1))));
  }
  return true;
}

std::string ReadTlsFiles(const ConfigReader& config, bool is_tls, Settings* out) {
  const Setting ca_file =
      ReadOption(config, "ca_file", kDefaultCaFile).Or(ReadExporterVariable("CERTIFICATE"));
  const Setting cert_file = ReadExporterVariable("CLIENT_CERTIFICATE");
  const Setting key_file = ReadExporterVariable("CLIENT_KEY");
  if (!is_tls) {
    // The output of --check-config names the default ca_file, and it is a valid configuration.
    const Setting unused = cert_file.Or(key_file).Or(ca_file.value == kDefaultCaFile ? Setting() : ca_file);
    if (!unused.IsSet()) return "";
    return unused.origin + " is set, but the collector " + out->collector +
           " is not encrypted: use https://, or remove " + unused.origin;
  }
  if (cert_file.IsSet() != key_file.IsSet()) {
    return (cert_file.IsSet() ? key_file : cert_file).origin +
           " is not set: the client certificate and its key are both required";
  }
  out->tls = {ca_file.value, cert_file.value, key_file.value};
  std::string error = ca_file.IsSet() ? http::CheckCaFile(ca_file) : "";
  if (!error.empty() || !cert_file.IsSet()) return error;
  constexpr size_t kKeyBytesMax = size_t{1} << 20;
  std::string key;
  error = ReadPemFile(key_file.value, kKeyBytesMax, &key);
  return error.empty() ? http::CheckCaFile(cert_file)
                       : key_file.origin + ": cannot read " + key_file.value + ": " + error;
}

std::string ReadDestination(const ConfigReader& config, Settings* out) {
  constexpr std::string_view kPath = "/v1/traces";
  const Setting option = ReadOption(config, "collector", kDefaultCollector);
  const Setting exact = Setting::FromVariable("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT");
  Setting endpoint = option.Or(exact)
                         .Or(Setting::FromVariable("OTEL_EXPORTER_OTLP_ENDPOINT"))
                         .Or({"collector", kDefaultCollector});
  // The option also accepts tcp://, as the URLs of members do.
  if (option.value.starts_with("tcp://")) endpoint.value.replace(0, 3, "http");
  const bool is_exact = !option.IsSet() && exact.IsSet();
  http::Url url;
  std::string error = http::ParseUrl(endpoint.value, &url);
  if (error.empty() && url.has_query && !is_exact) {
    error = "the URL must not contain a query: put an API key into the option headers";
  }
  if (!error.empty()) return option.IsSet() ? error : endpoint.origin + ": " + error;
  out->url = endpoint.value;
  out->collector = endpoint.value.substr(0, endpoint.value.find('?'));
  if (!is_exact) {
    while (out->url.ends_with('/')) out->url.pop_back();
    if (!option.IsSet() || !url.path.ends_with(kPath)) out->url += kPath;
  }
  return ReadTlsFiles(config, url.IsTls(), out);
}

// The error texts never quote the headers, which hold API keys.
std::string ReadHeaders(const ConfigReader& config, Settings* out) {
  const Setting headers = ReadOption(config, "headers").Or(ReadExporterVariable("HEADERS"));
  Pairs pairs;
  if (!ParsePairs(headers.value, &pairs))
    return headers.origin + ": expected NAME=VALUE pairs, separated by commas";
  for (const auto& [name, value] : pairs) {
    const bool has_control =
        std::any_of(value.begin(), value.end(), [](unsigned char c) { return c < 0x20; });
    if (has_control || name != http::PercentEncode(name, "!#$%&'*+^`|")) {
      return headers.origin + ": a name or value contains a character that HTTP headers do not allow";
    }
    out->headers.emplace_back(name).append(": ").append(value);
  }
  return "";
}

void ReadNumber(const Setting& setting, int64_t min, int64_t max, int64_t* number, Settings* out) {
  if (!setting.IsSet()) return;
  int64_t value = 0;
  const char* const end = setting.value.data() + setting.value.size();
  const auto parsed = std::from_chars(setting.value.data(), end, value);
  if (parsed.ec == std::errc() && parsed.ptr == end && value >= min && value <= max) {
    *number = value;
  } else {
    IgnoreSetting(setting, "a whole number from " + std::to_string(min) + " to " + std::to_string(max), out);
  }
}

void ReadTransport(const ConfigReader& config, Settings* out) {
  constexpr int64_t kHourMs = 3'600'000, kRequestsMax = 1'000'000;
  ReadNumber(ReadExporterVariable("TIMEOUT"), 0, kHourMs, &out->timeout_ms, out);
  ReadNumber(
      ReadOption(config, "queue_requests", "8192").Or(Setting::FromVariable("OTEL_BSP_MAX_QUEUE_SIZE")), 1,
      kRequestsMax, &out->queue_requests, out);
  ReadNumber(Setting::FromVariable("OTEL_BSP_MAX_EXPORT_BATCH_SIZE"), 1, kRequestsMax, &out->batch_requests,
             out);
  ReadNumber(Setting::FromVariable("OTEL_BSP_SCHEDULE_DELAY"), 1, kHourMs, &out->batch_delay_ms, out);
  const Setting compression = ReadExporterVariable("COMPRESSION").Or({"", "none"});
  out->uses_gzip = EqualsIgnoringCase(compression.value, "gzip");
  if (!out->uses_gzip && !EqualsIgnoringCase(compression.value, "none"))
    IgnoreSetting(compression, "gzip or none", out);
  const Setting protocol = ReadExporterVariable("PROTOCOL");
  if (protocol.IsSet() && !EqualsIgnoringCase(protocol.value, "http/json")) {
    IgnoreSetting(protocol, "http/json, the only protocol that this exporter sends", out);
  }
}

void ReadResource(const ConfigReader& config, Settings* out) {
  const Setting attributes = Setting::FromVariable("OTEL_RESOURCE_ATTRIBUTES");
  out->resource = {{"service.name", "keyway"}};
  if (Pairs pairs; ParsePairs(attributes.value, &pairs)) {
    for (const auto& [name, value] : pairs) out->resource[name] = value;
  } else {
    IgnoreSetting(attributes, "NAME=VALUE pairs, separated by commas", out);
  }
  const Setting service =
      ReadOption(config, "service_name", "keyway").Or(Setting::FromVariable("OTEL_SERVICE_NAME"));
  if (service.IsSet()) out->resource["service.name"] = service.value;
  const Setting instance = ReadOption(config, "instance_id");
  if (instance.IsSet()) out->resource["service.instance.id"] = instance.value;
}

uint64_t ReadSamplingRatio(Settings* out) {
  const Setting argument = Setting::FromVariable("OTEL_TRACES_SAMPLER_ARG").Or({"", "1"});
  double ratio = 0;
  const char* const end = argument.value.data() + argument.value.size();
  const auto parsed = std::from_chars(argument.value.data(), end, ratio);
  if (parsed.ec == std::errc() && parsed.ptr == end && ratio >= 0 && ratio <= 1) {
    return static_cast<uint64_t>(std::llround(ratio * kSampleAll));
  }
  IgnoreSetting(argument, "a number from 0 to 1", out);
  return kSampleAll;
}

void ReadSampler(const ConfigReader& config, Settings* out) {
  out->sampling_rate = static_cast<uint64_t>(config.Int("sampling_rate"));
  const Setting sampler = Setting::FromVariable("OTEL_TRACES_SAMPLER");
  if (!sampler.IsSet() || ReadOption(config, "sampling_rate", "0").IsSet()) return;
  const auto matches = [&](const std::string& name) {
    if (EqualsIgnoringCase(sampler.value, name.c_str())) {
      out->follows_parent = false;
      return true;
    }
    return EqualsIgnoringCase(sampler.value, ("parentbased_" + name).c_str());
  };
  if (matches("always_on")) {
    out->sampling_rate = kSampleAll;
  } else if (matches("traceidratio")) {
    out->sampling_rate = ReadSamplingRatio(out);
  } else if (!matches("always_off")) {
    IgnoreSetting(sampler, "always_on, always_off or traceidratio, optionally with the prefix parentbased_",
                  out);
  }
}

}  // namespace

std::string ReadSettings(const ConfigReader& config, Settings* out) {
  ReadTransport(config, out);
  ReadResource(config, out);
  ReadSampler(config, out);
  if (EqualsIgnoringCase(http::ReadVariable("OTEL_SDK_DISABLED"), "true") ||
      EqualsIgnoringCase(http::ReadVariable("OTEL_TRACES_EXPORTER"), "none")) {
    out->sampling_rate = 0;
    out->follows_parent = false;
  }
  const std::string error = ReadDestination(config, out);
  return error.empty() ? ReadHeaders(config, out) : error;
}

}  // namespace keyway::traces_otlp
