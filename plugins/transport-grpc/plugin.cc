// SPDX-License-Identifier: Apache-2.0
//
// The entry of transport-grpc: descriptor, options, and thunks from the ABI to Transport.
#include "keyway/plugin.hpp"

#include <memory>
#include <string_view>

#include "keyway/entry.hpp"
#include "keyway/lifecycle.hpp"
#include "keyway/thunk.hpp"
#include "keyway/transport.h"
#include "transport.h"

namespace keyway::transport_grpc {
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
    {"connect_timeout", "duration(10..60000)", "1s", "Time limit for connecting to one address of a peer."},
    {"keepalive_interval", "duration(100..60000)", "1s",
     "Time between pings. A connection is closed after five intervals without a response."},
    {"send_buffer_bytes", "bytes(1048576..1073741824)", "32MiB",
     "Bulk data (log entries and snapshots) that may be queued for one peer before sending pauses."},
    tls::kPeerNameCheckField,
};
constexpr kw_descriptor kDescriptor =
    Describe<Transport>({"transport-grpc", "0.8.0", "Apache-2.0", "stable"}, kProvides, kNeeds, kFields);

}  // namespace

const void* Transport::Get(std::string_view interface_id) {
  return interface_id == KW_TRANSPORT ? &kTransportTable : nullptr;
}

int32_t Transport::Create(const kw_host* host, const ConfigReader& config, std::unique_ptr<Transport>* out,
                           kw_error*) {
  PrepareGrpc();
  constexpr uint64_t kNsPerMs = 1'000'000;
  Options options;
  options.connect_timeout_ns = static_cast<uint64_t>(config.Int("connect_timeout", 1000)) * kNsPerMs;
  options.keepalive_interval_ns = static_cast<uint64_t>(config.Int("keepalive_interval", 1000)) * kNsPerMs;
  options.send_buffer_bytes = static_cast<size_t>(config.Int("send_buffer_bytes", int64_t{32} << 20));
  options.peer_name_check = tls::ParsePeerNameCheck(config.String("peer_name_check"));
  *out = std::make_unique<Transport>(host, options);
  return KW_OK;
}

void Transport::Check(const OptionCheck& check) {
  check.Each("listen_urls", [](const std::string& url) { return UrlFault(url, UrlUse::kPeerListener); });
  check.Each("member_urls", [](const std::string& url) { return UrlFault(url); });
}

}  // namespace keyway::transport_grpc

KEYWAY_PLUGIN(transport_grpc, keyway::transport_grpc::kDescriptor)
