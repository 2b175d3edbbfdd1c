// SPDX-License-Identifier: Apache-2.0
//
// Writes objects as an API server does: one transaction for each change, guarded by the key's last mod_revision.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "messages.h"
#include "model.h"
#include "watcher.h"

namespace keyway::kubeload {

class Writer {
 public:
  enum class Action : uint8_t { kPut, kStalePut, kDelete };
  struct Change {
    Watcher* cache;  // The cache of this kind in the API server that writes.
    Kind kind;
    uint64_t number;
    uint64_t planned_ns;
    Action action = Action::kPut;  // A stale put fails its comparison, and is then repeated.
    bool is_repeated = false;      // An earlier attempt failed, but may have been applied.
  };

  explicit Writer(Model* model) : model_(model) {}

  // Changes of one object are sent in order, each after the response to the previous one. A failed change is
  // repeated until it succeeds, whereas a failed event is dropped.
  void Write(const Change& change);
  void CreateEvent(Channel channel, uint64_t number, uint64_t lease, uint64_t planned_ns);
  bool is_idle() const { return unused_.size() == changes_.size(); }

 private:
  void Send(Change* change);
  void Finish(Change* change, std::string_view reply);
  // Returns whether the record that a failed comparison has read is the result of the change itself.
  bool IsResultOf(const Change& change, const KeyValue& record) const;
  void RecordWrite(uint64_t planned_ns, std::string_view reply);

  Model* const model_;
  std::deque<Change> changes_;  // Storage for the changes in flight.
  std::vector<Change*> unused_;
  std::multimap<const ObjectState*, Change> waiting_;  // In order, for objects with a change in flight.
  std::string txn_;
};

}  // namespace keyway::kubeload
