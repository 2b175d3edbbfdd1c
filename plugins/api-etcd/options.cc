// SPDX-License-Identifier: Apache-2.0
//
// The schema of the options, and reading them.
#include "options.h"

#include <algorithm>
#include <sstream>

#include "keyway/url.hpp"

namespace keyway::api_etcd {
namespace {

// Returns `host_names` together with the hosts of the URLs that the node advertises or listens on.
std::vector<std::string> CollectOwnHostNames(const Options& options, const std::string& advertised_urls) {
  std::vector<std::string> names = options.host_names;
  const auto add = [&names](const std::string& text) {
    Url url;
    std::string ignored;
    // "*" would allow every name.
    if (ParseUrl(text, &url, &ignored, UrlUse::kClients) && url.host != "*") names.push_back(url.host);
  };
  std::istringstream words(advertised_urls);
  for (std::string url; words >> url;) add(url);
  for (const auto* urls : {&options.listen, &options.http_listen, &options.probe_listen}) {
    std::ranges::for_each(*urls, add);
  }
  return names;
}

}  // namespace

const kw_config_field kOptionFields[] = {
    {"listen", "strings", "[\"http://127.0.0.1:2379\"]",
     "URLs on which the node accepts clients: http://HOST:PORT, https://HOST:PORT, unix://PATH or "
     "unixs://PATH. "
     "TLS needs an [[auth]] plugin with a server certificate. The hosts 0.0.0.0 and [::] both cover IPv4 and "
     "IPv6. "
     "An http:// and an https:// URL may share a port."},
    {"http_listen", "strings", "[]",
     "URLs that serve only HTTP: the JSON gateway, health checks and metrics. If this is set, the URLs in "
     "`listen` "
     "serve only gRPC. Equivalent to etcd's --listen-client-http-urls."},
    {"probe_listen", "strings", "[]",
     "URLs that serve only the health probes, /version and /metrics. An https:// URL uses the TLS "
     "settings "
     "of the client port. Equivalent to etcd's --listen-metrics-urls."},
    {"json_gateway", "bool", "true", "Serve the HTTP/JSON API under /v3/. If false, those paths return 404."},
    {"console_certificate_login", "bool", "false",
     "Let a client certificate name the user in the console and in other [[http]] plugins. Leave it off behind "
     "a reverse proxy, whose certificate would give every visitor its rights."},
    {"io_threads", "int(1..64)", "1",
     "Number of threads that serve client connections. The node derives the default from its CPU limit."},
    {"max_request_bytes", "bytes(1KiB..512MiB)", nullptr,
     "Size of the largest write request. A message that is more than 512 KiB larger is refused without being "
     "read."},
    {"max_concurrent_streams", "int(0..4294967295)", "100000",
     "Maximum number of open HTTP/2 streams on one connection. 0 means no limit."},
    {"max_connections", "int(1..1000000)", "20000",
     "Maximum number of open client connections. Clients also get at most three quarters of the open file "
     "limit "
     "(RLIMIT_NOFILE). One address may use 8/9 of the connections that others leave free. At the limit, the "
     "node "
     "refuses new connections and closes idle ones."},
    {"handshake_slots", "int(1..65536)", "256",
     "Maximum number of TLS handshakes in progress. At the limit, the node drops the oldest one. The node "
     "derives the default from its memory limit."},
    {"handshake_timeout", "duration(100..60000)", "10s",
     "Time that a new connection has to finish its TLS handshake. Under pressure, as `receive_timeout` defines "
     "it, the connection has the same time to send its first request bytes."},
    {"receive_timeout", "duration(100ms..1h)", "10s",
     "Time that a client has to send a request once it has started. Each KiB received adds one second. "
     "It applies only under pressure: near the memory limit, with half of the connection slots taken, or with a "
     "quarter of `client_buffer_bytes` in use."},
    {"keepalive_interval", "duration(0ms..87600h)", "2h",
     "Time without data from an HTTP/2 client after which the node sends a ping. A value below 1s counts as 1s. "
     "0 disables pings. Equivalent to etcd's --grpc-keepalive-interval."},
    {"keepalive_timeout", "duration(0ms..87600h)", "20s",
     "Time without data after a ping, after which the node closes the connection. 0 disables pings. Equivalent "
     "to etcd's --grpc-keepalive-timeout."},
    {"streams_end_with_token", "bool", "false",
     "End watches, keep-alives, observers and lock waits when the token of their password login expires. "
     "Clients must then log in again and resume. Streams of single sign-on tokens always end."},
    {"redirect_clients", "bool", "true",
     "While this member is impaired, send etcd's Go clients to their other endpoints, and report NOT_SERVING in "
     "gRPC's health service. If false, all clients wait, as on etcd. A fenced member refuses clients in any case."},
    {"latency_histograms", "bool", "true",
     "Export grpc_server_handling_seconds, which also feeds the console's latency chart. False is equivalent to "
     "etcd's --metrics=basic."},
    {"watch_progress_notify_interval", "duration(100ms..24h)", "10m",
     "Interval between progress notifications on an idle watch that requested them."},
    {"watch_buffer_bytes", "bytes(64KiB..256MiB)", "4MiB", "Maximum size of the unsent events of one watch."},
    {"client_buffer_bytes", "bytes(16MiB..1TiB)", "256MiB",
     "Memory for the unfinished requests, unread responses and unread events of all clients. One connection "
     "may "
     "use as much as remains free. Beyond that its large reads wait, its watches fall behind and its other "
     "requests "
     "are refused. One response may exceed this size, up to `max_response_bytes`. The node derives the default "
     "from its memory limit."},
    {"stream_memory_bytes", "bytes(1MiB..1TiB)", "256MiB",
     "Memory for the watches and open streams of all clients. One address may use three quarters of the amount "
     "that others leave free. Beyond that its new watches and streams are refused. The node derives the default "
     "from its memory limit."},
    {"max_response_bytes", "bytes(4MiB..2GiB)", "2GiB",
     "Maximum size of a read's response that is built in memory. A range in key order may be larger: above a "
     "quarter of this size, it is produced as the client reads it. The node derives the default from its memory "
     "limit."},
    {"host_names", "strings", "[]",
     "Additional Host header values that browsers may use in plain HTTP requests to a loopback address, "
     "as a defence against "
     "DNS rebinding. IP addresses, localhost, the machine's name and the node's own URLs are always allowed. "
     "\"*\" allows any name. Other clients, gRPC and TLS requests are not checked."},
    {"host_names_enforced", "bool", "false",
     "Allow only the names in `host_names` for plain HTTP requests, on every address except those in "
     "`probe_listen`. Equivalent to etcd's --host-whitelist."},
    {"node_advertised_urls", "string", "",
     "The client and peer URLs that this node advertises, separated by spaces. Their hosts count as the "
     "node's own "
     "names. The node fills this in from its configuration."},
    {"node_election_timeout", "duration(10..50000)", "1s",
     "The election timeout, which sets how long a client that requires a leader waits for one. The node fills this "
     "in from its configuration."},
    {"cors_origins", "strings", "[]",
     "Origins, such as \"https://ui.example\", whose web pages may send requests and read the responses. "
     "\"*\" "
     "allows any origin. Pages of other origins may send only GET requests."},
    {"doctor_interval", "duration(0ms..1h)", "10s",
     "Time between two diagnoses of the cluster by this member, which it exports as keyway_finding and logs. 0 "
     "disables them. Set 0 in all but one [[api]] section of a member."},
    {"shutdown_grace", "duration(0ms..60s)", "300ms",
     "Time that running requests get to finish at shutdown."},
    {"etcd_version", "string", "3.7.1", "The etcd version that the node reports to clients."},
};
const size_t kOptionFieldCount = sizeof kOptionFields / sizeof kOptionFields[0];

Options ReadOptions(const ConfigReader& config) {
  Options options;
  options.listen = config.Strings("listen");
  if (!config.Has("listen")) options.listen = {"http://127.0.0.1:2379"};
  options.http_listen = config.Strings("http_listen");
  options.gateway.is_enabled = config.Bool("json_gateway", true);
  options.gateway.console_certificate_login = config.Bool("console_certificate_login", false);
  options.probe_listen = config.Strings("probe_listen");
  options.io_threads = static_cast<uint32_t>(config.Int("io_threads", 1));
  options.max_request_bytes = static_cast<size_t>(config.Int("max_request_bytes", 1572864));
  options.max_concurrent_streams = static_cast<uint32_t>(config.Int("max_concurrent_streams", 100000));
  if (options.max_concurrent_streams == 0) options.max_concurrent_streams = UINT32_MAX;
  options.max_connections = static_cast<uint32_t>(config.Int("max_connections", 20000));
  options.handshake_slots = static_cast<uint32_t>(config.Int("handshake_slots", 256));
  options.handshake_timeout_ns = static_cast<uint64_t>(config.Int("handshake_timeout", 10000)) * 1'000'000;
  options.receive_timeout_ns = static_cast<uint64_t>(config.Int("receive_timeout", 10000)) * 1'000'000;
  options.keepalive_timeout_ns = static_cast<uint64_t>(config.Int("keepalive_timeout", 20000)) * 1'000'000;
  const int64_t keepalive_interval_ms = config.Int("keepalive_interval", 7'200'000);
  const bool sends_pings = keepalive_interval_ms != 0 && options.keepalive_timeout_ns != 0;
  options.keepalive_interval_ns =
      sends_pings ? static_cast<uint64_t>(std::max<int64_t>(keepalive_interval_ms, 1000)) * 1'000'000 : 0;
  options.streams_end_with_token = config.Bool("streams_end_with_token", false);
  options.availability.redirect_clients = config.Bool("redirect_clients", true);
  options.availability.election_timeout_ns =
      static_cast<uint64_t>(config.Int("node_election_timeout", 1000)) * 1'000'000;
  options.latency_histograms = config.Bool("latency_histograms", true);
  options.watch_progress_notify_interval_ns =
      static_cast<uint64_t>(config.Int("watch_progress_notify_interval", 600000)) * 1'000'000;
  options.watch_buffer_bytes = static_cast<size_t>(config.Int("watch_buffer_bytes", 4 << 20));
  options.client_buffer_bytes = static_cast<size_t>(config.Int("client_buffer_bytes", 256 << 20));
  options.memory.stream_memory_bytes = static_cast<size_t>(config.Int("stream_memory_bytes", 256 << 20));
  options.memory.max_response_bytes = static_cast<size_t>(config.Int("max_response_bytes", int64_t{2} << 30));
  options.host_names = config.Strings("host_names");
  options.host_names_enforced = config.Bool("host_names_enforced", false);
  options.own_host_names = CollectOwnHostNames(options, config.String("node_advertised_urls"));
  options.cors_origins = config.Strings("cors_origins");
  options.availability.shutdown_grace_ns = static_cast<uint64_t>(config.Int("shutdown_grace", 300)) * 1'000'000;
  options.etcd_version = config.String("etcd_version", "3.7.1");
  return options;
}

void CheckOptions(const OptionCheck& check) {
  for (const char* key : {"listen", "http_listen", "probe_listen"}) {
    check.Each(key, [](const std::string& url) { return UrlFault(url, UrlUse::kClients); });
  }
  if (check.Bool("host_names_enforced", false) && check.Strings("host_names").empty()) {
    check.Fault("host_names_enforced", "host_names is empty, so every plain HTTP request would be refused");
  }
}

}  // namespace keyway::api_etcd
