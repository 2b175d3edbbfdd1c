// SPDX-License-Identifier: Apache-2.0
#include "objects.h"

#include <algorithm>
#include <charconv>
#include <cstring>

namespace keyway::kubeload {
namespace {

constexpr uint64_t kPodsPerNamespace = 3000;
constexpr uint64_t kEventsPerPod = 5;
constexpr size_t kNoiseBytes = 8 << 20;
constexpr size_t kChangedBytes = 64;
constexpr size_t kTimeBytes = sizeof(uint64_t);

constexpr std::string_view kNodeLabel = "node-", kNamespaceLabel = "ns-", kAppLabel = "/app-";
constexpr size_t kNodeDigits = 7, kNamespaceDigits = 5, kAppDigits = 6;

uint64_t ParseNumberAt(std::string_view text, size_t at) {
  uint64_t number = 0;
  if (at < text.size()) std::from_chars(text.data() + at, text.data() + text.size(), number);
  return number;
}

}  // namespace

// The finalizer of SplitMix64.
uint64_t MixBits(uint64_t value) {
  value += 0x9e3779b97f4a7c15;
  value = (value ^ (value >> 30)) * 0xbf58476d1ce4e5b9;
  value = (value ^ (value >> 27)) * 0x94d049bb133111eb;
  return value ^ (value >> 31);
}

std::string_view PrefixOf(Kind kind) {
  static constexpr std::array<std::string_view, kKindCount> kPrefixes = {
      "/registry/leases/kube-node-lease/", "/registry/minions/", "/registry/pods/", "/registry/events/"};
  return kPrefixes[kind];
}

std::string PrefixEnd(std::string_view prefix) {
  std::string end(prefix);
  ++end.back();
  return end;
}

Objects::Objects(const Shape& shape)
    : namespaces_(std::max<uint64_t>(1, (shape.pods + kPodsPerNamespace - 1) / kPodsPerNamespace)),
      value_bytes_{500, shape.object_bytes, shape.object_bytes, shape.event_bytes} {
  const size_t longest = *std::max_element(value_bytes_.begin(), value_bytes_.end());
  for (uint64_t i = 0; text_.size() < longest; ++i) {
    text_.append("\"f:field")
        .append(std::to_string(MixBits(i) % 1000))
        .append("\":{\".\":{},\"f:status\":{}},");
  }
  noise_.resize(kNoiseBytes + longest);
  for (size_t at = 0; at + sizeof(uint64_t) <= noise_.size(); at += sizeof(uint64_t)) {
    const uint64_t bits = MixBits(at);
    memcpy(&noise_[at], &bits, sizeof bits);
  }
}

Key Objects::MakeKey(Kind kind, uint64_t number) const {
  Key key;
  key.Append(PrefixOf(kind));
  if (kind == kNodeLease || kind == kNode) {
    key.Append(kNodeLabel);
    key.AppendDigits<10>(number, kNodeDigits);
    return key;
  }
  const uint64_t pod = kind == kPod ? number : number / kEventsPerPod;
  key.Append(kNamespaceLabel);
  key.AppendDigits<10>(pod % namespaces_, kNamespaceDigits);
  key.Append(kAppLabel);
  key.AppendDigits<10>(pod / namespaces_, kAppDigits);
  std::array<char, 6> suffix = {'-'};
  uint64_t bits = MixBits(pod);
  for (size_t i = 1; i < suffix.size(); ++i, bits /= 26) suffix[i] = static_cast<char>('a' + bits % 26);
  key.Append({suffix.data(), suffix.size()});
  if (kind == kEvent) {
    key.Append(".");
    key.AppendDigits<16>(MixBits(number), 16);
  }
  return key;
}

std::optional<uint64_t> Objects::ParseKey(Kind kind, std::string_view key) const {
  const size_t first_at = PrefixOf(kind).size() + (kind == kPod ? kNamespaceLabel : kNodeLabel).size();
  uint64_t number = ParseNumberAt(key, first_at);
  if (kind == kPod)
    number += ParseNumberAt(key, first_at + kNamespaceDigits + kAppLabel.size()) * namespaces_;
  if (key != MakeKey(kind, number).view()) return std::nullopt;
  return number;
}

std::array<std::string_view, 3> Objects::GetValueParts(Kind kind, uint64_t number, int64_t version) const {
  const size_t text_bytes = value_bytes_[kind] * 3 / 4;
  const uint64_t seed = MixBits(number * kKindCount + kind);
  const std::string_view noise = noise_;
  return {
      std::string_view(text_).substr(0, text_bytes),
      noise.substr(seed % kNoiseBytes, value_bytes_[kind] - text_bytes - kChangedBytes),
      noise.substr(MixBits(seed + static_cast<uint64_t>(version)) % kNoiseBytes, kChangedBytes - kTimeBytes)};
}

void Objects::AppendValue(std::string* out, Kind kind, uint64_t number, int64_t version,
                          uint64_t planned_ns) const {
  for (const std::string_view part : GetValueParts(kind, number, version)) out->append(part);
  out->append(reinterpret_cast<const char*>(&planned_ns), kTimeBytes);
}

std::optional<uint64_t> Objects::CheckValue(Kind kind, uint64_t number, int64_t version,
                                            std::string_view value) const {
  if (value.size() != value_bytes_[kind]) return std::nullopt;
  for (const std::string_view part : GetValueParts(kind, number, version)) {
    if (!value.starts_with(part)) return std::nullopt;
    value.remove_prefix(part.size());
  }
  uint64_t planned_ns = 0;
  memcpy(&planned_ns, value.data(), kTimeBytes);
  return planned_ns;
}

}  // namespace keyway::kubeload
