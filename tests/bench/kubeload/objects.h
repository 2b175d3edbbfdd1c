// SPDX-License-Identifier: Apache-2.0
//
// The keys and values of a simulated Kubernetes cluster. Both follow from an object's number and version, so a watcher
// can check every byte of an event without a copy of the store.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace keyway::kubeload {

enum Kind : uint8_t { kNodeLease, kNode, kPod, kEvent };
inline constexpr size_t kKindCount = 4;
inline constexpr std::array<Kind, 3> kWatchedKinds = {kNodeLease, kNode, kPod};

// The size of the cluster. tests/bench/kubernetes_workload.py derives these from the number of nodes.
struct Shape {
  uint64_t nodes = 0;
  uint64_t pods = 0;
  uint64_t events = 0;         // Stored before the traffic starts.
  uint64_t history_bytes = 0;  // Of older pod versions, stored before the traffic starts.
  uint32_t api_servers = 3;
  uint32_t old_api_servers = 0;  // So many of the API servers run Kubernetes 1.36.
  double pod_lives_per_second = 1;
  uint32_t object_bytes = 10'000;  // Of a node or a pod.
  uint32_t event_bytes = 700;
  uint32_t event_ttl_s = 366;
  double compaction_interval_s = 60;
  double duration_s = 0;  // With 0, the store is only filled, and its events do not expire early.
};

uint64_t MixBits(uint64_t value);
std::string_view PrefixOf(Kind kind);
std::string PrefixEnd(std::string_view prefix);

// A key in a fixed buffer, which costs no allocation.
class Key {
 public:
  void Append(std::string_view text) { size_ += text.copy(bytes_.data() + size_, text.size()); }
  // Appends the last `width` digits of the number, in a base of up to 16.
  template <uint64_t kBase>
  void AppendDigits(uint64_t number, size_t width) {
    for (size_t i = width; i > 0; --i, number /= kBase)
      bytes_[size_ + i - 1] = "0123456789abcdef"[number % kBase];
    size_ += width;
  }
  std::string_view view() const { return {bytes_.data(), size_}; }

 private:
  std::array<char, 64> bytes_{};
  size_t size_ = 0;
};

class Objects {
 public:
  explicit Objects(const Shape& shape);

  Key MakeKey(Kind kind, uint64_t number) const;
  // Returns the number of the object with this key, if it is a key of that watched kind.
  std::optional<uint64_t> ParseKey(Kind kind, std::string_view key) const;

  // Three quarters of a value are the same text for all objects, and the rest is random. An update changes 64 bytes,
  // which include the time at which it was planned.
  void AppendValue(std::string* out, Kind kind, uint64_t number, int64_t version, uint64_t planned_ns) const;
  // Returns the planned time in the value, or nothing if any other byte differs from what AppendValue() produces.
  std::optional<uint64_t> CheckValue(Kind kind, uint64_t number, int64_t version,
                                     std::string_view value) const;

  size_t value_bytes(Kind kind) const { return value_bytes_[kind]; }

 private:
  std::array<std::string_view, 3> GetValueParts(Kind kind, uint64_t number, int64_t version) const;

  const uint64_t namespaces_;
  const std::array<size_t, kKindCount> value_bytes_;
  std::string text_, noise_;
};

}  // namespace keyway::kubeload
