// SPDX-License-Identifier: Apache-2.0
//
// The watch cache of one API server for one resource type. It lists the type, watches from the list's revision, and
// checks the order, key, value and previous value of every event. A broken watch resumes after its last revision. If
// that revision is compacted, the cache lists again.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "lister.h"
#include "model.h"

namespace keyway::kubeload {

class Watcher {
 public:
  Watcher(Model* model, Resource resource)
      : model_(model), resource_(std::move(resource)), lister_(model, &resource_) {}
  Watcher(const Watcher&) = delete;
  Watcher& operator=(const Watcher&) = delete;

  // Drops the cache and its unfinished work, and lists and watches again.
  void Start();
  // Reads the store's revision linearizably, and waits until the watch has reached it.
  void ReadConsistently(uint64_t planned_ns);
  void RequestProgress();
  // Lists the type at the cache's revision, as an API server does to check its cache. It does nothing while a list runs.
  void StartCacheCheck(uint64_t planned_ns);
  void CancelCacheCheck();

  // Returns the number of objects whose last acknowledged change is not the one in the cache.
  uint64_t CountDifferences() const;
  bool is_watching() const { return is_watching_; }
  bool has_waiting_reads() const { return !reads_.empty(); }
  int64_t revision() const { return revision_; }
  const Resource& resource() const { return resource_; }

 private:
  struct WaitingRead {
    int64_t revision;
    uint64_t planned_ns;
  };

  void OpenWatch();
  void ReadMessages(std::string* bytes);
  void HandleResponse(std::string_view message);
  // Returns what is wrong with the event, or an empty string.
  std::string_view CheckEvent(std::string_view event);
  void HandleMissingPrevious(const KeyValue& record);
  void FinishReads();

  Model* const model_;
  const Resource resource_;
  Lister lister_;
  Client::Rpc* stream_ = nullptr;
  bool is_listed_ = false, is_watching_ = false;
  int64_t listed_revision_ = 0;
  int64_t revision_ = 0;  // No event at or below it may follow.
  std::vector<int64_t>
      mod_revisions_;  // By object. After a delete event, it is that event's revision, negated.
  std::optional<uint64_t> check_planned_ns_;
  std::vector<WaitingRead> reads_;
};

}  // namespace keyway::kubeload
