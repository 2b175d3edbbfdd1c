// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/membership/discovery_wire.h"

#include <cstddef>

#include "kernel/member/membership.h"
#include "keyway/site_name.h"

namespace keyway::core {
namespace {

constexpr size_t kReplyMembersMax = 256;
constexpr size_t kReplyReasonBytesMax = 1024;
constexpr size_t kResponderBytes = 45;

void PutUrlList(std::string* out, const std::vector<std::string>& urls) {
  PutFixed32(out, static_cast<uint32_t>(urls.size()));
  for (const std::string& url : urls) PutBytes(out, url);
}

bool ReadUrlList(Reader* reader, std::vector<std::string>* urls) {
  const size_t count = reader->Fixed32();
  if (count > kMemberUrlsMax) return false;
  for (size_t i = 0; i < count; ++i) urls->emplace_back(reader->Bytes());
  return reader->ok() && (urls->empty() || NormalizeUrls(urls).ok());
}

}  // namespace

std::string EncodeDiscoveryRequest(const DiscoveryRequest& request) {
  std::string out;
  EncodeFrameHeader({.kind = FrameKind::kDiscoveryRequest}, &out);
  PutFixed64(&out, request.nonce);
  PutFixed64(&out, request.challenge);
  PutFixed64(&out, request.member_id);
  PutFixed64(&out, request.incarnation);
  out.push_back(request.is_read_replica ? 1 : 0);
  PutBytes(&out, request.name);
  PutUrlList(&out, request.peer_urls);
  const DiscoveryRequest::Sender& sender = request.sender;
  PutFixed64(&out, sender.cluster_id);
  PutFixed64(&out, sender.offered_member);
  out.push_back(static_cast<char>((sender.has_no_data ? 1 : 0) | (sender.has_served ? 2 : 0) |
                                  (sender.reports_conflict ? 4 : 0) | (sender.stores_clear_text ? 8 : 0)));
  if (!request.site.empty() || !request.history.empty()) PutBytes(&out, request.site);
  if (!request.history.empty()) PutBytes(&out, request.history);
  return out;
}

std::optional<DiscoveryRequest> DecodeDiscoveryRequest(Reader* reader) {
  DiscoveryRequest request;
  request.nonce = reader->Fixed64();
  request.challenge = reader->Fixed64();
  request.member_id = reader->Fixed64();
  request.incarnation = reader->Fixed64();
  request.is_read_replica = reader->Byte() != 0;
  request.name = reader->Bytes();
  if (!ReadUrlList(reader, &request.peer_urls) || request.peer_urls.empty()) return std::nullopt;
  if (request.name.empty() || request.name.size() > kMemberUrlBytesMax) return std::nullopt;
  if (request.member_id == 0 && request.incarnation == 0) return std::nullopt;
  DiscoveryRequest::Sender& sender = request.sender;
  sender.cluster_id = reader->Fixed64();
  sender.offered_member = reader->Fixed64();
  const uint8_t flags = reader->Byte();
  sender.has_no_data = (flags & 1) != 0;
  sender.has_served = (flags & 2) != 0;
  sender.reports_conflict = (flags & 4) != 0;
  sender.stores_clear_text = (flags & 8) != 0;
  if (!reader->ok()) return std::nullopt;
  if (const std::string_view site = reader->Bytes(); IsSiteName(site)) request.site = site;
  request.history = reader->Bytes();
  return request;
}

std::string EncodeDiscoveryReply(const DiscoveryReply& reply) {
  std::string out;
  EncodeFrameHeader({.kind = FrameKind::kDiscoveryReply}, &out);
  PutFixed64(&out, reply.nonce);
  PutFixed64(&out, reply.challenge);
  out.push_back(static_cast<char>(reply.state));
  PutFixed64(&out, reply.cluster_id);
  PutFixed64(&out, reply.incarnation);
  PutFixed64(&out, reply.settings);
  PutBytes(&out, reply.reason);
  PutUrlList(&out, reply.leader_urls);
  PutFixed32(&out, static_cast<uint32_t>(reply.incarnations.size()));
  for (const auto& [name, incarnation] : reply.incarnations) {
    PutBytes(&out, name);
    PutFixed64(&out, incarnation);
  }
  if (const auto& responder = reply.responder; responder.has_value()) {
    PutFixed64(&out, responder->member_id);
    PutFixed32(&out, responder->fingerprint);
    PutFixed64(&out, responder->forced_at.term);
    PutFixed64(&out, responder->forced_at.index);
    PutFixed32(&out, responder->forced_from);
    PutFixed32(&out, responder->lineage);
    PutFixed64(&out, responder->unused_member);
    out.push_back(static_cast<char>((responder->has_no_data ? 1 : 0) | (responder->knows_lineage ? 2 : 0)));
    if (!responder->history.empty()) PutBytes(&out, responder->history);
  }
  return out;
}

std::optional<DiscoveryReply> DecodeDiscoveryReply(Reader* reader) {
  DiscoveryReply reply;
  reply.nonce = reader->Fixed64();
  reply.challenge = reader->Fixed64();
  reply.state = static_cast<DiscoveryReply::State>(reader->Byte());
  reply.cluster_id = reader->Fixed64();
  reply.incarnation = reader->Fixed64();
  reply.settings = reader->Fixed64();
  reply.reason = reader->Bytes().substr(0, kReplyReasonBytesMax);
  if (reply.state > DiscoveryReply::State::kRemoved || !ReadUrlList(reader, &reply.leader_urls)) {
    return std::nullopt;
  }
  const size_t count = reader->Fixed32();
  if (count > kReplyMembersMax) return std::nullopt;
  for (size_t i = 0; i < count; ++i) {
    const std::string name(reader->Bytes());
    reply.incarnations[name] = reader->Fixed64();
  }
  if (!reader->ok()) return std::nullopt;
  if (reader->remaining() < kResponderBytes) return reply;
  DiscoveryReply::Responder responder;
  responder.member_id = reader->Fixed64();
  responder.fingerprint = reader->Fixed32();
  responder.forced_at.term = reader->Fixed64();
  responder.forced_at.index = reader->Fixed64();
  responder.forced_from = reader->Fixed32();
  responder.lineage = reader->Fixed32();
  responder.unused_member = reader->Fixed64();
  const uint8_t flags = reader->Byte();
  responder.has_no_data = (flags & 1) != 0;
  responder.knows_lineage = (flags & 2) != 0;
  responder.history = reader->Bytes();
  reply.responder = responder;
  return reply;
}

}  // namespace keyway::core
