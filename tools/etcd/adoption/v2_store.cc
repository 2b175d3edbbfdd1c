// SPDX-License-Identifier: Apache-2.0
#include "adoption/v2_store.h"

#include <algorithm>
#include <optional>

#include "absl/strings/str_cat.h"
#include "keyway/message_fields.hpp"

namespace keyway::etcd_flags {
namespace {

constexpr std::string_view kV2KeysRoot = "/1";

// Returns the range of the map's entries below a directory. '0' is the character after '/'.
template <typename Map>
auto FindDescendants(Map* map, const std::string& path) {
  return std::pair(map->lower_bound(path + "/"), map->lower_bound(path + "0"));
}

std::string GetParentPath(const std::string& path) { return path.substr(0, path.rfind('/')); }

}  // namespace

struct V2Store::Request {
  explicit Request(std::string_view message) {
    const MessageFields fields(message);
    method = fields.bytes[2];
    path = fields.bytes[3];
    value = fields.bytes[4];
    is_directory = fields.numbers[5] != 0;
    previous_value = fields.bytes[6];
    previous_index = fields.numbers[7];
    if (fields.numbers[9] != 0) expiry = absl::FromUnixNanos(static_cast<int64_t>(fields.numbers[9]));
    is_recursive = fields.numbers[12] != 0;
    time = absl::FromUnixNanos(static_cast<int64_t>(fields.numbers[15]));
    is_refresh = fields.numbers[17] != 0;
    VisitMessageFields(message, [this](uint32_t field, uint64_t number, std::string_view) {
      if (field == 8) must_exist = number != 0;
    });
  }

  [[nodiscard]] bool HasComparison() const { return previous_index != 0 || !previous_value.empty(); }
  [[nodiscard]] bool MatchesValue(const Node& node) const {
    return previous_value.empty() || previous_value == node.value;
  }
  [[nodiscard]] bool MatchesIndex(const Node& node) const {
    return previous_index == 0 || previous_index == node.modified_index;
  }

  std::string_view method, value, previous_value;
  std::string path;
  uint64_t previous_index = 0;
  std::optional<bool> must_exist;
  bool is_directory = false, is_recursive = false, is_refresh = false;
  absl::Time expiry = absl::InfiniteFuture(), time;
};

V2Store::V2Store(uint64_t index) : index_(index) {
  SetNode(std::string(kV2KeysRoot), {.is_directory = true});
}

void V2Store::SetNode(const std::string& path, Node node) {
  Node& stored = nodes_[path];
  expiries_.erase({stored.expiry, path});
  stored = std::move(node);
  if (stored.expiry != absl::InfiniteFuture()) expiries_.emplace(stored.expiry, path);
  doubtful_keys_.erase(path);
}

void V2Store::Apply(std::string_view message) {
  const Request request(message);
  if (request.method == "SYNC") {
    while (!expiries_.empty() && expiries_.begin()->first <= request.time)
      RemoveTree(std::string(expiries_.begin()->second));
  }
  if (!request.path.starts_with('/')) return;
  if (request.method == "POST")
    Create(absl::StrCat(request.path, "/", absl::Dec(index_ + 1, absl::kZeroPad20)), request);
  if (request.path == kV2KeysRoot) return;
  if (request.method == "PUT") Put(request);
  if (request.method == "DELETE") Delete(request);
}

void V2Store::Put(const Request& request) {
  const auto found = nodes_.find(request.path);
  const bool compares = request.must_exist.value_or(request.HasComparison());
  if (found == nodes_.end()) {
    const bool needs_node = compares || (request.is_refresh && !request.must_exist.has_value());
    if (!needs_node) Create(request.path, request);
    return;
  }
  const Node& node = found->second;
  if (node.is_directory || !request.must_exist.value_or(true) || !request.MatchesValue(node)) return;
  if (!request.MatchesIndex(node)) {
    doubtful_keys_[request.path] = request.expiry;
    return;
  }
  SetNode(request.path, {.is_directory = request.is_directory && !compares,
                         .value = request.is_refresh ? node.value : std::string(request.value),
                         .modified_index = ++index_,
                         .expiry = request.expiry});
}

void V2Store::Create(const std::string& path, const Request& request) {
  std::vector<std::string> missing;
  for (std::string parent = GetParentPath(path); !parent.empty(); parent = GetParentPath(parent)) {
    const auto found = nodes_.find(parent);
    if (found == nodes_.end()) {
      missing.push_back(parent);
    } else if (!found->second.is_directory) {
      return;
    }
  }
  for (const std::string& parent : missing) SetNode(parent, {.is_directory = true});
  SetNode(path, {request.is_directory, std::string(request.value), ++index_, request.expiry});
}

void V2Store::Delete(const Request& request) {
  const auto found = nodes_.find(request.path);
  if (found == nodes_.end() && request.HasComparison()) return;
  if (found != nodes_.end()) {
    const Node& node = found->second;
    const auto [first, end] = FindDescendants(&nodes_, request.path);
    const bool may_remove_directory =
        !request.HasComparison() && (request.is_recursive || (request.is_directory && first == end));
    if (node.is_directory ? !may_remove_directory
                          : !request.MatchesValue(node) || !request.MatchesIndex(node))
      return;
    RemoveTree(request.path);
  }
  doubtful_keys_.erase(request.path);
  if (!request.is_recursive) return;
  const auto [first, end] = FindDescendants(&doubtful_keys_, request.path);
  doubtful_keys_.erase(first, end);
}

void V2Store::RemoveTree(const std::string& path) {
  const auto [first, end] = FindDescendants(&nodes_, path);
  for (auto at = first; at != end; ++at) expiries_.erase({at->second.expiry, at->first});
  nodes_.erase(first, end);
  expiries_.erase({nodes_.at(path).expiry, path});
  nodes_.erase(path);
  ++index_;
}

std::vector<std::string> V2Store::ListKeys(absl::Time now) const {
  V2Store later = *this;
  while (!later.expiries_.empty() && later.expiries_.begin()->first <= now)
    later.RemoveTree(std::string(later.expiries_.begin()->second));
  std::set<std::string> paths;
  for (const auto& [path, node] : later.nodes_) {
    if (!node.is_directory) paths.insert(path);
  }
  for (const auto& [path, expiry] : doubtful_keys_) {
    if (expiry > now) paths.insert(path);
  }
  std::vector<std::string> keys;
  const auto [first, end] = FindDescendants(&paths, std::string(kV2KeysRoot));
  for (auto at = first; at != end; ++at) keys.push_back(at->substr(kV2KeysRoot.size()));
  return keys;
}

}  // namespace keyway::etcd_flags
