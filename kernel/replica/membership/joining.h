// SPDX-License-Identifier: Apache-2.0
//
// Joining: a node that waits to be named. It was started to join a running cluster, and a member that has its
// URLs on record tells it its id, in a hello. A wrong name would keep it from the right cluster for good. So
// the node first tries each name that it is told: it says hello under it to the members that it was configured
// with, and only an answer to that, which nobody else can give, names it. Configured with none, it
// calls nobody, and says so. An answer counts whatever it was told since: anybody can tell it names, at any rate.
//
// A name may be refused: the data directory was emptied, or a member that lags tells the name of who was at
// this address before. Then another member may know better, for a while.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>

#include "kernel/engine/engine.h"
#include "kernel/replica/membership/discovery.h"
#include "kernel/replica/peers/peers.h"
#include "kernel/replica/membership/roster.h"
#include "kernel/replica/self.h"

namespace keyway::core {

class Joining {
 public:
  // What it stands on. All outlive it.
  struct Parts {
    Self* self;
    Roster* roster;
    Peers* peers;
    Engine* engine;
    Discovery* discovery = nullptr;  // It is needed with state = "auto".
  };
  // `on_named`: self->identity is complete and durable.
  Joining(const Parts& parts, std::function<void()> on_named)
      : parts_(parts), on_named_(std::move(on_named)) {}

  void OnFrame(const FrameHeader& header, Reader* reader);
  void Tick();

 private:
  void Try(const FrameHeader& header, Hello hello);
  void Ask(const Hello& hello);
  void OnRefused(const FrameHeader& header, const Refusal& refusal);
  void GiveUpName();
  void Adopt(const FrameHeader& header, Hello hello);
  void TellWhatIsMissing();

  const Parts parts_;
  const std::function<void()> on_named_;
  bool is_adopting_ = false;                       // It has a name, and that is being made durable.
  uint64_t tried_ms_ = 0;                          // When it was told self->tried, the last one.
  std::map<uint64_t, Member> asked_;               // Who may be at the configured addresses, by all names.
  std::map<uint64_t, Refusal> refused_names_;      // And why.
  uint64_t refused_ms_ = 0;                        // The first one.
  uint64_t told_ms_ = 0;
};

}  // namespace keyway::core
