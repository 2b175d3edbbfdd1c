// SPDX-License-Identifier: Apache-2.0
#include "adoption/exchange.h"

#include <span>

#include "adoption/report_json.h"
#include "host/common/config_file.h"
#include "host/common/installation.h"
#include "kernel/base/bytes.h"
#include "kernel/base/coding.h"
#include "keyway/formats.h"
#include "keyway/spawn.hpp"

namespace keyway::etcd_flags {
namespace {

// A report expires because etcd may have been put back on its member.
constexpr uint64_t kReportLifeNs = 3'000'000'000;

absl::Status SetTransportPeers(const PluginSet& plugins, uint64_t own_id, const EtcdMembers& members) {
  std::vector<std::vector<char*>> url_lists;
  std::vector<kw_peer> peers;
  for (const auto& [id, member] : members)
    peers.push_back(
        {id, url_lists.emplace_back(MakeArgumentList(member.peer_urls)).data(), member.peer_urls.size()});
  kw_error error = {.size = sizeof(kw_error)};
  const Role<kw_transport>& transport = plugins.transport();
  const int32_t code =
      transport.table.set_peers(transport.plugin, own_id, peers.data(), peers.size(), &error);
  return code == KW_OK ? absl::OkStatus() : absl::InvalidArgumentError(error.text);
}

std::vector<std::string> ListClientUrls(const Config& config) {
  std::vector<std::string> urls;
  for (const PluginSection& section : config.plugins) {
    if (section.plugin != "api-etcd") continue;
    for (const RawValue& value : section.raw.values) {
      if (value.key != "listen" && value.key != "http_listen" && value.key != "probe_listen") continue;
      std::ranges::copy(value.kind == RawValue::Kind::kStrings ? value.elements : std::vector{value.text},
                        std::back_inserter(urls));
    }
  }
  return urls;
}

}  // namespace

absl::Status ReportExchange::Start(const std::string& config_path, const Report& own) {
  cluster_id_ = own.cluster_id;
  member_id_ = own.member_id;
  const absl::StatusOr<PluginLoader*> loader = GetToolLoader();
  if (!loader.ok()) return loader.status();
  std::vector<ConfigError> errors;
  config_ = ReadConfigFile(config_path, "", **loader, &errors);
  if (!errors.empty()) return absl::InvalidArgumentError(FormatErrors(config_path, errors));
  client_urls_ = ListClientUrls(config_);
  std::erase_if(config_.plugins,
                [](const PluginSection& one) { return one.kind != "auth" && one.kind != "transport"; });
  config_.check_level = "off";
  sink_ = {.size = sizeof sink_, .self = this};
  sink_.peer_state = [](void*, uint64_t, uint32_t, kw_slice) {};
  sink_.frames = [](void* self, const kw_frame* frames, size_t count) {
    for (const kw_frame& frame : std::span(frames, count))
      static_cast<ReportExchange*>(self)->ReceiveFrame(ToView(frame.head));
  };
  const absl::Status status = StartEndpoint(*loader, member_id_, {}, &dialer_);
  return status.ok() ? StartEndpoint(*loader, 0, config_.listen_peer_urls, &listener_) : status;
}

absl::Status ReportExchange::StartEndpoint(PluginLoader* loader, uint64_t id,
                                           const std::vector<std::string>& urls, Endpoint* endpoint) {
  static constexpr kw_kernel kNoKernel = {};  // Only API and backup plugins can get this table.
  endpoint->services.kernel = &kNoKernel;
  endpoint->services.clock = clock_;
  endpoint->services.logger = logger_;
  endpoint->services.SetLogLevel(plugin_log_level_);
  endpoint->services.metrics = &endpoint->metrics;
  PluginSet& plugins = endpoint->plugins.emplace(&config_, loader, &endpoint->services);
  std::vector<ConfigError> errors;
  plugins.Load(&errors);
  if (!errors.empty()) return absl::InvalidArgumentError(FormatErrors(config_.file, errors));
  absl::Status status = plugins.Create();
  if (status.ok()) status = plugins.Start();
  if (!status.ok()) return status;
  kw_error error = {.size = sizeof(kw_error)};
  const int32_t code =
      plugins.transport().table.listen(plugins.transport().plugin, id, config_.cluster_token.c_str(),
                                       MakeArgumentList(urls).data(), urls.size(), &sink_, &error);
  return code == KW_OK ? absl::OkStatus() : absl::UnavailableError(error.text);
}

absl::Status ReportExchange::SetMembers(const EtcdMembers& members) {
  EtcdMembers others = members;
  others.erase(member_id_);
  EtcdMembers anonymous;  // The peer 0 is not dialed. A sender needs a certificate for one of its hosts.
  for (const auto& [id, member] : others) {
    std::ranges::copy(member.peer_urls, std::back_inserter(anonymous[0].peer_urls));
    const std::lock_guard lock(mutex_);
    peers_.try_emplace(id);
  }
  const absl::Status status = SetTransportPeers(*listener_.plugins, 0, anonymous);
  return status.ok() ? SetTransportPeers(*dialer_.plugins, member_id_, others) : status;
}

kw_tls* ReportExchange::GetClientPortTls() const {
  kw_tls* material = nullptr;
  kw_error error = {.size = sizeof(kw_error)};
  return listener_.services.authenticators.GetTls("client-server", &material, &error) == KW_OK ? material
                                                                                               : nullptr;
}

Reports ReportExchange::Exchange(const Report& own) {
  Reports reports = {{own.member_id, own}};
  const std::lock_guard lock(mutex_);
  for (const auto& [id, peer] : peers_) {
    if (clock_->MonoNs() < peer.expiry_ns) reports[id] = peer.report;
    const nlohmann::json message = {{"format", kReportFormat},
                                    {"nonce", nonce_},
                                    {"echo", peer.nonce},
                                    {"report", own},
                                    {"token", own.token}};
    const std::string text = '\0' + message.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
    const kw_frame frame = {.peer = id, .lane = KW_LANE_CONTROL, .head = ToSlice(text)};
    dialer_.plugins->transport().table.send(dialer_.plugins->transport().plugin, &frame, 1);
  }
  return reports;
}

void ReportExchange::ReceiveFrame(std::string_view frame) {
  if (!frame.starts_with('\0')) {
    // A node's frame begins with the protocol's version, and its second word is the cluster ID. See peer_wire.h.
    Reader header(frame);
    if (static_cast<uint8_t>(header.Fixed64()) == kPeerProtocol && header.Fixed64() == cluster_id_)
      has_formed_ = true;
    return;
  }
  try {
    const auto message = nlohmann::json::parse(frame.substr(1));
    auto report = message.at("report").get<Report>();
    report.token = message.value("token", "");
    const std::lock_guard lock(mutex_);
    const auto peer = peers_.find(report.member_id);
    if (message.at("format") != kReportFormat || report.cluster_id != cluster_id_ || peer == peers_.end())
      return;
    peer->second.nonce = message.at("nonce").get<uint64_t>();
    if (message.at("echo").get<uint64_t>() != nonce_) return;
    peer->second.report = report;
    peer->second.expiry_ns = clock_->MonoNs() + kReportLifeNs;
  } catch (const nlohmann::json::exception&) {
    return;  // The sender stays among the members that this one is waiting for.
  }
}

}  // namespace keyway::etcd_flags
