// SPDX-License-Identifier: Apache-2.0
//
// Follows etcd's v2 store through the WAL, to find the keys that an adoption would drop.
//
// etcd logs a request before it evaluates it, so the WAL also has the requests that failed. Their conditions refer to values
// and to the store's index, which counts all changes. That index also names the keys that a POST creates.
// Source: etcd 3.5, server/etcdserver/apply_v2.go and api/v2store.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/time/time.h"

namespace keyway::etcd_flags {

class V2Store {
 public:
  struct Node {
    bool is_directory = false;
    std::string value = {};
    uint64_t modified_index = 0;
    absl::Time expiry = absl::InfiniteFuture();
  };

  // `index` is that of the snapshot from which the store continues.
  explicit V2Store(uint64_t index = 0);

  // Adds a node of that snapshot, or replaces a node. Paths have etcd's prefix, which is /1 for the clients' keys.
  void SetNode(const std::string& path, Node node);
  // Counts changes below /0, where etcd keeps its members. This class does not hold those nodes.
  void CountChanges(uint64_t count) { index_ += count; }
  // Takes an etcdserverpb.Request for a path outside /0.
  void Apply(std::string_view message);
  // Returns the clients' keys that have not expired at `now`, in order.
  [[nodiscard]] std::vector<std::string> ListKeys(absl::Time now) const;

 private:
  struct Request;

  void Put(const Request& request);
  void Create(const std::string& path, const Request& request);
  void Delete(const Request& request);
  void RemoveTree(const std::string& path);

  uint64_t index_;
  std::map<std::string, Node> nodes_;
  std::set<std::pair<absl::Time, std::string>> expiries_;
  // The expiry that each key would have if a write had succeeded that failed only because of its index. Such a key is listed
  // until then, so that a release of etcd that counts differently cannot make an adoption miss it.
  std::map<std::string, absl::Time> doubtful_keys_;
};

}  // namespace keyway::etcd_flags
