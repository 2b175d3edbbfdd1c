// SPDX-License-Identifier: Apache-2.0
//
// Transport: one instance of the plugin, as keyway.transport/1 sees it.
#pragma once

#include <memory>
#include <mutex>
#include <string>

#include "grpc_runtime.h"
#include "io.h"
#include "keyway/plugin.hpp"
#include "keyway/transport.h"

namespace keyway::transport_grpc {

class Transport {
 public:
  Transport(const kw_host* host, const Options& options) : host_(host), options_(options) {}

  // These follow keyway/lifecycle.hpp.
  static int32_t Create(const kw_host* host, const ConfigReader& config, std::unique_ptr<Transport>* out,
                        kw_error* error);
  static void Check(const OptionCheck& check);
  static const void* Get(std::string_view interface_id);

  // These follow keyway/transport.h.
  int32_t Start(kw_error* error);
  void Stop();
  int32_t Listen(uint64_t self_id, const char* token, const char* const* urls, size_t url_count,
                 const kw_transport_sink* sink, kw_error* error);
  int32_t SetPeers(uint64_t self_id, const kw_peer* peers, size_t peer_count, kw_error* error);
  size_t Send(const kw_frame* frames, size_t frame_count);
  int32_t Stats(uint64_t peer, kw_transport_stats* out) { return peers_.ReadStats(peer, out); }
  int32_t CheckUrl(const char* text, kw_error* error);

 private:
  std::shared_ptr<Peer> NewPeer(uint64_t id) const;

  const kw_host* const host_;
  const Options options_;
  GrpcRuntime runtime_;
  std::unique_ptr<Io> io_;
  bool is_listening_ = false;
  peer_transport::PeerTable<Peer, Url> peers_;
};

}  // namespace keyway::transport_grpc
