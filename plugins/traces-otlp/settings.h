// SPDX-License-Identifier: Apache-2.0
//
// The exporter's settings. An option that is written in the configuration overrides the OTEL_* environment variables
// of the OpenTelemetry specification, and those override the option's default.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "keyway/config.hpp"
#include "keyway/http/client.hpp"

namespace keyway::traces_otlp {

inline constexpr const char* kDefaultCollector = "http://127.0.0.1:4318";
inline constexpr const char* kDefaultCaFile = "/etc/ssl/certs/ca-certificates.crt";
inline constexpr uint64_t kSampleAll = 1'000'000;

struct Settings {
  std::string url;                   // Where spans are posted.
  std::string collector;             // The configured URL without its query, for logs.
  std::vector<std::string> headers;  // "Name: value"
  http::TlsFiles tls;
  int64_t timeout_ms = 10'000;
  bool uses_gzip = false;

  std::map<std::string, std::string> resource;  // Attributes that describe this node.
  uint64_t sampling_rate = 0;                   // Out of kSampleAll.
  bool follows_parent = true;                   // Whether a client's traceparent overrides the rate.

  int64_t queue_requests = 8192, batch_requests = 512, batch_delay_ms = 1'000;

  // One sentence for each variable that is ignored because its value is invalid or unsupported.
  std::vector<std::string> ignored;
};

// Returns an error text if the destination, the headers or the TLS files are invalid. It does not use the network.
std::string ReadSettings(const ConfigReader& config, Settings* out);

}  // namespace keyway::traces_otlp
