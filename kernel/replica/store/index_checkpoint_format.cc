// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/store/index_checkpoint_format.h"

#include "kernel/base/coding.h"
#include "kernel/state/state_digest.h"
#include "kernel/state/store_format.h"
#include "keyway/crc32c.h"

namespace keyway::core {
namespace {

constexpr uint8_t kIndexLayoutVersion = 1;

}  // namespace

std::string MakeSegmentKey(char tag, uint64_t id) {
  std::string key(1 + sizeof id, tag);
  WriteBigEndian64(key.data() + 1, id);
  return key;
}

std::string EncodeIndexManifest(const IndexManifest& manifest) {
  std::string out(1, kIndexLayoutVersion);
  PutBytes(&out, manifest.applied);
  PutFixed64(&out, static_cast<uint64_t>(manifest.base_revision));
  PutFixed64(&out, manifest.tail_digest);
  PutFixed64(&out, manifest.segments_digest);
  PutFixed64(&out, manifest.records_digest);
  PutFixed32(&out, kw_crc32c(0, out.data(), out.size()));
  return out;
}

std::optional<IndexManifest> DecodeIndexManifest(std::string_view bytes) {
  Reader reader(bytes);
  if (reader.Byte() != kIndexLayoutVersion) return std::nullopt;
  IndexManifest manifest;
  manifest.applied = reader.Bytes();
  manifest.base_revision = static_cast<int64_t>(reader.Fixed64());
  manifest.tail_digest = reader.Fixed64();
  manifest.segments_digest = reader.Fixed64();
  manifest.records_digest = reader.Fixed64();
  const uint32_t crc32c = kw_crc32c(0, bytes.data(), bytes.size() - reader.remaining());
  if (reader.Fixed32() != crc32c || !reader.ok() || !reader.empty()) return std::nullopt;
  return manifest;
}

std::string EncodeSegmentHeader(const SegmentHeader& header) {
  std::string out(1, header.end.is_last ? 1 : 0);
  PutBytes(&out, header.end.key);
  PutFixed64(&out, static_cast<uint64_t>(header.end.revision.main));
  PutFixed32(&out, static_cast<uint32_t>(header.end.revision.sub));
  PutFixed32(&out, header.body_bytes);
  PutFixed32(&out, header.body_crc32c);
  return out;
}

std::optional<SegmentHeader> DecodeSegmentHeader(std::string_view key, std::string_view value) {
  SegmentHeader header;
  if (key.size() != 1 + sizeof header.id || key[0] != kSegmentHeaderTag) return std::nullopt;
  header.id = ReadBigEndian64(key.data() + 1);
  Reader reader(value);
  header.end.is_last = reader.Byte() != 0;
  header.end.key = reader.Bytes();
  header.end.revision.main = static_cast<int64_t>(reader.Fixed64());
  header.end.revision.sub = static_cast<int32_t>(reader.Fixed32());
  header.body_bytes = reader.Fixed32();
  header.body_crc32c = reader.Fixed32();
  if (!reader.ok() || !reader.empty()) return std::nullopt;
  return header;
}

uint64_t DigestSegment(const SegmentHeader& header) {
  StateDigest digest;
  digest.Add(kTableIndex, MakeSegmentKey(kSegmentHeaderTag, header.id), EncodeSegmentHeader(header));
  return digest.value();
}

}  // namespace keyway::core
