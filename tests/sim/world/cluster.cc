// SPDX-License-Identifier: Apache-2.0
#include "tests/sim/world/cluster.h"

#include <algorithm>

#include "kernel/raft/quorum.h"
#include "kernel/raft/wire.h"
#include "kernel/replica/peers/peer_wire.h"
#include "tests/sim/world/cluster_internal.h"

namespace keyway::sim {

Cluster::Cluster(uint64_t seed, const Swarm& swarm, bool trace_text)
    : seed_(seed),
      swarm_(swarm),
      trace_(trace_text),
      random_(seed),
      network_(&scheduler_, &trace_, random_.Next(), swarm.voters + swarm.spares),
      raft_checker_(swarm.voters + swarm.spares),
      read_checker_(swarm.voters + swarm.spares),
      deliveries_(swarm.voters + swarm.spares) {
  const size_t slots = swarm.voters + swarm.spares;
  SimNode::Services services;
  services.scheduler = &scheduler_;
  services.trace = &trace_;
  services.network = &network_;
  SimNode::Hooks hooks;
  hooks.turned = [this](size_t slot) { OnTurned(slot); };
  hooks.applied = [this](size_t slot, uint64_t index) {
    if (nodes_[slot]->core() != nullptr) raft_checker_.OnApplied(slot, *nodes_[slot]->core(), index);
  };
  hooks.entry = [this](size_t slot, uint64_t index, uint64_t term, uint64_t before, uint32_t crc) {
    raft_checker_.OnEntry(slot, index, term, before, crc);
  };
  hooks.configuration = [this](size_t slot, uint64_t index, uint64_t term) {
    if (nodes_[slot]->core() != nullptr)
      raft_checker_.OnConfiguration(slot, *nodes_[slot]->core(), index, term);
  };
  network_.on_send = [this](size_t slot, const kw_frame& frame) { OnSend(slot, frame); };
  network_.on_stall = [this](uint64_t stall_ns) { Disturb(stall_ns); };
  if (swarm.damage_ns != 0) {
    network_.change_bulk = [this](size_t slot, std::string* frame) { DamageSnapshot(slot, frame); };
  }
  network_.paused_until_ns = [this](size_t slot) { return nodes_[slot]->paused_until_ns(); };
  hooks.loss = [this](size_t slot, uint64_t base_index) {
    Fail("node " + std::to_string(slot + 1) + " drops acknowledged entries behind " +
         std::to_string(base_index) + ", which it has");
  };
  hooks.stalled = [this] { Disturb(); };
  hooks.died = [this](size_t slot) { OnDied(slot); };
  log_of_ = [this](uint64_t member) { return LogOf(member); };
  machines_.resize(slots);
  stalls_.resize(slots);
  outdated_.resize(slots);
  for (size_t slot = 0; slot < slots; ++slot) {
    const bool fleeting = swarm.mixed_engines && slot % 2 == 1;
    nodes_.push_back(std::make_unique<SimNode>(
        slot, services, hooks, fleeting ? SimStore::Engine::kFleeting : SimStore::Engine::kPinned,
        swarm.segment_bytes, random_.Next()));
    nodes_.back()->timing = swarm.timing;
    if (slot < swarm.volatile_stores) nodes_.back()->store().SetVolatile();
    nodes_.back()->store().on_applied = [this, slot](std::string_view bytes, bool is_log_old,
                                                     bool is_installed) {
      std::optional<core::Applied> applied = core::DecodeApplied(bytes);
      if (!applied.has_value()) return;
      version_checker_.OnStored(*applied);
      const core::Core* core = nodes_[slot]->core();
      if (core != nullptr && core->is_incomplete()) applied->compacted = false;  // Known to differ.
      uint64_t& installed = machines_[slot].installed_index;
      if (is_installed) installed = applied->index;
      if (is_log_old && applied->index > installed && swarm_.install_crash_ppm != 0) {
        Fail("node " + std::to_string(slot + 1) + " has applied entry " + std::to_string(applied->index) +
             " of its log, but still takes the log for older than the snapshot of " +
             std::to_string(installed));
      }
      if (!nodes_[slot]->store().AreRecordsWithinBound(*applied)) {
        Fail("node " + std::to_string(slot + 1) + " has more records at entry " + std::to_string(applied->index) +
             " than a backup would announce");
      }
      raft_checker_.OnStored(slot, *applied, is_log_old ? nullptr : &nodes_[slot]->log_record().acknowledged);
    };
  }
  network_.faults = swarm.links;
  for (size_t slot = 0; slot < swarm.voters; ++slot) {
    machines_[slot].role = Role::kMember;
    machines_[slot].is_founder = true;
    if (swarm.release_ns != 0) InstallRelease(slot, MakeOldRelease(swarm.first_cluster_version));
  }
}

Cluster::~Cluster() {
  for (size_t slot = 0; slot < nodes_.size(); ++slot) {
    DropDeliveries(slot);
    nodes_[slot]->Kill(false);
  }
}

void Cluster::Fail(std::string why) {
  if (!failure_.empty()) return;
  failure_ = std::move(why);
  trace_.Note(scheduler_.now_ns(), 0, "FAILED: " + failure_);
}

// ---- life of a machine -----------------------------------------------------------------------------------

void Cluster::StartMachine(size_t slot) {
  Machine& machine = machines_[slot];
  SimNode& node = *nodes_[slot];
  if (machine.role == Role::kSpare || machine.role == Role::kGone || machine.stays_down) return;
  if (node.is_running() || !failure_.empty()) return;
  if (!StartAlone(slot)) OnDied(slot);
}

bool Cluster::StartAlone(size_t slot) {
  Machine& machine = machines_[slot];
  SimNode& node = *nodes_[slot];
  if (machine.role == Role::kSpare) machine.role = Role::kJoining;  // By a test.
  core::CoreConfig config;
  config.name = "n" + std::to_string(slot + 1);
  config.cluster_token = "sim";
  config.join_existing = !machine.is_founder;
  for (size_t other = 0; other < nodes_.size(); ++other) {
    // Who joins believes only those that it is configured with.
    if (!machine.is_founder || other < swarm_.voters) {
      config.initial_members.push_back({"n" + std::to_string(other + 1), {SimNetwork::UrlOf(other)}});
    }
  }
  config.advertise_client_urls = {"http://n" + std::to_string(slot + 1) + ":2379"};
  config.tick_ms = swarm_.tick_ms;
  config.election_ticks = swarm_.election_ticks;
  config.cache_bytes = swarm_.cache_bytes;
  config.log_entries_kept = swarm_.log_entries_kept;
  config.digest_interval_ms = swarm_.digest_interval_ms;
  config.steps.log_entries_per_truncation = swarm_.log_entries_per_truncation;
  config.steps.snapshot_chunk_bytes = swarm_.snapshot_chunk_bytes;
  config.steps.inflight_messages_max = swarm_.inflight_messages_max;
  config.steps.compact_keys_per_turn = swarm_.compact_keys_per_turn;
  config.steps.apply_keys_per_turn = swarm_.apply_keys_per_turn;
  config.steps.read_keys_per_turn = swarm_.read_keys_per_turn;
  config.steps.append_bytes_per_turn =
      64 * swarm_.read_keys_per_turn;  // A few entries where slices are small.
  config.steps.store_ops_per_call = 4 * swarm_.compact_keys_per_turn;
  config.steps.compact_deletes_per_batch = 4 * swarm_.compact_keys_per_turn;
  config.steps.compact_runs_per_batch = 2 * swarm_.compact_keys_per_turn;
  config.steps.compact_deletes_per_sort = 7 * swarm_.compact_keys_per_turn;
  config.steps.compact_deletes_max = 16 * swarm_.compact_keys_per_turn;
  config.steps.watch_changes_per_slice = swarm_.watch_changes_per_slice;
  config.steps.history_revisions_per_read = swarm_.history_revisions_per_read;
  config.index_checkpoint_after = swarm_.index_checkpoint_after;
  config.steps.index_segment_bytes = swarm_.index_segment_bytes;
  // Members differ in this, and a few dozen keys make a tree of several levels.
  if (swarm_.index_checkpoint_after != 0) config.steps.index_fanout = static_cast<uint32_t>(4 + slot);
  config.recent_bytes = swarm_.recent_bytes;
  config.memory.held_entries_bytes_max = swarm_.held_entries_bytes_max;
  // Some members then write the records of a delete to the engine before they have applied the whole entry.
  if (swarm_.apply_keys_per_turn <= 15 && slot % 2 == 1) config.memory.unstored_bytes_max = 1024;
  config.steps.lease_checkpoint_s_min = 1;
  config.policy.promote_after_ms = swarm_.promote_after_ms;
  config.policy.remove_after_ms = swarm_.remove_after_ms;
  config.policy.finalize_after_ms = swarm_.finalize_after_ms;
  config.policy.release = machine.started_release = machine.release;
  config.policy.log_retention_bytes = swarm_.log_retention_bytes;
  config.policy.learners_max = std::max<size_t>(swarm_.read_replicas, 1);
  config.policy.is_read_replica = swarm_.read_replicas != 0 && !machine.is_founder;
  SetSitePolicy(slot, &config.policy);
  config.store_name = "the sim store";
  if (chaos_ && random_.Chance(swarm_.crash_in_recovery_ppm)) node.DieAtCall(random_.Between(1, 40));
  raft_checker_.OnStart(slot);
  read_checker_.OnStart(slot);
  sent_.clear();  // The node may have lost entries, even if no leader sent it an append while it was down.
  const bool up = node.Start(std::move(config));
  // A read that the simulator itself has failed says nothing about what the node wrote.
  const bool is_injected = node.checkpoint_damage().ends_with("injected failure");
  if (!node.checkpoint_damage().empty() && !machine.is_damaged && !is_injected) {
    Fail("node " + std::to_string(slot + 1) +
         " has written a bad index checkpoint: " + node.checkpoint_damage());
  }
  if (const std::string violation = node.log_violation(); !violation.empty()) {
    Fail("node " + std::to_string(slot + 1) + ": " + violation);
  }
  if (up && node.core()->member_id() != 0) machine.member_id = node.core()->member_id();
  return up;
}

void Cluster::KillMachine(size_t slot, bool power_loss) {
  DropDeliveries(slot);
  if (const core::Core* core = nodes_[slot]->core(); core != nullptr && core->raft() != nullptr) {
    machines_[slot].was_sole_voter = core->raft()->configuration().voters.size() == 1;
  }
  nodes_[slot]->Kill(power_loss);
  // The copy of a sole voter elects itself before any other member can refuse it.
  if (swarm_.sets_back && chaos_ && random_.Coin() && !machines_[slot].was_sole_voter) {
    machines_[slot].copy = std::make_shared<const SimNode::Copy>(nodes_[slot]->CopyData());
  }
  if (clients_ != nullptr) clients_->OnNodeDown(slot);
  Disturb();
}

void Cluster::PlanRestart(size_t slot, uint64_t delay_ns) {
  if (machines_[slot].restart_planned) return;
  machines_[slot].restart_planned = true;
  scheduler_.After(delay_ns, [this, slot] {
    machines_[slot].restart_planned = false;
    StartMachine(slot);
  });
}

// Whether it leads, and commits nothing before a snapshot has arrived, since others are away.
bool Cluster::IsAlone(const raft::Raft& raft) {
  if (raft.role() != raft::Role::kLeader) return false;
  size_t able = 1;
  bool in_snapshot = false;
  for (const raft::PeerProgress& peer : raft.progress()) {
    if (peer.is_learner) continue;
    in_snapshot |= peer.in_snapshot;
    if (peer.recently_active && !peer.in_snapshot) ++able;
  }
  return in_snapshot && able < raft::QuorumSize(raft.configuration().voters.size());
}

// Whether it leads, and still applies what came before its term: that takes long where reads are slow and the
// store has kept nothing. Its leases count from then on.
bool Cluster::IsReplaying(const raft::Raft& raft) {
  return raft.committed_in_term() && raft.TermAt(raft.applied_index()) != raft.term();
}

void Cluster::OnTurned(size_t slot) {
  const core::Core* core = nodes_[slot]->core();
  Machine& machine = machines_[slot];
  if (core->member_id() != 0) machine.member_id = core->member_id();
  if (machine.role == Role::kJoining && core->raft() != nullptr && core->raft()->applied_index() > 0) {
    machine.role = Role::kMember;
    Disturb();
  }
  if (!machine.knows_itself) {
    machine.knows_itself = core->membership().Find(core->member_id()) != nullptr;
    // It may be needed since it was added, and on a slow link it takes long until it has the log.
    if (machine.knows_itself || swarm_.links.bytes_per_s != 0) Disturb();
  }
  if (core->failed() && !core->HoldsNothing()) {
    Fail("node " + std::to_string(slot + 1) + " has failed, and keeps its clients waiting");
  }
  const uint64_t terms = raft_checker_.terms();
  raft_checker_.OnTurn(slot, *core, nodes_[slot]->log_record().acknowledged, log_of_);
  if (raft_checker_.terms() != terms) Disturb();  // A new leader.
  if (core->raft() != nullptr && (IsAlone(*core->raft()) || IsReplaying(*core->raft()))) Disturb();
  if (!raft_checker_.violation().empty()) Fail(raft_checker_.violation());
  version_checker_.OnTurn(*core, machine.started_release);
  if (!version_checker_.violation().empty()) Fail(version_checker_.violation());
  if (swarm_.removes_leader && !machine.is_told && core->membership().IsRemoved(core->member_id())) {
    machine.is_told = true;
    scheduler_.After(0, [this, slot] { OnRemoved(slot); });
  }
  CheckSettings(slot);
  CheckStall(slot);
  CheckTerm(slot);
  CheckReads(slot);
  CheckLost(slot);
}

// What Raft promises to others must be durable by then. And faults that belong to a message.
void Cluster::OnSend(size_t slot, const kw_frame& frame) {
  version_checker_.OnFrame(ToView(frame.head), scheduler_.now_ns());
  const bool is_bulk = frame.lane != KW_LANE_CONTROL;
  const bool is_watched =
      swarm_.install_error_ppm != 0 || swarm_.links.bytes_per_s != 0 || swarm_.mad_ns != 0;
  if (nodes_[slot]->core() == nullptr || (is_bulk && !is_watched)) return;
  Reader reader(ToView(frame.head));
  core::FrameHeader header;
  if (!core::DecodeFrameHeader(&reader, &header)) return;
  machines_[slot].last_frame = header;
  if (header.kind == core::FrameKind::kSnapshotChunk) return FailInstall(header.to);
  if (swarm_.links.bytes_per_s != 0 && header.kind == core::FrameKind::kRaft) CheckGoodput(slot, reader);
  if (is_bulk) return;
  if (header.kind == core::FrameKind::kSnapshotAck && chaos_) {
    const uint64_t index = reader.Fixed64(), chunk = reader.Fixed64();
    if (index != 0 && chunk == UINT64_MAX) OnInstalled(slot);
    return;
  }
  if (header.kind != core::FrameKind::kRaft) return;
  const std::string_view rest = reader.Raw(reader.remaining());
  const auto kind = rest.empty() ? raft::MessageKind::kHeartbeat : static_cast<raft::MessageKind>(rest[0]);
  if (kind == raft::MessageKind::kTimeoutNow) OnHandOver(slot);
  if (kind == raft::MessageKind::kTimeoutNow && chaos_ && swarm_.partition_ns != 0 &&
      random_.Chance(400'000)) {
    // Who is to lead begins a term that nobody hears of.
    for (size_t to = 0; to < nodes_.size(); ++to) {
      if (machines_[to].member_id == header.to && machines_[to].role == Role::kMember) {
        Mute(to, random_.Between(200, 6000) * kMillisecond);
      }
    }
  }
  if (kind != raft::MessageKind::kVoteResponse && kind != raft::MessageKind::kAppendResponse) return;
  const std::optional<raft::Message> message = raft::DecodeMessage(rest);
  if (!message.has_value()) return;
  raft_checker_.OnMessage(slot, *nodes_[slot]->core(), *message, nodes_[slot]->log_record().acknowledged);
}

// A leader whose disk hangs must hand over, if the others are well (reliability R7).
void Cluster::CheckStall(size_t slot) {
  Stall& stall = stalls_[slot];
  const raft::Raft* raft = nodes_[slot]->core()->raft();
  const bool is_stalled = raft != nullptr && raft->role() == raft::Role::kLeader &&
                          raft->durable_index() < raft->last_index() &&
                          raft->configuration().voters.size() > 1;
  const uint64_t now = scheduler_.now_ns();
  const uint64_t durable = is_stalled ? raft->durable_index() : 0;
  const int64_t disturbed_ns = disturbances_ns_.empty() ? 0 : disturbances_ns_.back();
  if (!is_stalled || durable != stall.durable || disturbed_ns > static_cast<int64_t>(stall.since_ns) ||
      !IsCalmBut(slot)) {
    stall.durable = durable;
    stall.since_ns = now;
    return;
  }
  const uint64_t election_ns = swarm_.election_ticks * swarm_.tick_ms * kMillisecond;
  const bool is_forgotten = stall.left_ns == 0 || now > stall.left_ns + 60'000 * kMillisecond;
  if (now < stall.since_ns + (is_forgotten ? 1 : stall.patience) * 5 * election_ns) return;
  Fail("node " + std::to_string(slot + 1) + " leads although its disk hangs since " +
       std::to_string((now - stall.since_ns) / kMillisecond) + " ms");
}

void Cluster::OnHandOver(size_t slot) {
  Stall& stall = stalls_[slot];
  const uint64_t now = scheduler_.now_ns();
  if (stall.left_ns != 0 && now < stall.left_ns + 1000 * kMillisecond) return;  // The message is sent again.
  const bool is_forgotten = stall.left_ns == 0 || now > stall.left_ns + 60'000 * kMillisecond;
  stall.patience = is_forgotten ? 2 : stall.patience * 2;
  stall.left_ns = now;
}

// A leader must hear soon of a member whose term is newer: that one does not listen to it any more
// (reliability R6).
void Cluster::CheckTerm(size_t slot) {
  const raft::Raft* raft = nodes_[slot]->core()->raft();
  if (raft == nullptr || raft->role() != raft::Role::kLeader) return;
  Outdated& outdated = outdated_[slot];
  const uint64_t now = scheduler_.now_ns();
  bool is_over = false;
  for (size_t other = 0; other < nodes_.size() && !is_over; ++other) {
    const core::Core* core = nodes_[other]->core();
    if (core == nullptr || core->raft() == nullptr || machines_[other].role != Role::kMember) continue;
    is_over = core->raft()->term() > raft->term();
  }
  const int64_t disturbed_ns = disturbances_ns_.empty() ? 0 : disturbances_ns_.back();
  if (!is_over || outdated.term != raft->term() || disturbed_ns > static_cast<int64_t>(outdated.since_ns) ||
      !IsCalmBut(slot)) {
    outdated = {raft->term(), now};
    return;
  }
  const uint64_t election_ns = swarm_.election_ticks * swarm_.tick_ms * kMillisecond;
  // Frames may stall for seconds, there and back.
  const uint64_t bound_ns = (network_.faults.stall_ppm != 0 ? 10 : 4) * election_ns;
  if (now < outdated.since_ns + bound_ns) return;
  Fail("node " + std::to_string(slot + 1) + " leads in term " + std::to_string(raft->term()) +
       ", although a member has known a newer one since " +
       std::to_string((now - outdated.since_ns) / kMillisecond) + " ms");
}

// A member whose directory was emptied may go on to hear the others until one has told it; a snapshot may come
// first. But nobody listens to it: no leader takes an acknowledgement that its first directory has not given. One
// with an older copy may catch up; until then its votes do not count. For votes see RaftChecker.
void Cluster::CheckLost(size_t slot) {
  const raft::Raft* raft = nodes_[slot]->core()->raft();
  for (size_t other = 0; other < nodes_.size(); ++other) {
    Machine& machine = machines_[other];
    const LogShadow* log = machine.lost_log.get();
    if (log == nullptr || raft == nullptr) continue;
    if (machine.is_set_back) {
      const LogShadow& now = nodes_[other]->log_record().acknowledged;
      const auto last = [](const LogShadow& of) {
        return std::pair(of.entries.empty() ? of.base_term : of.entries.back().term, of.last_index());
      };
      if (now.hard_state.term >= log->hard_state.term && last(now) >= last(*log)) machine.lost_log = nullptr;
      continue;
    }
    if (raft->role() != raft::Role::kLeader) continue;
    if (log->hard_state.term > raft->term()) continue;  // What it told this leader is not known any more.
    const uint64_t last = std::max(log->last_index(), machine.lost_snapshot);
    const uint64_t told = log->hard_state.term == raft->term() ? last : 0;
    for (const raft::PeerProgress& peer : raft->progress()) {
      if (peer.id != machine.member_id || peer.match_index <= told) continue;
      Fail("node " + std::to_string(other + 1) + " takes part again after its directory was emptied");
    }
  }
}

// Whether nothing is wrong with the network and the other members.
bool Cluster::IsCalmBut(size_t slot) const {
  if (!network_.IsWhole() || slows_all_) return false;
  for (size_t other = 0; other < nodes_.size(); ++other) {
    const SimNode& node = *nodes_[other];
    if (node.clock_rate_ppm() != 1'000'000 || node.is_paused()) return false;
    if (other == slot || machines_[other].role == Role::kSpare) continue;
    if (machines_[other].role != Role::kMember || !IsUp(other)) return false;
    if (node.slow_factor != 1 ||
        std::max(node.disks_hang_until_ns, node.log_hangs_until_ns) > scheduler_.now_ns())
      return false;
  }
  return true;
}

const LogShadow* Cluster::LogOf(uint64_t member) const {
  for (size_t slot = 0; slot < nodes_.size(); ++slot) {
    if (machines_[slot].member_id == member && machines_[slot].role != Role::kSpare) {
      // What was acknowledged before counts: others may rely on it.
      if (machines_[slot].lost_log != nullptr) return machines_[slot].lost_log.get();
      return &nodes_[slot]->log_record().acknowledged;
    }
  }
  const auto retired = retired_.find(member);
  return retired == retired_.end() ? nullptr : &retired->second;
}

// A process died at a call, has failed, or did not start.
void Cluster::OnDied(size_t slot) {
  SimNode& node = *nodes_[slot];
  const bool at_call = node.dying();
  const std::string why = node.failure();
  const bool had_fault = node.had_fault();
  KillMachine(slot, random_.Chance(swarm_.power_loss_ppm));
  if (!at_call && !had_fault) {
    Explain(slot);
  } else if (!at_call) {
    trace_.Note(scheduler_.now_ns(), slot + 1, "stopped cleanly: " + why);
  }
  const uint64_t delay = random_.Between(50, chaos_ ? 4000 : 500) * kMillisecond;
  if (machines_[slot].role == Role::kMember || machines_[slot].role == Role::kJoining)
    PlanRestart(slot, delay);
}

// It stopped by itself, and no fault of this life explains it.
void Cluster::Explain(size_t slot) {
  Machine& machine = machines_[slot];
  const std::string& why = nodes_[slot]->failure();
  const auto says = [&](const char* text) { return why.find(text) != std::string::npos; };
  const bool is_removed = nodes_[slot]->failure_reason() == FailureReason::kRemoved;
  if (is_removed && MayBeRemoved(machine)) return Retire(slot);
  if (UpgradeIfRefused(slot)) return;
  // Who joins may hear of the machine's earlier life from a member that lags: it tries again, from empty.
  if (machine.role == Role::kJoining && ++machine.joining_tries < 50) return nodes_[slot]->Wipe();
  if (machine.is_damaged) {
    // What it says must name what is wrong; then it is for the operator to replace it.
    const bool named = says("damage") || says("corrupt") || says("digest") || says("is missing") ||
                       says("checksum") || says("under another name") || says("cannot be decoded") ||
                       says("impossible") || says("another data directory") || says("older copy") ||
                       says("unreadable") ||
                       // Of a time when it had not joined yet, and another one was at its address.
                       (machine.lost_log != nullptr && is_removed);
    if (named) {
      machine.role = Role::kGone;
      return;
    }
  }
  Fail("node " + std::to_string(slot + 1) + " stopped: " + why);
}

// No longer a member: the machine is emptied, for another one.
void Cluster::Retire(size_t slot) {
  if (const LogShadow* log = LogOf(machines_[slot].member_id)) retired_[machines_[slot].member_id] = *log;
  nodes_[slot]->Wipe();
  const bool planned = machines_[slot].restart_planned;
  machines_[slot] = {};
  machines_[slot].restart_planned = planned;
}

void Cluster::Disturb(uint64_t for_ns) {
  disturbances_ns_.push_back(now_ns());
  if (for_ns == 0) return;
  const uint64_t step_ns = std::min(for_ns, kSecond);
  scheduler_.After(step_ns, [this, rest_ns = for_ns - step_ns] { Disturb(rest_ns); });
}

// ---- the whole life --------------------------------------------------------------------------------------

void Cluster::StartAll() {
  for (size_t slot = 0; slot < nodes_.size(); ++slot) StartMachine(slot);
}

bool Cluster::RunUntil(uint64_t until_ns, const std::function<bool()>& done) {
  while (failure_.empty()) {
    if (done && done()) return true;
    if (!scheduler_.RunOne(until_ns)) break;
  }
  return failure_.empty() && done && done();
}

std::string Cluster::Run(Clients* clients) {
  clients_ = clients;
  chaos_ = true;
  PlanFaults();
  RunUntil(scheduler_.now_ns() + swarm_.chaos_ns, nullptr);
  if (failure_.empty()) Settle();
  return failure_;
}

// What slow links and slow reads of the engine need at most for all that was written.
uint64_t Cluster::CatchUpNs() const {
  uint64_t entries = 0;
  for (const auto& node : nodes_) {
    const bool has_log = node->is_running() && node->core()->raft() != nullptr;
    if (has_log) entries = std::max(entries, node->core()->raft()->last_index());
  }
  const uint64_t watch_ns = entries / swarm_.history_revisions_per_read * swarm_.timing.read_max_ns;
  if (swarm_.links.bytes_per_s == 0) return watch_ns;
  // Twice: one half may have been sent in vain.
  return watch_ns + 2 * entries * swarm_.value_bytes_max / swarm_.links.bytes_per_s * kSecond;
}

void Cluster::Settle() {
  chaos_ = false;
  settling_ = true;
  UpgradeAll();
  EndFaults();
  // Members that are replaced meanwhile would change what a quorum is.
  const bool is_steady = swarm_.member_ns == 0 && swarm_.damage_ns == 0;
  if (swarm_.heal_links_late && is_steady && failure_.empty()) CutAllButAQuorum();
  if (swarm_.hangs_leader_log && is_steady && failure_.empty()) HangLeaderLog();
  if (swarm_.removes_leader && random_.Coin() && failure_.empty()) RemoveLeaderAtLast();
  if (swarm_.makes_mistakes && failure_.empty()) AddVoterAtLast();
  if (swarm_.sets_back && failure_.empty()) SetBackAtLast();
  if (swarm_.slow_flush_ns != 0 && is_steady && failure_.empty()) SlowAllLogs();
  if (!failure_.empty()) return;
  clients_->BeginSettle();
  const uint64_t settle_ns = swarm_.settle_ns + CatchUpNs();
  const uint64_t deadline = scheduler_.now_ns() + settle_ns;
  bool done = false;
  while (failure_.empty() && scheduler_.now_ns() < deadline && !done) {
    RunUntil(scheduler_.now_ns() + 500 * kMillisecond, nullptr);
    std::string why;
    done = IsTogether(&why) && clients_->IsSettled();
  }
  if (done || !failure_.empty()) return;
  std::string why;
  IsTogether(&why);
  Fail("liveness: " + std::to_string(settle_ns / kSecond) + " s after the last fault: " + why +
       (clients_->IsSettled() ? "" : "; clients: " + clients_->Unsettled()));
}

bool Cluster::IsTogether(std::string* why) const {
  uint64_t commit = 0;
  size_t leaders = 0;
  uint64_t uncommitted = 0;
  for (size_t slot = 0; slot < nodes_.size(); ++slot) {
    if (!nodes_[slot]->is_running() || nodes_[slot]->core()->raft() == nullptr) continue;
    commit = std::max(commit, nodes_[slot]->core()->raft()->commit_index());
    if (nodes_[slot]->core()->raft()->role() != raft::Role::kLeader) continue;
    ++leaders;
    uncommitted = nodes_[slot]->core()->raft()->last_index() - nodes_[slot]->core()->raft()->commit_index();
  }
  if (leaders != 1) {
    *why = std::to_string(leaders) + " leaders";
    return false;
  }
  if (uncommitted != 0) {
    *why = std::to_string(uncommitted) + " entries are not committed";
    return false;
  }
  for (size_t slot = 0; slot < nodes_.size(); ++slot) {
    const Machine& machine = machines_[slot];
    if (machine.role != Role::kMember || machine.stays_down || machine.is_leaving) continue;
    const std::string name = "node " + std::to_string(slot + 1);
    if (!nodes_[slot]->is_running()) {
      *why = name + " is down: " + nodes_[slot]->failure();
      return false;
    }
    const core::Core& core = *nodes_[slot]->core();
    if (core.raft() == nullptr || core.raft()->applied_index() < commit) {
      *why = name + " has applied " +
             std::to_string(core.raft() == nullptr ? 0 : core.raft()->applied_index()) + " of " +
             std::to_string(commit);
      return false;
    }
    if (!core.digest_is_final()) {
      *why = name + " compacts";
      return false;
    }
  }
  return true;
}

}  // namespace keyway::sim
