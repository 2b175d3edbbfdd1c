// SPDX-License-Identifier: Apache-2.0
//
// AutoWorld simulates machines with [cluster] state = "auto". Unlike Cluster it has no operator: the machines bootstrap,
// join and replace members themselves. After every turn it checks that
//
//   - only one cluster ever has a leader;
//   - a member ID is only ever used with one data directory;
//   - each cluster has the safety properties of RaftChecker.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "tests/sim/history/convert.h"
#include "tests/sim/world/raft_checker.h"
#include "tests/sim/world/random.h"
#include "tests/sim/world/scheduler.h"
#include "tests/sim/world/sim_network.h"
#include "tests/sim/world/sim_node.h"
#include "tests/sim/world/trace.h"

namespace keyway::sim {

class AutoWorld {
 public:
  // The configuration of one machine. By default the machine in slot i is named n(i+1), at SimNetwork::UrlOf(i).
  struct Machine {
    size_t listed = 3;          // Its [cluster.members] has the default names and URLs of this many slots.
    size_t name_of = 0;         // The slot whose name it uses,
    size_t url_of = 0;          // and the slot whose URL it uses.
    bool is_on = false;         // It is restarted when its process dies.
    bool was_removed = false;   // Its disk has the data of a removed member.
    bool is_unchecked = false;  // It may belong to a second cluster, so the checks skip it.
    std::function<void(core::CoreConfig*)> adjust;
  };

  AutoWorld(uint64_t seed, size_t slots, size_t listed);
  ~AutoWorld();

  Machine& machine(size_t slot) { return machines_[slot]; }
  SimNode& node(size_t slot) { return *nodes_[slot]; }
  SimNetwork& network() { return network_; }
  Random& random() { return random_; }
  // Returns the first violation, or an empty string.
  const std::string& failure() const { return failure_; }

  // Returns a line for each machine, for the message of a failed test.
  std::string Describe() const;

  void Start(size_t slot);
  // The machine loses power, and stays off.
  void Stop(size_t slot);
  // The same, and its disk is emptied.
  void LoseDisk(size_t slot);
  // Stops the machine, and makes it the only member of its cluster, as force_new_cluster or `member recover` does. The
  // checks skip it from then on.
  void RecoverAlone(size_t slot, bool keeps_ids);
  void Isolate(size_t slot);
  void Pass(uint64_t duration_ns);
  // Runs for at most `limit_ns`, and returns whether `done` holds.
  bool RunUntil(uint64_t limit_ns, const std::function<bool()>& done);

  // These return 0 for a machine that is off or has no member ID.
  uint64_t MemberIdOf(size_t slot) const;
  uint64_t IncarnationOf(size_t slot) const { return incarnations_[slot]; }  // Also while it is off.
  bool HasConflictAlarm(size_t slot) const;
  std::optional<size_t> FindLeader() const;
  // Returns whether exactly the first `count` slots are the members, as voters that have applied everything.
  bool AreVoters(size_t count) const;
  // Returns the membership with the highest applied index so far of the cluster that has had a leader, or null.
  const Membership* latest_membership() const { return led_cluster_ == 0 ? nullptr : &latest_; }

  // Submits a put of a new key. The key is recorded if the put is acknowledged.
  void SubmitPut(size_t slot);
  // Asks the node in `slot` to remove a member, and ignores the response.
  void SubmitRemove(size_t slot, uint64_t member);
  size_t acknowledged_count() const { return acknowledged_.size(); }
  // Reads through `slot`, and returns an acknowledged key that is missing, or an empty string.
  std::string FindLostWrite(size_t slot);

 private:
  struct Flight {
    AutoWorld* world;
    std::string key;  // Of a put.
    std::unique_ptr<RequestHolder> holder;
    std::optional<Response> response;
  };

  core::CoreConfig MakeConfig(size_t slot) const;
  void OnTurned(size_t slot);
  void OnDied(size_t slot);
  void Wipe(size_t slot);
  const LogShadow* FindLog(uint64_t member) const;
  Flight* Submit(size_t slot, Request request, std::string key);
  void Fail(std::string why);

  Trace trace_;
  Scheduler scheduler_;
  Random random_;
  SimNetwork network_;
  std::deque<Flight> flights_;              // They must outlive the nodes.
  std::deque<kw_member_request> removals_;  // So must these.
  std::vector<std::unique_ptr<SimNode>> nodes_;
  std::vector<Machine> machines_;
  std::vector<uint64_t> member_ids_, incarnations_;  // Of the data on each disk.
  std::map<uint64_t, uint64_t> incarnation_by_member_;
  std::map<uint64_t, LogShadow> lost_logs_;        // By member.
  std::map<uint64_t, RaftChecker> raft_checkers_;  // By cluster.
  uint64_t led_cluster_ = 0;
  uint64_t latest_index_ = 0;
  Membership latest_;
  std::set<std::string> acknowledged_;
  std::string failure_;
};

}  // namespace keyway::sim
