// SPDX-License-Identifier: Apache-2.0
//
// The connections and watch caches of one API server. It has one connection for each of 60 resource types, and caches
// all of them except events.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>

#include "model.h"
#include "watcher.h"

namespace keyway::kubeload {

class ApiServer {
 public:
  static constexpr size_t kCachedTypes = 59;

  // The index selects the endpoint and the release. The old API servers have the lowest indexes.
  ApiServer(Model* model, size_t index);

  // Replaces all connections, and lists and watches every cached type. Writes and reads use an old connection until
  // its replacement is established, as in a graceful shutdown.
  void Start();
  void GrantEventLease();

  bool is_ready() const { return std::ranges::all_of(watchers_, &Watcher::is_watching); }
  Channel channel(Kind kind) const {
    return kind == kEvent ? event_channel_ : watchers_[kind].resource().channel;
  }
  // The watched kinds come first, in their order.
  std::deque<Watcher>& watchers() { return watchers_; }
  uint64_t event_lease() const { return event_lease_; }

 private:
  Model* const model_;
  const Channel event_channel_;
  std::deque<Watcher> watchers_;
  uint64_t event_lease_ = 0;
};

}  // namespace keyway::kubeload
