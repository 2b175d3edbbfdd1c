// SPDX-License-Identifier: Apache-2.0
//
// ExploredMember is the real Raft class with a model of its disk, its store and its fence, as a value that the explorer can
// copy and compare. It has no clock: elections and heartbeats happen whenever the explorer chooses them.
//
// The model has no snapshots, leases or torn writes. The simulator covers those, and the real fence.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "kernel/raft/raft.h"
#include "kernel/raft/testing/explored_history.h"
#include "kernel/raft/testing/explored_steps.h"

namespace keyway::raft {

struct StepOutput {
  std::vector<ExploredMessage> messages;
  std::vector<ReadState> reads;
};

class ExploredMember {
 public:
  // `cluster` must outlive the member.
  ExploredMember(NodeId id, const ExploredCluster* cluster);
  ExploredMember(const ExploredMember& other);

  // Takes one step, and appends its messages and read results to `output`. Returns false, without any effect, if the step
  // is not possible.
  bool TakeStep(const ExploredStep& step, StepOutput* output);
  MemberSummary Summarize() const;
  // Members with equal fingerprints react equally to all further steps except kTick.
  std::string Fingerprint() const;

  const Raft& raft() const { return *raft_; }
  bool has_unfinished_write() const { return !writes_.empty(); }
  bool can_apply() const { return raft_->applied_index() < raft_->applicable_index(); }
  bool is_holding_output() const { return is_holding_output_; }

 private:
  void Start();
  bool Feed(const ExploredStep& step);
  bool FeedLeader(const ExploredStep& step);
  void CollectOutput(StepOutput* output);
  void Receive(const ExploredMessage& received);
  bool FinishWrite();
  bool ApplyEntry();
  bool DamageLog();
  bool WriteCheckpoint();
  bool BeginTakeover();
  void AppendRaftFingerprint(std::string* out) const;

  const NodeId id_;
  const ExploredCluster* const cluster_;
  InitialState disk_;
  std::vector<Append> writes_;  // The unfinished ones.
  uint64_t start_count_ = 0;
  bool is_holding_output_ = false;
  std::unique_ptr<Raft> raft_;
};

}  // namespace keyway::raft
