// SPDX-License-Identifier: Apache-2.0
//
// Executor: where work that may block runs. [core] submits a job to a lane; the lane's thread executes
// it; then [core] completes it. The daemon has real threads (threads.h), the simulator runs jobs when
// its schedule says so. Jobs of the log lane and of the store lane run one after another in the order
// submitted; those that read the engine run at the same time and end in any order. What apply waits for has a
// reader of its own, and so has what takes long: neither waits behind clients' reads, nor they behind it.
#pragma once

#include <functional>
#include <memory>
#include <utility>

#include "kernel/base/inbox.h"

namespace keyway::core {

enum class Lane : uint8_t {
  kLog,
  kStore,
  kApply,  // Records that apply waits for.
  kRead,   // Those that clients and watches wait for.
  kScan,   // Chunks of snapshots, sorting, memory that is given up: what takes long.
  kSweep,  // A whole store in one job, as for a hash. No member waits behind them for its snapshot.
  kReport,  // Member reports. Operators need them most when the other lanes and the CPUs are busy.
};

// Kinds of nodes in the core's inbox.
enum class InboxKind : uint64_t {
  kRequest = 1,        // A kw_request, through its `kernel` words.
  kJob = 2,            // A Job that was executed.
  kCommand = 3,        // A Command.
  kClientCommand = 4,  // One for a client: it keeps its place among the requests.
};

class Job : public InboxNode {
 public:
  Job() { kind = static_cast<uint64_t>(InboxKind::kJob); }
  virtual ~Job() = default;
  virtual void Execute() = 0;   // On the lane's thread.
  virtual void Complete() = 0;  // On [core].
};

// A job from two functions.
class FunctionJob : public Job {
 public:
  FunctionJob(std::function<void()> execute, std::function<void()> complete)
      : execute_(std::move(execute)), complete_(std::move(complete)) {}
  void Execute() override { execute_(); }
  void Complete() override { complete_(); }

 private:
  std::function<void()> execute_, complete_;
};

// A function to be run on [core], from any thread.
class Command : public InboxNode {
 public:
  explicit Command(std::function<void()> run, InboxKind of_kind = InboxKind::kCommand)
      : run_(std::move(run)) {
    kind = static_cast<uint64_t>(of_kind);
  }
  void Run() { run_(); }

 private:
  std::function<void()> run_;
};

class Executor {
 public:
  virtual ~Executor() = default;
  virtual void Submit(Lane lane, std::unique_ptr<Job> job) = 0;
  // `execute` on the lane, then `complete` on [core].
  void Run(Lane lane, std::function<void()> execute, std::function<void()> complete) {
    Submit(lane, std::make_unique<FunctionJob>(std::move(execute), std::move(complete)));
  }
};

}  // namespace keyway::core
