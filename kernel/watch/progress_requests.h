// SPDX-License-Identifier: Apache-2.0
//
// Requests to be told of progress: answered if all watches of a request are synced at one moment, else not at
// all. A request may name tens of thousands of watches, so it is looked through in steps.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <vector>

#include "kernel/watch/event_store.h"
#include "kernel/watch/progress_followers.h"
#include "kernel/watch/watch_registry.h"

namespace keyway::watch {

class ProgressRequests {
 public:
  ProgressRequests(const ChangeSource* source, const WatchRegistry* registry, Outbox* outbox)
      : source_(source), registry_(registry), outbox_(outbox) {}

  // Copies `ids`. What is beyond kIdsMax in all is not answered.
  void Add(const kw_watch_sink* sink, const uint64_t* ids, size_t count, void* ctx);
  bool empty() const { return requests_.empty(); }
  // Every synced watch was given all up to `revision`. False: there is more to do.
  bool Step(int64_t revision, size_t* work);
  // Before a watch begins to lag, or ends: it may have been found synced.
  void OnLagging(const Watch& watch) { is_void_ = is_void_ || watch.progress == serial_; }
  void OnEnd(const Watch& watch) {
    if (watch.progress == serial_) --found_;
  }
  ProgressFollowers& followers() { return followers_; }
  const ProgressFollowers& followers() const { return followers_; }

 private:
  static constexpr size_t kIdsMax = 1u << 20;

  struct Request {
    const kw_watch_sink* sink;
    void* ctx;
    std::vector<uint64_t> ids;
  };
  // These two return false if `work` is used up.
  bool CheckWatches(const Request& request, int64_t revision, size_t* work);
  bool MoveResumePoints(const Request& request, size_t* work);
  void Answer(const Request& request, int64_t revision);

  const ChangeSource* const source_;
  const WatchRegistry* const registry_;
  Outbox* const outbox_;
  ProgressFollowers followers_{source_, registry_, outbox_};
  std::deque<Request> requests_;
  size_t id_count_ = 0;  // Of all requests.
  // Of the first request:
  uint64_t serial_ = 1;
  size_t next_ = 0;       // Watches looked at.
  size_t found_ = 0;      // Those of them that are there still.
  bool is_void_ = false;  // One lags.
  bool has_redirectable_ = false;
  std::optional<int64_t> answered_revision_;  // It is set while the resume points are moved.
};

}  // namespace keyway::watch
