// SPDX-License-Identifier: Apache-2.0
#include "kernel/state/store_format.h"

#include <utility>

#include "kernel/base/coding.h"
#include "keyway/crc32c.h"

namespace keyway::core {
namespace {

// Both are believed without anything else that could tell a changed bit: an applied index that is too high
// would have the log reset. So they end with a checksum.
std::string Sealed(std::string bytes) {
  const uint32_t crc = kw_crc32c(0, bytes.data(), bytes.size());
  PutFixed32(&bytes, crc);
  return bytes;
}

// Without the checksum; empty if it does not fit.
std::string_view Unsealed(std::string_view bytes) {
  if (bytes.size() < 4) return {};
  Reader reader(bytes.substr(bytes.size() - 4));
  bytes.remove_suffix(4);
  return kw_crc32c(0, bytes.data(), bytes.size()) == reader.Fixed32() ? bytes : std::string_view();
}

std::string EncodeNumbers(std::initializer_list<uint64_t> numbers) {
  std::string out;
  for (const uint64_t number : numbers) PutFixed64(&out, number);
  return Sealed(std::move(out));
}

template <typename Record>
std::optional<Record> DecodeNumbers(std::string_view bytes, std::initializer_list<uint64_t Record::*> fields) {
  Reader reader(Unsealed(bytes));
  Record record;
  for (const auto field : fields) record.*field = reader.Fixed64();
  if (!reader.ok() || !reader.empty()) return std::nullopt;
  return record;
}

constexpr std::string_view kPeerPrefix = "peer/";
constexpr std::string_view kRemovedPrefix = "gone/";

std::string KeyOf(std::string_view prefix, uint64_t member) {
  std::string key(prefix);
  key.resize(prefix.size() + sizeof member);
  WriteBigEndian64(key.data() + prefix.size(), member);
  return key;
}

uint64_t MemberOf(std::string_view prefix, std::string_view key) {
  if (!key.starts_with(prefix) || key.size() != prefix.size() + sizeof(uint64_t)) return 0;
  return ReadBigEndian64(key.data() + prefix.size());
}

}  // namespace

std::string MetaPeerKey(uint64_t member) { return KeyOf(kPeerPrefix, member); }
std::string MetaRemovedKey(uint64_t member) { return KeyOf(kRemovedPrefix, member); }
uint64_t MemberOfMetaPeerKey(std::string_view key) { return MemberOf(kPeerPrefix, key); }
uint64_t MemberOfMetaRemovedKey(std::string_view key) { return MemberOf(kRemovedPrefix, key); }

std::string EncodeIdentity(const Identity& identity) {
  return EncodeNumbers({identity.cluster_id, identity.member_id, identity.incarnation});
}

std::optional<Identity> DecodeIdentity(std::string_view bytes) {
  return DecodeNumbers(bytes, {&Identity::cluster_id, &Identity::member_id, &Identity::incarnation});
}

bool IsRecordAbove(int64_t revision, std::string_view key) {
  return key.size() >= sizeof(uint64_t) && static_cast<int64_t>(ReadBigEndian64(key.data())) > revision;
}

std::string EncodePromise(const Promise& promise) { return EncodeNumbers({promise.index, promise.term}); }

std::optional<Promise> DecodePromise(std::string_view bytes) {
  return DecodeNumbers(bytes, {&Promise::index, &Promise::term});
}

std::string EncodeApplied(const Applied& applied) {
  std::string out;
  PutFixed64(&out, applied.index);
  PutFixed64(&out, applied.term);
  PutFixed64(&out, static_cast<uint64_t>(applied.revision));
  PutFixed64(&out, static_cast<uint64_t>(applied.compact_revision));
  out.push_back(applied.compacted ? 1 : 0);
  PutFixed64(&out, 0);  // It once was the cluster, which Identity names.
  PutFixed64(&out, applied.digest);
  PutFixed64(&out, applied.members);
  if (applied.cluster_version != kClusterVersionOldest) PutFixed32(&out, applied.cluster_version);
  return Sealed(std::move(out));
}

std::optional<Applied> DecodeApplied(std::string_view bytes) {
  Reader reader(Unsealed(bytes));
  Applied applied;
  applied.index = reader.Fixed64();
  applied.term = reader.Fixed64();
  applied.revision = static_cast<int64_t>(reader.Fixed64());
  applied.compact_revision = static_cast<int64_t>(reader.Fixed64());
  applied.compacted = reader.Byte() != 0;
  (void)reader.Fixed64();
  applied.digest = reader.Fixed64();
  if (!reader.empty()) applied.members = reader.Fixed64();
  if (!reader.empty()) applied.cluster_version = reader.Fixed32();
  // A later release may append fields. The caller refuses its version by name.
  if (applied.cluster_version > kClusterVersionNewest) return applied;
  if (!reader.ok() || !reader.empty()) return std::nullopt;
  return applied;
}

bool IsFormat1Applied(std::string_view bytes) {
  constexpr size_t kFormat1Bytes = 6 * sizeof(uint64_t) + 1;
  return Unsealed(bytes).size() == kFormat1Bytes;
}

std::string EncodeFormat(uint32_t format) {
  std::string out;
  PutFixed32(&out, format);
  return Sealed(std::move(out));
}

std::optional<uint32_t> DecodeFormat(std::string_view bytes) {
  Reader reader(Unsealed(bytes));
  const uint32_t format = reader.Fixed32();
  if (!reader.ok() || !reader.empty()) return std::nullopt;
  return format;
}

std::string EncodeMigrationCursor(std::string_view next_key) { return Sealed(std::string(next_key)); }

std::optional<std::string> DecodeMigrationCursor(std::string_view bytes) {
  const std::string_view next_key = Unsealed(bytes);
  if (next_key.empty()) return std::nullopt;
  return std::string(next_key);
}

std::string EncodeRecordSizes(const RecordSizes& sizes) {
  std::string out;
  for (const uint64_t number : {sizes.digest, sizes.count_max, sizes.bytes_max}) PutFixed64(&out, number);
  PutBytes(&out, sizes.obsolete);
  return Sealed(std::move(out));
}

std::optional<RecordSizes> DecodeRecordSizes(std::string_view bytes) {
  Reader reader(Unsealed(bytes));
  RecordSizes sizes{reader.Fixed64(), reader.Fixed64(), reader.Fixed64(), std::string(reader.Bytes())};
  if (!reader.ok() || !reader.empty()) return std::nullopt;
  return sizes;
}

std::string EncodeKeyCount(const KeyCount& count) { return EncodeNumbers({count.index, count.keys}); }

std::optional<KeyCount> DecodeKeyCount(std::string_view bytes) {
  return DecodeNumbers(bytes, {&KeyCount::index, &KeyCount::keys});
}

}  // namespace keyway::core
