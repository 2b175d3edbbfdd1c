// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/peers/peer_wire.h"

#include <algorithm>
#include <utility>

namespace keyway::core {
namespace {

constexpr size_t kHelloMembersMax = 256;
constexpr size_t kMemberBytesMin = 22;  // With its length.
constexpr uint8_t kAsks = 1, kJoins = 2, kDamaged = 4, kPartial = 8, kVolatile = 16;
constexpr uint8_t kClearText = 32, kRefusesClearMembers = 64;

}  // namespace

void EncodeFrameHeader(const FrameHeader& header, std::string* out) {
  out->push_back(static_cast<char>(kPeerWireVersion));
  out->push_back(static_cast<char>(header.kind));
  out->append(reinterpret_cast<const char*>(&header.start), 6);
  PutFixed64(out, header.cluster_id);
  PutFixed64(out, header.from);
  PutFixed64(out, header.to);
  PutFixed64(out, header.incarnation);
}

bool DecodeFrameHeader(Reader* reader, FrameHeader* header) {
  if (reader->Byte() != kPeerWireVersion) return false;
  header->kind = static_cast<FrameKind>(reader->Byte());
  const std::string_view start = reader->Raw(6);
  header->start = 0;
  std::memcpy(&header->start, start.data(), start.size());
  header->cluster_id = reader->Fixed64();
  header->from = reader->Fixed64();
  header->to = reader->Fixed64();
  header->incarnation = reader->Fixed64();
  return reader->ok();
}

void EncodeHello(const Hello& hello, std::string* out) {
  PutFixed64(out, hello.your_incarnation);
  PutFixed32(out, static_cast<uint32_t>(hello.members.size()));
  for (const auto& [id, member] : hello.members) PutBytes(out, EncodeMember(member));
  PutFixed64(out, hello.your_start);
  PutFixed64(out, hello.applied);
  PutFixed64(out, hello.found.term);
  PutFixed64(out, hello.found.index);
  out->push_back(static_cast<char>((hello.asks ? kAsks : 0) | (hello.joins ? kJoins : 0) |
                                   (hello.is_damaged ? kDamaged : 0) | (hello.is_partial ? kPartial : 0) |
                                   (hello.is_volatile ? kVolatile : 0) |
                                   (hello.stores_clear_text ? kClearText : 0) |
                                   (hello.refuses_clear_members ? kRefusesClearMembers : 0)));
  PutFixed32(out, hello.versions.supported);
  PutFixed32(out, hello.versions.bootstrapped_with);
  PutFixed64(out, hello.versions.finalize_after_ms);
  PutFixed64(out, hello.versions.challenge);
  PutFixed64(out, hello.versions.confirms);
  out->push_back(hello.versions.requests_finalization ? 1 : 0);
  PutFixed32(out, hello.versions.request_capacity_bytes);
}

std::optional<Hello> DecodeHello(Reader* reader) {
  Hello hello;
  hello.your_incarnation = reader->Fixed64();
  const size_t count = reader->Fixed32();
  if (count > kHelloMembersMax || count > reader->remaining() / kMemberBytesMin) return std::nullopt;
  for (size_t i = 0; i < count; ++i) {
    Member member;
    if (!DecodeMember(reader->Bytes(), &member)) return std::nullopt;
    const uint64_t id = member.id;
    hello.members.insert_or_assign(id, std::move(member));
  }
  hello.your_start = reader->Fixed64();
  hello.applied = reader->Fixed64();
  hello.found.term = reader->Fixed64();
  hello.found.index = reader->Fixed64();
  const uint8_t flags = reader->Byte();
  hello.asks = (flags & kAsks) != 0;
  hello.joins = (flags & kJoins) != 0;
  hello.is_damaged = (flags & kDamaged) != 0;
  hello.is_partial = (flags & kPartial) != 0;
  hello.is_volatile = (flags & kVolatile) != 0;
  hello.stores_clear_text = (flags & kClearText) != 0;
  hello.refuses_clear_members = (flags & kRefusesClearMembers) != 0;
  if (!reader->ok()) return std::nullopt;
  hello.versions = {std::max(reader->Fixed32(), kClusterVersionOldest), reader->Fixed32(), reader->Fixed64(),
                    reader->Fixed64(), reader->Fixed64(), reader->Byte() != 0, reader->Fixed32()};
  if (!reader->ok() && hello.versions.supported >= kClusterVersionFloor) return std::nullopt;
  return hello;
}

void EncodeRefusal(const Refusal& refusal, std::string* out) {
  PutBytes(out, refusal.reason);
  PutFixed64(out, refusal.incarnation);
  PutFixed64(out, refusal.start);
  out->push_back(refusal.lost_data ? 1 : 0);
  out->push_back(static_cast<char>(refusal.code));
}

FailureReason ToFailureReason(RefusalCode code) {
  switch (code) {
    case RefusalCode::kRemoved:
      return FailureReason::kRemoved;
    case RefusalCode::kDataDirectoryReplaced:
      return FailureReason::kDataDirectoryReplaced;
    case RefusalCode::kVersionTooOld:
      return FailureReason::kFormatTooNew;
    default:  // This includes the codes of later releases.
      return FailureReason::kOther;
  }
}

std::optional<Refusal> DecodeRefusal(Reader* reader) {
  Refusal refusal;
  refusal.reason = reader->Bytes();
  refusal.incarnation = reader->Fixed64();
  refusal.start = reader->Fixed64();
  refusal.lost_data = reader->Byte() != 0;
  refusal.code = static_cast<RefusalCode>(reader->Byte());
  if (!reader->ok()) return std::nullopt;
  return refusal;
}

}  // namespace keyway::core
