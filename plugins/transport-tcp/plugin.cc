// SPDX-License-Identifier: Apache-2.0
//
// The entry of transport-tcp: descriptor, options, and thunks from the ABI to Transport.
#include "keyway/plugin.hpp"

#include <memory>
#include <string>
#include <string_view>

#include "cluster_token.h"
#include "keyway/live.hpp"
#include "keyway/transport.h"
#include "transport.h"

KW_PLUGIN_MANIFEST(
    "id=transport-tcp;version=0.6.0;abi=1.0;license=Apache-2.0;stability=beta;"
    "provides=keyway.transport/1;needs=keyway.log/1,keyway.clock/1,keyway.metrics/"
    "1,keyway.identity/1");

namespace keyway::transport_tcp {
namespace {

class TcpPlugin {
 public:
  static int32_t Create(const kw_host* host, const ConfigReader& config, std::unique_ptr<TcpPlugin>* out,
                        kw_error* error);
  int32_t Start(kw_error* error);
  void Stop() { transport_->Stop(); }
  int32_t Apply(const ConfigReader& config, kw_error* error);
  static void Check(const OptionCheck& check);
  static const void* Get(std::string_view interface_id);
  Transport& transport() { return *transport_; }

 private:
  std::unique_ptr<Transport> transport_;
};

Transport& Self(kw_plugin* plugin) { return SelfOf<TcpPlugin>(plugin).transport(); }

// Runs `body(&text)`, whose text goes with a code other than KW_OK.
template <typename Body>
int32_t GuardText(kw_error* error, Body body) noexcept {
  return Guard(error, [&] {
    std::string text;
    const int32_t code = body(&text);
    return code == KW_OK ? int32_t{KW_OK} : Fail(error, code, std::string_view(text));
  });
}

int32_t TcpPlugin::Start(kw_error* error) {
  return GuardText(error, [&](std::string* text) { return transport_->Start(text); });
}

int32_t TcpPlugin::Apply(const ConfigReader& config, kw_error*) {
  transport_->EnableZstd(config.String("compression") == "zstd");
  return KW_OK;
}

int32_t Listen(kw_plugin* plugin, uint64_t self_id, const char* token, const char* const* urls,
               size_t url_count, const kw_transport_sink* sink, kw_error* error) noexcept {
  return GuardText(error, [&](std::string* text) {
    return Self(plugin).Listen(self_id, token, urls, url_count, sink, text);
  });
}

int32_t SetPeers(kw_plugin* plugin, uint64_t self_id, const kw_peer* peers, size_t peer_count,
                 kw_error* error) noexcept {
  return GuardText(
      error, [&](std::string* text) { return Self(plugin).SetPeers(self_id, peers, peer_count, text); });
}

size_t Send(kw_plugin* plugin, const kw_frame* frames, size_t frame_count) noexcept {
  return Self(plugin).Send(frames, frame_count);
}

int32_t Stats(kw_plugin* plugin, uint64_t peer, kw_transport_stats* out) noexcept {
  return Self(plugin).Stats(peer, out);
}

int32_t CheckUrl(kw_plugin* plugin, const char* url, kw_error* error) noexcept {
  return GuardText(error, [&](std::string* text) { return Self(plugin).CheckUrl(url, text); });
}

const kw_transport kTransportTable = {
    .size = sizeof(kw_transport),
    .caps = KW_TRANSPORT_CAP_ALIASES,
    .frame_bytes_max = kFrameBytesMax,
    .listen = Listen,
    .set_peers = SetPeers,
    .send = Send,
    .stats = Stats,
    .check_url = CheckUrl,
};

const void* TcpPlugin::Get(std::string_view interface_id) {
  if (interface_id == KW_LIVE) return &kLiveTable<TcpPlugin>;
  return interface_id == KW_TRANSPORT ? &kTransportTable : nullptr;
}

int32_t TcpPlugin::Create(const kw_host* host, const ConfigReader& config, std::unique_ptr<TcpPlugin>* out,
                          kw_error* error) {
  constexpr uint64_t kNsPerMs = 1'000'000;
  Options options;
  options.connect_timeout_ns = static_cast<uint64_t>(config.Int("connect_timeout", 1000)) * kNsPerMs;
  options.keepalive_interval_ns = static_cast<uint64_t>(config.Int("keepalive_interval", 1000)) * kNsPerMs;
  options.send_buffer_bytes = static_cast<uint64_t>(config.Int("send_buffer_bytes", int64_t{32} << 20));
  options.peer_name_check = tls::ParsePeerNameCheck(config.String("peer_name_check"));
  options.token_file = config.String("token_file");
  auto plugin = std::make_unique<TcpPlugin>();
  plugin->transport_ = std::make_unique<Transport>(host, options);
  *out = std::move(plugin);
  return (*out)->Apply(config, error);
}

void TcpPlugin::Check(const OptionCheck& check) {
  check.Each("listen_urls", [](const std::string& url) { return UrlFault(url, UrlUse::kPeerListener); });
  check.Each("token_file", &ClusterToken::CheckFile);
  check.Each("member_urls", [](const std::string& url) { return UrlFault(url); });
}

constexpr const char* kProvides[] = {KW_TRANSPORT, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, KW_CLOCK, KW_METRICS, KW_IDENTITY, nullptr};
constexpr kw_config_field kFields[] = {
    {"token_file", "string", "",
     "File in which the cluster token is saved once a peer has accepted it. The file then overrides "
     "[cluster] token, and a joining node learns the token from the cluster. Empty: [cluster] token is "
     "always used. The default is DATA_DIR/cluster-token if [cluster] has state = existing and no token."},
    {"connect_timeout", "duration(10..60000)", "1s", "Time limit for connecting to one address of a peer."},
    {"keepalive_interval", "duration(100..60000)", "1s",
     "Time between pings. A connection is closed after five intervals without a response."},
    {"send_buffer_bytes", "bytes(1048576..1073741824)", "32MiB",
     "Bulk data (log entries and snapshots) that may be queued for one peer before sending pauses."},
    {"compression", "enum(none|zstd)", "none",
     "Compression of the traffic that this member sends to other members. Members of releases before 0.5 receive "
     "it uncompressed. Even with TLS, compressed sizes reveal information about the values."},
    tls::kPeerNameCheckField,
};
constexpr kw_live_option kLiveOptions[] = {{"compression", KW_LIVE_CLUSTER}, {}};
constexpr kw_descriptor kDescriptor = {
    .size = sizeof(kw_descriptor),
    .abi_major = KW_ABI_MAJOR,
    .abi_minor = 0,
    .id = "transport-tcp",
    .version = "0.6.0",
    .license = "Apache-2.0",
    .stability = "beta",
    .provides = kProvides,
    .needs = kNeeds,
    .fields = kFields,
    .field_count = std::size(kFields),
    .create = Lifecycle<TcpPlugin>::Create,
    .check = Lifecycle<TcpPlugin>::CheckOf(),
    .live_options = kLiveOptions,
};

}  // namespace
}  // namespace keyway::transport_tcp

KW_PLUGIN_ENTRY(transport_tcp) { return keyway::SoleEntry<&keyway::transport_tcp::kDescriptor>(); }
