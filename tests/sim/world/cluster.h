// SPDX-License-Identifier: Apache-2.0
//
// Cluster: the simulated world of one seed. Machines, network, clients' way to them, the faults of its
// swarm, an operator who replaces members, and the checkers that run online. Run() is a life of it: chaos,
// then all faults end and the cluster must come together within bounded virtual time.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "kernel/replica/peers/peer_wire.h"
#include "keyway/kernel.h"
#include "tests/sim/history/client.h"
#include "tests/sim/world/raft_checker.h"
#include "tests/sim/world/read_checker.h"
#include "tests/sim/world/scheduler.h"
#include "tests/sim/world/sim_network.h"
#include "tests/sim/world/sim_node.h"
#include "tests/sim/world/swarm.h"
#include "tests/sim/world/trace.h"
#include "tests/sim/world/version_checker.h"

namespace keyway::sim {

// The clients, as far as the cluster needs them.
class Clients {
 public:
  virtual ~Clients() = default;
  virtual void OnNodeDown(size_t slot) = 0;
  virtual void BeginSettle() = 0;
  virtual bool IsSettled() const = 0;
  virtual std::string Unsettled() const = 0;
};

class Cluster final : public World {
 public:
  Cluster(uint64_t seed, const Swarm& swarm, bool trace_text);
  ~Cluster() override;

  // The whole life. Returns "" or what is wrong. `clients` may come later than the cluster; must not be null.
  std::string Run(Clients* clients);

  // ---- for tests that drive it themselves ----
  void StartAll();
  // Starts one process; false if it does not come up. It is not started again then.
  bool StartAlone(size_t slot);
  // From its next start on, the machine runs the release.
  void InstallRelease(size_t slot, const core::Release& release);
  // The process dies, and its machine with it if the power is lost.
  void KillMachine(size_t slot, bool power_loss);
  void PlanRestart(size_t slot, uint64_t delay_ns);
  // An orderly end of the process, and a new start after a while.
  void StopMachine(size_t slot, uint64_t restart_ns);
  // Runs until `until_ns`, or `done` holds, or something is wrong. Returns whether `done` holds.
  bool RunUntil(uint64_t until_ns, const std::function<bool()>& done);
  SimNode& node(size_t slot) { return *nodes_[slot]; }
  SimNetwork& network() { return network_; }
  Scheduler& scheduler() { return scheduler_; }
  void SetClients(Clients* clients) { clients_ = clients; }
  // Whether all members are up, equal, and have applied everything.
  bool IsTogether(std::string* why) const;

  // The clients are gone: what is under way to them is dropped.
  void StopDelivering();

  // A test has the member removed: it may end because of that.
  void AllowRemoval(size_t slot) { machines_[slot].may_be_removed = true; }
  // It runs releases that cannot work together: the same. The member is started again and again.
  void AllowStopForRelease(size_t slot) { machines_[slot].may_stop_for_release = true; }
  // It has damaged what the member's disk holds: the same.
  void AllowDamage(size_t slot) { machines_[slot].is_damaged = true; }
  // After Run(); the clients hear nothing more. "" or what was wrong.
  std::string DamageMostAtLast();

  const std::string& failure() const { return failure_; }
  void Fail(std::string why);
  uint64_t trace_hash() const { return trace_.hash(); }
  uint64_t faults() const { return faults_; }
  const RaftChecker& raft_checker() const { return raft_checker_; }
  // When something happened that may make a lease live longer.
  const std::vector<int64_t>& disturbances_ns() const { return disturbances_ns_; }

  // ---- World ----
  int64_t now_ns() const override { return static_cast<int64_t>(scheduler_.now_ns()); }
  void CallAt(int64_t time_ns, std::function<void()> call) override;
  size_t node_count() const override { return nodes_.size(); }
  bool IsUp(size_t node) const override;
  void Submit(size_t node, kw_request* request) override;
  uint64_t WatchOpen(size_t node, const kw_watch& watch) override;
  void WatchCredit(size_t node, uint64_t watch_id, uint64_t bytes) override;
  void WatchProgress(size_t node, const kw_watch_sink* sink, const uint64_t* ids, size_t count,
                     void* ctx) override;
  void WatchClose(size_t node, uint64_t watch_id) override;

 private:
  // A machine's part in the cluster.
  enum class Role : uint8_t {
    kSpare,    // Empty.
    kMember,   // Has data; runs, or will again.
    kJoining,  // Was added; waits to be named. Its data may be lost without harm.
    kGone,     // Its data is of no use; to be removed by the operator.
  };
  struct Machine {
    Role role = Role::kSpare;
    uint64_t member_id = 0;
    bool is_founder = false;       // Of the first configuration, with its first data.
    bool is_damaged = false;       // At rest, by us.
    uint64_t installed_index = 0;  // Of the last snapshot that its engine got.
    // What it had acknowledged when we emptied its directory, or set it back.
    std::shared_ptr<const LogShadow> lost_log;
    uint64_t lost_snapshot =
        0;  // The index of the last one that it had then; its log may not have begun there yet.
    bool is_set_back = false;
    bool was_sole_voter = false;                // When it last ran.
    core::FrameHeader last_frame;               // That it has sent.
    std::shared_ptr<const SimNode::Copy> copy;  // Of its data directory, some time ago.
    bool is_leaving = false;                    // The operator wants it out.
    bool may_be_removed = false;                // It has asked for that.
    bool is_told = false;                       // The member itself knows that it was removed.
    bool knows_itself = false;                  // As a member: it has the log up to there.
    int removal_tries = 0;
    int joining_tries = 0;
    bool stays_down = false;  // In the end.
    bool restart_planned = false;
    core::Release release, started_release;  // The installed one, and that of the last start.
    bool may_stop_for_release = false;
  };
  // Since when a leader's log has not become durable any further.
  struct Stall {
    uint64_t durable = 0, since_ns = 0;
    // When it last handed over, and how much longer it may wait by now: it doubles each time.
    uint64_t left_ns = 0, patience = 1;
  };
  // Since when a leader leads in a term that is over.
  struct Outdated {
    uint64_t term = 0, since_ns = 0;
  };
  // What a leader has sent to a member since all is well.
  struct Sent {
    uint64_t term = 0, since_ns = 0;
    uint64_t first_index = 0, last_index = 0;  // The stretch that holds the latest of them.
    uint64_t entries = 0, repeated = 0;
  };
  struct ClientCall;
  struct Sink;

  // ---- cluster.cc ----
  void StartMachine(size_t slot);
  static bool IsAlone(const raft::Raft& raft);
  static bool IsReplaying(const raft::Raft& raft);
  // Some keep their data over a restart, and some do not.
  bool HasMixedStores() const {
    return swarm_.volatile_stores != 0 && swarm_.volatile_stores < nodes_.size();
  }
  void OnTurned(size_t slot);
  void OnDied(size_t slot);
  void Explain(size_t slot);
  void Retire(size_t slot);
  // By the operator, or by the leader itself.
  bool MayBeRemoved(const Machine& machine) const {
    return machine.may_be_removed || swarm_.remove_after_ms != 0;
  }
  // Something that may make a lease live longer happens now, and lasts.
  void Disturb(uint64_t for_ns = 0);
  uint64_t CatchUpNs() const;
  void Settle();
  void OnSend(size_t slot, const kw_frame& frame);
  void CheckStall(size_t slot);
  void OnHandOver(size_t slot);
  void CheckTerm(size_t slot);
  void CheckLost(size_t slot);
  bool IsCalmBut(size_t slot) const;
  const LogShadow* LogOf(uint64_t member) const;
  // ---- cluster_clients.cc ----
  void DropDeliveries(size_t slot);
  // ---- cluster_faults.cc ----
  void PlanFaults();
  void Every(uint64_t mean_ns, std::function<void()> fault);
  bool RandomRunning(size_t* slot);
  void Partition();
  void SlowLink();
  void ChangeClock();
  void DiskError();
  void Mute(size_t slot, uint64_t duration_ns);
  void DamageSnapshot(size_t slot, std::string* frame);
  void HangLeaderLog();
  void SlowDisk();
  void Damage();
  bool IsRememberedByAll(size_t slot) const;
  std::string EmptyDirectory(size_t slot);
  void EndFaults();
  void CutAllButAQuorum();
  // ---- cluster_draws.cc ----
  void FailInstall(uint64_t member);
  void OnInstalled(size_t slot);
  void OnRemoved(size_t slot);
  bool ComesTogether();
  void RemoveLeaderAtLast();
  void SlowAllLogs();
  void SetBackAtLast();
  void SpeakAsStranger();
  std::string StrangersWords(core::FrameKind* kind, uint64_t id, const core::Core& to);
  void CheckGoodput(size_t slot, Reader message);
  // ---- cluster_mishaps.cc ----
  void AddWhereNobodyIs();
  void AddVoterAtLast();
  void SpeakAsMad();
  bool DamageRecord(size_t slot);
  bool IsStoreSound(size_t slot);
  // ---- cluster_reads.cc ----
  bool IsResponsive(size_t slot, size_t leader) const;
  bool HasHealthyDisks(size_t slot) const;
  ReadChecker::Conditions FindReadConditions(size_t slot) const;
  void CheckReads(size_t slot);
  // ---- cluster_releases.cc ----
  void SwitchRelease(size_t slot, const core::Release& release, uint64_t restart_ns);
  void ChangeRelease();
  void UpgradeAll();
  bool UpgradeIfRefused(size_t slot);
  // ---- cluster_settings.cc ----
  void ChangeSetting();
  void CheckSettings(size_t slot);
  // ---- cluster_sites.cc ----
  void SetSitePolicy(size_t slot, core::MemberPolicy* policy) const;
  void TakeSiteStep(const Membership& membership);
  // ---- cluster_operator.cc ----
  struct MemberCall;
  struct HashCall;
  void Operate();
  void MoveLeader(size_t slot);
  void MoveLeaderAndBack();
  void MoveLeaderToSlow();
  void MoveLeaderTo(size_t slot, uint64_t delay_ns);
  void CompareHashes();
  void TakeStep(const Membership& membership);
  // `slot`: at whose URL, for a member that is added or updated; one too many: at one that cannot be.
  void Ask(uint16_t kind, uint64_t id, size_t slot, bool is_learner,
           std::function<void(int32_t code, uint64_t new_id)> done);
  const Membership* KnownMembership() const;
  void FollowMembership(const Membership& membership);
  bool KnowsNobody(size_t slot, const Membership& membership) const;
  bool AllHealthy() const;

  const uint64_t seed_;
  const Swarm swarm_;
  Trace trace_;
  Scheduler scheduler_;
  Random random_;
  SimNetwork network_;
  RaftChecker raft_checker_;
  ReadChecker read_checker_;
  VersionChecker version_checker_;
  SettingsChecker settings_checker_;
  std::vector<std::unique_ptr<SimNode>> nodes_;
  std::vector<Machine> machines_;
  std::vector<Stall> stalls_;
  std::vector<Outdated> outdated_;
  std::map<std::pair<size_t, uint64_t>, Sent> sent_;  // By leader's slot and member.
  std::function<const LogShadow*(uint64_t)> log_of_;
  Clients* clients_ = nullptr;
  bool chaos_ = false;  // Faults may happen.
  bool removes_at_last_ = false;
  bool slows_all_ = false;  // The logs of all members are slow.
  bool settling_ = false;
  std::string failure_;
  uint64_t faults_ = 0;
  std::vector<int64_t> disturbances_ns_;

  // Clients.
  uint64_t next_delivery_ = 1, next_watch_ = 1;
  std::vector<std::map<uint64_t, std::function<void(bool)>>> deliveries_;  // By slot; true: hand over.
  std::vector<std::unique_ptr<Sink>> sinks_;

  // Operator.
  std::map<uint64_t, std::unique_ptr<MemberCall>> member_calls_;
  uint64_t removal_possible_until_ns_ = 0;  // The last one that was asked for may still happen.
  uint64_t next_member_call_ = 1;
  bool wants_west_ = false;  // The site that the operator switches over to.
  std::deque<SettingChange> setting_changes_;
  std::map<uint64_t, std::unique_ptr<HashCall>> hash_calls_;
  std::map<std::pair<int64_t, int64_t>, uint32_t> hashes_;  // Of a revision, after a compaction.
  std::map<uint64_t, LogShadow> retired_;  // Members whose data is gone, and what they had acknowledged.
};

}  // namespace keyway::sim
