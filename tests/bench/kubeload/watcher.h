// SPDX-License-Identifier: Apache-2.0
//
// The watch of one API server on one kind. It checks the order, key, value and previous value of every event.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "model.h"

namespace keyway::kubeload {

class Watcher {
 public:
  // Watches from the revision after the fill. `quiet_watches` more watches on the stream cover unused prefixes.
  Watcher(Model* model, Connection* connection, Kind kind, uint32_t quiet_watches);
  Watcher(const Watcher&) = delete;
  Watcher& operator=(const Watcher&) = delete;

  // Starts a consistent read, which ends when the watch has reached `revision`.
  void AwaitRevision(int64_t revision, uint64_t planned_ns);
  // Sends a progress request if a consistent read is waiting.
  void RequestProgress();

  bool is_created() const { return uncreated_ == 0; }
  Kind kind() const { return kind_; }
  const ChangeDigest& received() const { return received_; }

 private:
  struct WaitingRead {
    int64_t revision;
    uint64_t planned_ns;
  };

  void ReadMessages(std::string* bytes);
  void HandleResponse(std::string_view message);
  // Returns what is wrong with the event, or an empty string.
  std::string_view CheckEvent(std::string_view event);
  void FinishReads();

  Model* const model_;
  const Kind kind_;
  Client::Rpc* stream_;
  uint32_t uncreated_;
  int64_t revision_;                    // No event at or below it may follow.
  std::vector<int64_t> mod_revisions_;  // By object, as this watch has seen them.
  ChangeDigest received_;
  std::vector<WaitingRead> reads_;
};

}  // namespace keyway::kubeload
