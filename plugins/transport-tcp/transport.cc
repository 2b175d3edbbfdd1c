// SPDX-License-Identifier: Apache-2.0
//
// The core's half: the table of peers, and the copying of frames into their outboxes.
#include "transport.h"

#include <algorithm>
#include <utility>

namespace keyway::transport_tcp {
int32_t Transport::Start(kw_error* error) {
  const auto* clock = static_cast<const kw_clock*>(host_->get(host_, KW_CLOCK));
  if (clock == nullptr) return Fail(error, KW_FAILED_PRECONDITION, "transport-tcp needs keyway.clock/1");
  auto io = std::make_unique<Io>(host_, clock, options_);
  if (std::string fault; !io->Open(&fault)) return Fail(error, KW_UNAVAILABLE, fault);
  io_ = std::move(io);
  return KW_OK;
}

void Transport::Stop() {
  if (io_ != nullptr) io_->Stop();
}

int32_t Transport::Listen(uint64_t self_id, const char* token, const char* const* urls, size_t url_count,
                          const kw_transport_sink* sink, kw_error* error) {
  if (io_ == nullptr || is_listening_)
    return Fail(error, KW_FAILED_PRECONDITION, "listen() must be called once, after start()");
  const std::string token_text = token == nullptr ? "" : token;
  if (token_text.size() > kTokenBytesMax)
    return Fail(error, KW_INVALID_ARGUMENT, "the cluster token is longer than 1024 bytes");
  std::string fault;
  ClusterToken cluster_token;
  if (!cluster_token.Open(token_text, io_->options().token_file, self_id == 0, &fault))
    return Fail(error, KW_UNAVAILABLE, fault);
  std::vector<Url> parsed(url_count);
  for (size_t i = 0; i < url_count; ++i) {
    if (!ParseUrl(urls[i], &parsed[i], &fault, UrlUse::kPeerListener)) return Fail(error, KW_INVALID_ARGUMENT, fault);
  }
  if (!io_->Listen(parsed, &fault)) return Fail(error, KW_UNAVAILABLE, fault);
  io_->Run(self_id, std::move(cluster_token), sink);
  is_listening_ = true;
  return KW_OK;
}

std::shared_ptr<Peer> Transport::NewPeer(uint64_t id) const {
  auto peer = std::make_shared<Peer>(id, options_.send_buffer_bytes, &is_zstd_enabled_);
  if (id >= KW_PEER_ALIAS_MIN) return peer;  // The metrics are by member.
  const std::string hex = Hex(id);
  peer->sent_bytes.set_counter(Counter(host_, "etcd_network_peer_sent_bytes_total",
                                       "The total number of bytes sent to peers.", {{"To", hex}}));
  peer->uncompressed_bytes.set_counter(Counter(host_, "keyway_peer_sent_uncompressed_bytes_total",
                                               "Bytes sent to peers, counted before compression.", {{"To", hex}}));
  peer->received_bytes.set_counter(Counter(host_, "etcd_network_peer_received_bytes_total",
                                           "The total number of bytes received from peers.",
                                           {{"From", hex}}));
  peer->send_failures.set_counter(Counter(host_, "etcd_network_peer_sent_failures_total",
                                          "The total number of send failures from peers.", {{"To", hex}}));
  peer->is_probe_failing = Gauge(host_, "keyway_peer_probe_failing",
                                 "1 while this connected peer accepts no new connection.", {{"To", hex}});
  return peer;
}

int32_t Transport::CheckUrl(const char* text, kw_error* error) {
  Url url;
  std::string fault;
  // An https:// URL needs no certificates here. See Io::MayUseClearText().
  return ParseUrl(text, &url, &fault) ? KW_OK : Fail(error, KW_INVALID_ARGUMENT, fault);
}

int32_t Transport::SetPeers(uint64_t self_id, const kw_peer* peers, size_t peer_count, kw_error* error) {
  if (!is_listening_) return Fail(error, KW_FAILED_PRECONDITION, "set_peers() must be called after listen()");
  std::string fault;
  io_->PostPeers(peers_.Replace(self_id, {peers, peer_count}, [this](uint64_t id) { return NewPeer(id); }, &fault));
  return fault.empty() ? KW_OK : Fail(error, KW_INVALID_ARGUMENT, fault);
}

size_t Transport::Send(const kw_frame* frames, size_t frame_count) {
  touched_.clear();
  size_t taken = 0;
  for (; taken < frame_count; ++taken) {
    const kw_frame& frame = frames[taken];
    Peer* const peer = peers_.Find(frame.peer);
    if (peer == nullptr) continue;
    if (frame.head.len + frame.body.len > kFrameBytesMax || frame.lane >= Outbox::kLaneCount) {
      peer->send_failures.Add(1);
      continue;
    }
    const Outbox::Taken result = peer->outbox.Append(Kind::kData, frame.lane, frame.head, frame.body);
    if (result == Outbox::Taken::kFull) break;
    if (result == Outbox::Taken::kClosed) {
      peer->send_failures.Add(1);
    } else if (std::find(touched_.begin(), touched_.end(), peer) == touched_.end()) {
      touched_.push_back(peer);
    }
  }
  for (Peer* peer : touched_) peer->outbox.FlushFromCore();
  return taken;
}

}  // namespace keyway::transport_tcp
