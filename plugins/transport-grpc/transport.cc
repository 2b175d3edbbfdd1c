// SPDX-License-Identifier: Apache-2.0
//
// The core's half: the table of peers, and the copying of frames into their outboxes.
#include "transport.h"

#include <algorithm>

namespace keyway::transport_grpc {
int32_t Transport::Start(kw_error* error) {
  if (HostService<kw_clock>(host_, KW_CLOCK) == nullptr) {
    return Fail(error, KW_FAILED_PRECONDITION, "transport-grpc needs keyway.clock/1");
  }
  runtime_.Start(Logger(host_));
  io_ = std::make_unique<Io>(host_, options_);
  return KW_OK;
}

void Transport::Stop() {
  if (io_ == nullptr) return;
  io_->Stop();
  io_.reset();
  runtime_.Stop();
}

int32_t Transport::Listen(uint64_t self_id, const char* token, const char* const* urls, size_t url_count,
                          const kw_transport_sink* sink, kw_error* error) {
  if (io_ == nullptr || is_listening_)
    return Fail(error, KW_FAILED_PRECONDITION, "listen() must be called once, after start()");
  const std::string token_text = token == nullptr ? "" : token;
  if (token_text.size() > kTokenBytesMax) {
    return Fail(error, KW_INVALID_ARGUMENT, "the cluster token has ", std::to_string(token_text.size()),
                " bytes; at most 1024 are possible");
  }
  std::vector<keyway::Url> parsed;
  std::string text;
  for (size_t i = 0; i < url_count; ++i) {
    Url url;
    if (!ParseUrl(urls[i], &url, &text, UrlUse::kPeerListener)) return Fail(error, KW_INVALID_ARGUMENT, text);
    parsed.push_back(url);
  }
  if (!io_->Listen(parsed, &text)) return Fail(error, KW_UNAVAILABLE, text);
  io_->Run(self_id, token_text, sink);
  is_listening_ = true;
  return KW_OK;
}

std::shared_ptr<Peer> Transport::NewPeer(uint64_t id) const {
  auto peer = std::make_shared<Peer>(id, options_.send_buffer_bytes);
  if (id >= KW_PEER_ALIAS_MIN) return peer;  // The metrics are by member.
  const std::string hex = Hex(id);
  peer->sent_bytes.set_counter(Counter(host_, "etcd_network_peer_sent_bytes_total",
                                       "The total number of bytes sent to peers.", {{"To", hex}}));
  peer->received_bytes.set_counter(Counter(host_, "etcd_network_peer_received_bytes_total",
                                           "The total number of bytes received from peers.",
                                           {{"From", hex}}));
  peer->send_failures.set_counter(Counter(host_, "etcd_network_peer_sent_failures_total",
                                          "The total number of send failures from peers.", {{"To", hex}}));
  return peer;
}

int32_t Transport::CheckUrl(const char* text, kw_error* error) {
  Url url;
  std::string fault;
  if (!ParseUrl(text, &url, &fault)) return Fail(error, KW_INVALID_ARGUMENT, fault);
  if (!url.is_tls || (io_ != nullptr && io_->HasTls(&fault))) return KW_OK;
  return Fail(error, KW_INVALID_ARGUMENT, "URL \"", url.text.substr(0, 128), "\": ", fault);
}

int32_t Transport::SetPeers(uint64_t self_id, const kw_peer* peers, size_t peer_count, kw_error* error) {
  if (!is_listening_) return Fail(error, KW_FAILED_PRECONDITION, "set_peers() must be called after listen()");
  std::string fault;
  io_->PostPeers(peers_.Replace(self_id, {peers, peer_count}, [this](uint64_t id) { return NewPeer(id); }, &fault));
  return fault.empty() ? KW_OK : Fail(error, KW_INVALID_ARGUMENT, fault);
}

size_t Transport::Send(const kw_frame* frames, size_t frame_count) {
  bool must_wake = false;
  size_t taken = 0;
  for (; taken < frame_count; ++taken) {
    const kw_frame& frame = frames[taken];
    Peer* const peer = peers_.Find(frame.peer);
    if (peer == nullptr) continue;
    if (frame.head.len + frame.body.len > kFrameBytesMax || frame.lane >= Outbox::kLaneCount) {
      peer->send_failures.Add(1);
      continue;
    }
    bool must_wake_for_it = false;
    const Outbox::Taken result =
        peer->outbox.Append(Kind::kData, frame.lane, frame.head, frame.body, &must_wake_for_it);
    must_wake |= must_wake_for_it;
    if (result == Outbox::Taken::kFull) break;
    if (result == Outbox::Taken::kClosed) peer->send_failures.Add(1);
  }
  if (must_wake) io_->Wake();
  return taken;
}

}  // namespace keyway::transport_grpc
