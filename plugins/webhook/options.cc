// SPDX-License-Identifier: Apache-2.0
#include "options.h"

#include <sys/un.h>

#include <string>

#include "keyway/http/ca_file.hpp"
#include "keyway/text_file.hpp"

namespace keyway::webhook {
namespace {

constexpr size_t kPemFileBytesMax = size_t{1} << 20;

void CheckServiceAddress(const OptionCheck& check, const ServiceOptions& options) {
  if (options.url.empty()) return check.Fault("url", "set url or socket to the address of the service");
  if (options.url.starts_with("unix:")) {
    return check.Fault("url", "put the path of a Unix socket in the option socket instead");
  }
  http::Url url;
  if (const std::string error = http::ParseUrl(options.url, &url); !error.empty()) {
    return check.Fault("url", error);
  }
  const std::string& socket = options.socket;
  if (!socket.empty() && (!socket.starts_with('/') || socket.size() >= sizeof(sockaddr_un::sun_path))) {
    check.Fault("socket", "expected an absolute path of at most 107 bytes");
  }
  if (url.IsTls()) return;
  if (socket.empty() && !url.IsLoopback()) {
    check.Fault("url",
                "the URL must begin with https://, because anyone on the network could read passwords or "
                "forge answers");
  }
  for (const char* key : {"ca_file", "cert_file"}) {
    if (!check.String(key).empty()) check.Fault(key, "has no effect with http://; use https:// or remove it");
  }
}

void CheckServiceFiles(const OptionCheck& check, const ServiceOptions& options) {
  const http::TlsFiles& tls = options.tls;
  if (!tls.ca_file.empty()) {
    const std::string error = http::CheckCaFile({"invalid CA file", tls.ca_file});
    if (!error.empty()) check.Fault("ca_file", error);
  }
  if (tls.cert_file.empty() != tls.key_file.empty()) {
    check.Fault(tls.cert_file.empty() ? "key_file" : "cert_file", "set both cert_file and key_file");
  }
  for (const char* key : {"cert_file", "key_file"}) {
    check.Each(key, [](const std::string& path) -> std::string {
      std::string pem;
      const std::string error = path.empty() ? "" : ReadPemFile(path, kPemFileBytesMax, &pem);
      return error.empty() ? "" : "cannot read " + path + ": " + error;
    });
  }
  check.Each("bearer_token_file", [](const std::string& path) -> std::string {
    std::string token;
    return path.empty() ? "" : ReadBearerToken(path, &token);
  });
}

}  // namespace

ServiceOptions ReadServiceOptions(const ConfigReader& config) {
  ServiceOptions options = {
      .url = config.String("url"),
      .socket = config.String("socket"),
      .bearer_token_file = config.String("bearer_token_file"),
      .tls = {config.String("ca_file"), config.String("cert_file"), config.String("key_file")},
      .timeout = std::chrono::milliseconds(config.Int("timeout", 1000)),
      .connections = static_cast<size_t>(config.Int("connections", 16)),
      .queue_size = static_cast<size_t>(config.Int("queue_size", 1024))};
  if (options.url.empty() && !options.socket.empty()) options.url = "http://localhost/";
  return options;
}

DecisionOptions ReadDecisionOptions(const ConfigReader& config) {
  constexpr uint64_t kNsPerMs = 1'000'000;
  const ServiceOptions service = ReadServiceOptions(config);
  return {.cache_ttl_ns = static_cast<uint64_t>(config.Int("cache_ttl", 10'000)) * kNsPerMs,
          .cache_bytes = static_cast<size_t>(config.Int("cache_bytes", 16 << 20)),
          .connections = service.connections,
          .queue_size = service.queue_size};
}

void CheckServiceOptions(const OptionCheck& check) {
  const ServiceOptions options = ReadServiceOptions(check);
  CheckServiceAddress(check, options);
  CheckServiceFiles(check, options);
}

}  // namespace keyway::webhook
