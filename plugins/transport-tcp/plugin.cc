// SPDX-License-Identifier: Apache-2.0
//
// The entry of transport-tcp: descriptor, options, and thunks from the ABI to Transport.
#include "keyway/plugin.hpp"

#include <memory>
#include <string>
#include <string_view>

#include "cluster_token.h"
#include "keyway/entry.hpp"
#include "keyway/live.hpp"
#include "keyway/thunk.hpp"
#include "keyway/transport.h"
#include "transport.h"

namespace keyway::transport_tcp {
namespace {

const kw_transport kTransportTable = {
    .size = sizeof(kw_transport),
    .caps = KW_TRANSPORT_CAP_ALIASES,
    .frame_bytes_max = kFrameBytesMax,
    .listen = Thunk<&Transport::Listen>,
    .set_peers = Thunk<&Transport::SetPeers>,
    .send = Thunk<&Transport::Send>,
    .stats = Thunk<&Transport::Stats>,
    .check_url = Thunk<&Transport::CheckUrl>,
};

constexpr const char* kProvides[] = {KW_TRANSPORT, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, KW_CLOCK, KW_METRICS, KW_IDENTITY, nullptr};
constexpr kw_config_field kFields[] = {
    {"token_file", "string", "",
     "File in which the cluster token is saved once a peer has accepted it. The file then overrides "
     "[cluster] token, and a joining node learns the token from the cluster. Empty: [cluster] token is "
     "always used. The default is DATA_DIR/cluster-token if [cluster] has state = existing and no token."},
    {"connect_timeout", "duration(10..60000)", "1s", "Time limit for connecting to one address of a peer."},
    {"use_proxy", "bool", "false",
     "Connect to peers through the HTTP proxy in HTTP_PROXY, or in HTTPS_PROXY for https:// URLs, unless NO_PROXY "
     "lists them. If the proxy fails, a direct connection is tried."},
    {"keepalive_interval", "duration(100..60000)", "1s",
     "Time between pings. A connection is closed after five intervals without a response."},
    {"send_buffer_bytes", "bytes(1048576..1073741824)", "32MiB",
     "Bulk data (log entries and snapshots) that may be queued for one peer before sending pauses."},
    {"compression", "enum(none|zstd)", "none",
     "Compression of the traffic that this member sends to other members. "
     "Even with TLS, compressed sizes reveal information about the values."},
    tls::kPeerNameCheckField,
};
constexpr kw_live_option kLiveOptions[] = {{"compression", KW_LIVE_CLUSTER}, {}};
constexpr kw_descriptor kDescriptor =
    Describe<Transport>({"transport-tcp", "0.8.0", "Apache-2.0", "stable"}, kProvides, kNeeds, kFields, kLiveOptions);

}  // namespace

const void* Transport::Get(std::string_view interface_id) {
  if (interface_id == KW_LIVE) return &kLiveTable<Transport>;
  return interface_id == KW_TRANSPORT ? &kTransportTable : nullptr;
}

int32_t Transport::Create(const kw_host* host, const ConfigReader& config, std::unique_ptr<Transport>* out,
                          kw_error* error) {
  constexpr uint64_t kNsPerMs = 1'000'000;
  Options options;
  options.connect_timeout_ns = static_cast<uint64_t>(config.Int("connect_timeout", 1000)) * kNsPerMs;
  options.keepalive_interval_ns = static_cast<uint64_t>(config.Int("keepalive_interval", 1000)) * kNsPerMs;
  options.send_buffer_bytes = static_cast<uint64_t>(config.Int("send_buffer_bytes", int64_t{32} << 20));
  options.peer_name_check = tls::ParsePeerNameCheck(config.String("peer_name_check"));
  options.uses_proxy = config.Bool("use_proxy", false);
  options.token_file = config.String("token_file");
  *out = std::make_unique<Transport>(host, options);
  return (*out)->Apply(config, error);
}

void Transport::Check(const OptionCheck& check) {
  check.Each("listen_urls", [](const std::string& url) { return UrlFault(url, UrlUse::kPeerListener); });
  check.Each("token_file", &ClusterToken::CheckFile);
  check.Each("member_urls", [](const std::string& url) { return UrlFault(url); });
}

int32_t Transport::Apply(const ConfigReader& config, kw_error*) {
  is_zstd_enabled_.store(config.String("compression") == "zstd", std::memory_order_relaxed);
  return KW_OK;
}

}  // namespace keyway::transport_tcp

KEYWAY_PLUGIN(transport_tcp, keyway::transport_tcp::kDescriptor)
