// SPDX-License-Identifier: Apache-2.0
//
// ExploredMember is the real Raft class with a model of its disk, as a value that the explorer can copy and compare.
// It has no clock: elections and heartbeats happen whenever the explorer chooses them.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "kernel/raft/raft.h"

namespace keyway::raft {

// Each method that returns a bool is one step, and returns false if the step is not possible.
class ExploredMember {
 public:
  // Every configuration entry replaces `first` with `changed`. Both must outlive the member.
  ExploredMember(NodeId id, const Configuration* first, const Configuration* changed);
  ExploredMember(const ExploredMember& other);

  bool Receive(const Message& message);
  bool FinishWrite();
  // Other entries are applied as soon as they are committed, which is the hardest case for reads.
  bool ApplyConfiguration();
  bool Propose(NodeId origin);
  bool ProposeConfiguration();
  bool Read();
  // Skips PreVote and the leader's lease, which can only prevent elections.
  bool Campaign();
  bool SendHeartbeats();
  // Loses the unfinished writes and the state machine, and starts again.
  bool Crash();

  // Ends a step, and returns its messages and read results.
  Output TakeOutput();
  // Members with equal fingerprints react equally to all further steps.
  std::string Fingerprint() const;
  const Raft& raft() const { return *raft_; }

 private:
  void Start();

  const NodeId id_;
  const Configuration* const changed_;
  InitialState disk_;
  std::vector<Append> writes_;
  uint64_t starts_ = 0;
  std::unique_ptr<Raft> raft_;
};

}  // namespace keyway::raft
