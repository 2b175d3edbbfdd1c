// SPDX-License-Identifier: Apache-2.0
//
// The watch cache of one API server for one resource type. It lists the type, watches from the list's revision, and
// checks the order, key, version and value of every event, and any previous value. A broken watch resumes after its
// last revision. If that revision is compacted, the cache lists again.
//
// The reads follow pkg/storage/cacher of k8s.io/apiserver: a read that finds the cache behind waits for an event or a
// progress notification. It requests progress at once, unless this cache's previous request is less than 100 ms old.
#pragma once

#include <cstdint>
#include <functional>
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
  // Receives false if the wait has ended before the cache was fresh. The request then goes to the store.
  using OnWaited = std::function<void(bool is_fresh)>;

  Watcher(Model* model, Resource resource)
      : model_(model), resource_(std::move(resource)), lister_(model, &resource_) {}
  Watcher(const Watcher&) = delete;
  Watcher& operator=(const Watcher&) = delete;

  // Drops the cache and its unfinished work, and lists and watches again.
  void Start();
  // Reads the store's revision linearizably, and waits until the watch has reached it.
  void ReadConsistently(uint64_t planned_ns);
  // Reads one object, as a GET without a resource version does.
  void GetObject(const Key& key, uint64_t planned_ns);
  // Waits until the watch has reached the revision, for at most 3 s.
  void AwaitRevision(int64_t revision, OnWaited on_waited);
  // Ends the waits that have expired, and requests progress for the others if that is due. Call it every millisecond.
  void RunTimers(uint64_t now_ns);
  // Does nothing within 100 ms of the previous request.
  void RequestProgress(uint64_t now_ns);
  // Lists the type at the cache's revision, as an API server does to check its cache. It does nothing while a list runs.
  void StartCacheCheck(uint64_t planned_ns);
  void CancelCacheCheck();

  // Returns the number of objects whose last acknowledged change is not the one in the cache.
  uint64_t CountDifferences() const;
  bool is_watching() const { return is_watching_; }
  int64_t revision() const { return revision_; }
  const Resource& resource() const { return resource_; }

 private:
  struct Waiter {
    int64_t revision;
    uint64_t deadline_ns;
    OnWaited on_waited;
  };

  void OpenWatch();
  void ReadMessages(std::string* bytes);
  void HandleResponse(std::string_view message);
  // Returns what is wrong with the event, or an empty string.
  std::string_view CheckEvent(std::string_view event);
  // Returns what is wrong with the previous value of the object with this number, or an empty string.
  std::string_view CheckPrevious(Kind kind, uint64_t number, const KeyValue& previous) const;
  void HandleMissingPrevious(const KeyValue& record);
  // Reads the store's revision with a linearizable Range of one absent key.
  void ProbeRevision(std::function<void(int64_t revision)> on_revision);
  void AddWaiter(Waiter waiter);
  // Ends the waits whose revision the watch has reached, or whose deadline is not after `now_ns`.
  void ReleaseWaiters(uint64_t now_ns);

  Model* const model_;
  const Resource resource_;
  Lister lister_;
  Client::Rpc* stream_ = nullptr;
  bool is_listed_ = false, is_watching_ = false;
  int64_t listed_revision_ = 0;
  int64_t revision_ = 0;  // No event at or below it may follow.
  std::vector<int64_t>
      mod_revisions_;               // By object. After a delete event, it is that event's revision, negated.
  std::vector<uint32_t> versions_;  // By object. An absent object has 0.
  std::optional<uint64_t> check_planned_ns_;
  std::vector<Waiter> waiters_;
  uint64_t next_progress_ns_ = 0;
};

}  // namespace keyway::kubeload
