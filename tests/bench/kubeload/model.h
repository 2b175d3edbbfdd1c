// SPDX-License-Identifier: Apache-2.0
//
// The state that the writers, watchers and listers share: the acknowledged contents of the store, and the measurements.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <string>
#include <vector>

#include "../loadgen/histogram.h"
#include "client.h"
#include "objects.h"
#include "timeline.h"

namespace keyway::kubeload {

// The traffic continues for at most this long after the duration, while a list is unfinished.
inline constexpr double kOvertimeSeconds = 32;

struct ObjectState {
  // After a delete, this is the revision of the delete, or 0 if its response was lost.
  int64_t mod_revision = 0;
  int64_t version = 0;  // A delete does not change it.
  uint64_t delete_planned_ns = 0;
  bool is_being_written = false;
};

// Latencies are in microseconds, and count from the time at which the request was planned.
struct Measurements {
  loadgen::Histogram write, read, watch_lag, consistent_read, list, count;
  uint64_t longest_gap_ns = 0, last_write_ns = 0;
  uint64_t watch_bytes = 0, list_bytes = 0, lists_overtaken = 0, compactions = 0;
  uint64_t range_lists = 0, stream_lists = 0;  // Complete lists by their method, including those of starts.
  uint64_t start_us = 0, longest_restart_us = 0;
};

struct Model {
  Model(const Shape& cluster, const std::vector<std::string>& endpoints)
      : shape(cluster), objects(cluster), client(endpoints) {
    states[kNodeLease].resize(shape.nodes);
    states[kNode].resize(shape.nodes);
    states[kPod].resize(
        shape.pods +
        static_cast<uint64_t>(shape.pod_lives_per_second * (shape.duration_s + kOvertimeSeconds)) + 1);
  }
  void NoteRevision(int64_t seen) { revision = std::max(revision, seen); }

  const Shape shape;
  Objects objects;
  Client client;
  std::array<std::vector<ObjectState>, kWatchedKinds.size()> states;
  int64_t revision = 0;
  Measurements measured;
  Timeline timeline;
};

inline uint64_t MicrosecondsSince(uint64_t time_ns) { return (NowNs() - time_ns) / 1000; }

}  // namespace keyway::kubeload
