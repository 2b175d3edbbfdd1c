// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/peers/peer_port.h"

#include <algorithm>
#include <utility>

#include "kernel/base/bytes.h"
#include "kernel/raft/wire.h"

namespace keyway::core {

std::string PeerPort::Frame(FrameKind kind, uint64_t to) const {
  const Identity& name = self_->name();
  std::string head;
  head.reserve(kPeerHeaderBytes + 96);
  EncodeFrameHeader({.kind = kind,
                     .cluster_id = name.cluster_id,
                     .from = name.member_id,
                     .to = to,
                     .incarnation = name.incarnation,
                     .start = self_->start},
                    &head);
  return head;
}

bool PeerPort::Send(uint64_t to, uint32_t lane, std::string_view head, std::string_view body) const {
  kw_frame frame{};
  frame.peer = to;
  frame.lane = lane;
  frame.head = ToSlice(head);
  frame.body = ToSlice(body);
  return transport_->send(plugin_, &frame, 1) == 1;
}

void PeerPort::Send(raft::Message message) {
  const bool waits = message.kind == raft::MessageKind::kAppend && bytes_left_ == 0;
  waits ? waiting_.push_back(std::move(message)) : SendNow(message);
}

void PeerPort::BeginTurn(size_t bytes) {
  bytes_left_ = std::max<size_t>(bytes, 1);
  for (; !waiting_.empty() && bytes_left_ != 0; waiting_.pop_front()) SendNow(waiting_.front());
}

// Appends without entries too go the way of those with entries: one that overtook them would be refused, and
// the leader would send again all that is under way. What cannot wait behind bulk is in the heartbeats.
void PeerPort::SendNow(const raft::Message& message) {
  for (const raft::Entry& entry : message.entries) bytes_left_ -= std::min(bytes_left_, entry.data.size());
  std::string frame = Frame(FrameKind::kRaft, message.to);
  const std::string_view body = raft::EncodeMessageHead(message, &frame);
  const bool is_bulk = message.kind == raft::MessageKind::kAppend;
  Send(message.to, is_bulk ? KW_LANE_BULK : KW_LANE_CONTROL, frame, body);
}

namespace {

std::vector<const char*> Pointers(const std::vector<std::string>& urls) {
  std::vector<const char*> pointers;
  for (const std::string& url : urls) pointers.push_back(url.c_str());
  return pointers;
}

}  // namespace

void PeerPort::SetPeers(const std::map<uint64_t, std::vector<std::string>>& urls,
                        const std::vector<std::string>& unnamed) const {
  std::vector<std::vector<const char*>> pointers;
  std::vector<kw_peer> peers;
  pointers.reserve(urls.size() + 1);
  const auto add = [&](uint64_t id, const std::vector<std::string>& of) {
    pointers.push_back(Pointers(of));
    peers.push_back({id, pointers.back().data(), pointers.back().size()});
  };
  for (const auto& [id, of] : urls) add(id, of);
  if (!unnamed.empty()) add(0, unnamed);
  kw_error error{};
  error.size = sizeof error;
  if (transport_->set_peers(plugin_, self_->identity.member_id, peers.data(), peers.size(), &error) !=
      KW_OK) {
    Log(self_->logger, KW_LOG_ERROR, "peer_left_out", {{"reason", error.text}});
  }
}

// A cluster may get its https:// URLs before its certificates. Such a URL is harmless beside one that can be dialed.
Outcome PeerPort::CheckUrls(const std::vector<std::string>& urls) const {
  const auto is_usable = [this](const std::string& url) {
    kw_error ignored{.size = sizeof(kw_error)};
    return transport_->check_url(plugin_, url.c_str(), &ignored) == KW_OK;
  };
  constexpr std::string_view kTlsScheme = "https://";
  for (const std::string& url : urls) {
    kw_error error{};
    error.size = sizeof error;
    const int32_t code = transport_->check_url(plugin_, url.c_str(), &error);
    if (code == KW_OK) continue;
    if (code == KW_UNIMPLEMENTED) return Failure(KW_DETAIL_NO_TRANSPORT);
    const bool lacks_only_certificates =
        url.starts_with(kTlsScheme) && is_usable("http://" + url.substr(kTlsScheme.size()));
    if (lacks_only_certificates && std::ranges::any_of(urls, is_usable)) continue;
    NoteUrlRefused(error.text);
    return Failure(KW_DETAIL_MEMBER_BAD_URLS);
  }
  return {};
}

void PeerPort::NoteUrlRefused(std::string_view reason) const {
  const uint64_t now_ms = self_->now_ms();
  if (url_refused_ms_ != 0 && now_ms < url_refused_ms_ + 1000) return;
  url_refused_ms_ = now_ms;
  Log(self_->logger, KW_LOG_WARN, "member_url_refused", {{"reason", reason}});
}

}  // namespace keyway::core
