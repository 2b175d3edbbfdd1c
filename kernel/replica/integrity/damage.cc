// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/integrity/damage.h"

#include <algorithm>
#include <iterator>
#include <utility>
#include <vector>

#include "kernel/replica/membership/replace_hint.h"

namespace keyway::core {
namespace {

// Before a member ends, the others have had time to say that they are damaged, too.
constexpr uint64_t kJudgedAfterTicks = 5;
// A scrub may take a fiftieth of a reader thread's time.
constexpr uint64_t kScrubRestFactor = 50;
// Larger slices need fewer hand-offs between the threads.
constexpr size_t kScrubSliceBytes = 512U << 10, kUrgentScrubSliceBytes = 16U << 20;
constexpr uint64_t kScrubStalledMs = 120'000;

}  // namespace

// ---- what was found --------------------------------------------------------------------------------------

void Damage::Found(std::string what) {
  if (!what_.empty() || parts_.self->failed()) return;
  what_ = std::move(what);
  found_tick_ = parts_.self->ticks;
  Log(parts_.self->logger, KW_LOG_ERROR, "state_damaged", {{"reason", what_}, {"hint", kDamageHint}});
  parts_.peers->SetDamaged(true);
  if (parts_.self->ticks != 0) TellMembers();  // Else there is no connection yet.
}

void Damage::FoundAtStart(std::string what, bool is_incomplete) {
  is_incomplete_ = is_incomplete;
  Found(std::move(what));
}

void Damage::Dispute(std::string what) {
  RestoreDispute(what);
  parts_.engine->WriteMeta(kMetaDisputed, what, [] {});
}

void Damage::RestoreDispute(const std::string& what) {
  disputed_ = what;
  Found(what);
}

void Damage::OnReadError(int32_t code, const std::string& error) {
  const std::string what = parts_.self->config.store_name + " cannot be read: " + error;
  code == KW_DATA_LOSS ? Found(what) : parts_.self->Fail(what, parts_.engine->read_failure_reason());
}

void Damage::OnMissing(int64_t revision) {
  is_apply_stuck_ = true;  // Read again once the engine turns out to be sound.
  Found("revision " + std::to_string(revision) + " is missing from the store");
}

void Damage::Fence(const std::string& reason, const char* what_to_do) {
  parts_.self->Fail("this member fences itself: " + reason + what_to_do, FailureReason::kFenced);
  parts_.engine->WriteMeta(kMetaFenced, reason, [] {});
}

void Damage::FenceLost(uint64_t leader) {
  const raft::Raft& raft = *parts_.raft;
  const uint64_t last = raft.last_index();
  Fence(LostText({raft.TermAt(last).value_or(0), last}, {raft.lost_term(), raft.lost_index()},
                 " to member " + HexId(leader)),
        kOutdatedHint);
}

void Damage::FenceConflict(uint64_t leader) {
  Fence("it has committed entry " + std::to_string(parts_.raft->conflict_index()) + ", but the leader " +
            HexId(leader) + " has another entry there. Another member's disk has lost writes, or its data " +
            "directory is an older copy",
        kConflictHint);
}

// ---- scrub ---------------------------------------------------------------------------------------------

bool Damage::MayStartScrub() const {
  return !is_scrubbing() && !are_scrubs_over_ && parts_.self->now_ms() >= scrub_not_before_ms_;
}

void Damage::StartScrub(bool is_urgent) {
  scrub_.pass.is_urgent |= is_urgent;  // One that is already running hurries.
  if (MayStartScrub()) BeginScrubPass(is_urgent);
}

void Damage::BeginScrubPass(bool is_urgent) {
  parts_.engine->journal().AttachReader();
  scrub_ = {.reader = std::make_shared<Scrubber>(parts_.engine->store()),
            .pass = parts_.self->background->BeginPass(WorkKind::kScrub),
            .follows_damage = !what_.empty()};
  scrub_.pass.is_urgent = is_urgent;
  Set(parts_.self->metrics.scrubs.running, 1);
  ReadScrubSlice();
}

void Damage::ReadScrubSlice() {
  parts_.executor->Run(
      Lane::kSweep,
      [this, reader = scrub_.reader, bytes = scrub_.pass.is_urgent ? kUrgentScrubSliceBytes : kScrubSliceBytes,
       has_newer_view = !parts_.engine->journal().empty()] { reader->Step(bytes, has_newer_view, are_scrubs_over_); },
      [this, started_ns = parts_.self->now_ns] { OnScrubSlice(started_ns); });
}

void Damage::OnScrubSlice(uint64_t started_ns) {
  Self& self = *parts_.self;
  self.background->FinishSlice(&scrub_.pass, started_ns, scrub_.reader->step_bytes());
  scrub_.working_ns += self.now_ns - started_ns;
  SetScrubStalled(false);
  const bool is_void = !scrub_.reader->CountDeletedRecords(&parts_.engine->journal());
  if (is_void && scrub_.reader->result().code == KW_OK && !are_scrubs_over_) {
    return BeginScrubPass(scrub_.pass.is_urgent);
  }
  if (!scrub_.reader->is_done() && !are_scrubs_over_) {
    return self.background->Schedule(scrub_.pass, [this] { ReadScrubSlice(); });
  }
  const std::shared_ptr<Scrubber> reader = std::exchange(scrub_.reader, nullptr);
  parts_.engine->journal().DetachReader();
  // Damage that was found meanwhile needs another scrub, and writes may be waiting for its result.
  const bool may_rest = what_.empty() || scrub_.follows_damage;
  scrub_not_before_ms_ = self.now_ms() + (may_rest ? scrub_.working_ns / 1'000'000 * kScrubRestFactor : 0);
  Set(self.metrics.scrubs.running, 0);
  if (are_scrubs_over_) return;
  Add(self.metrics.scrubs.completed, 1);
  OnScrubbed(reader->result());
}

// It counts ticks, because a pause of the whole process says nothing about the store.
void Damage::WatchScrubProgress() {
  if (!is_scrubbing()) return;
  const uint64_t progress = scrub_.reader->progress();
  scrub_.idle_ticks = std::exchange(scrub_.progress, progress) == progress ? scrub_.idle_ticks + 1 : 0;
  SetScrubStalled(scrub_.idle_ticks * parts_.self->config.tick_ms >= kScrubStalledMs);
}

void Damage::SetScrubStalled(bool is_stalled) {
  if (std::exchange(scrub_.is_stalled, is_stalled) == is_stalled) return;
  Set(parts_.self->metrics.scrubs.stalled, is_stalled ? 1 : 0);
  if (is_stalled) {
    Log(parts_.self->logger, KW_LOG_WARN, "scrub_stalled",
        {{"idle_ms", kScrubStalledMs},
         {"read_bytes", scrub_.pass.read_bytes},
         {"hint", "check the disk of [storage] dir, and whether a hash of the store is running"}});
  } else {
    scrub_.idle_ticks = 0;
    Log(parts_.self->logger, KW_LOG_INFO, "scrub_resumed", {{"read_bytes", scrub_.pass.read_bytes}});
  }
}

void Damage::OnScrubbed(const Scrubbed& found) {
  if (found.code != KW_OK) return OnReadError(found.code, found.error);
  if (found.is_partial) return;
  if (found.digest == found.applied.digest) return OnSound();
  Found(parts_.self->config.store_name + " does not match the entries applied up to index " +
        std::to_string(found.applied.index) + ": the digest of its contents is " + HexId(found.digest) +
        ", but the expected digest is " + HexId(found.applied.digest));
}

// The engine was read in full, and holds what was written: it was an error that has passed.
void Damage::OnSound() {
  // What the start could not read is not in the index: only another start takes it in.
  if (what_.empty() || !scrub_.follows_damage || !disputed_.empty() || is_incomplete_) return;
  what_.clear();
  if (std::exchange(is_apply_stuck_, false)) on_readable_();
  Log(parts_.self->logger, KW_LOG_WARN, "state_sound_again",
      {{"member", HexId(parts_.self->identity.member_id)}});
  parts_.peers->SetDamaged(false);
  TellMembers();
}

// ---- what becomes of it --------------------------------------------------------------------------------

void Damage::TellMembers() {
  for (const auto& [id, member] : parts_.roster->applied().members()) {
    if (id != parts_.self->identity.member_id) parts_.peers->SendHello(id);
  }
}

void Damage::Tick() {
  const uint64_t tick = parts_.self->ticks;
  WatchScrubProgress();
  if (what_.empty()) return;
  const std::vector<raft::NodeId> voters = parts_.roster->LatestVoters();
  std::vector<raft::NodeId> sound;
  std::copy_if(voters.begin(), voters.end(), std::back_inserter(sound),
               [this](raft::NodeId id) { return parts_.peers->IsSound(id); });
  // A member that has just started completes the majority, but it too needs time to find its own damage.
  if (sound.size() <= voters.size() / 2) fences_from_tick_ = tick + 1 + kJudgedAfterTicks;
  if (tick < found_tick_ + kJudgedAfterTicks) return;
  if (tick % parts_.self->config.election_ticks == 0) {
    StartScrub();
    parts_.peers->GreetAll();  // Who the members are now, the answers say.
  }
  if (tick >= fences_from_tick_) {
    return parts_.self->Fail("this member fences itself: " + what_ + kReplaceHint, FailureReason::kFenced);
  }
  // If it stands still, leases do, too.
  const raft::Raft& raft = *parts_.raft;
  if (raft.role() == raft::Role::kLeader && !raft.transferring() && !sound.empty()) {
    parts_.raft->TransferLeadership(sound.front());
  }
}

std::vector<uint64_t> Damage::Members() const {
  std::vector<uint64_t> members;
  if (!what_.empty()) members.push_back(parts_.self->identity.member_id);
  if (IsCorrupt())
    members.insert(members.end(), parts_.peers->damaged().begin(), parts_.peers->damaged().end());
  return members;
}

bool Damage::IsCorrupt() const {
  const std::set<uint64_t>& others = parts_.peers->damaged();
  if ((what_.empty() && others.empty()) || parts_.raft == nullptr) return false;
  const std::vector<raft::NodeId> voters = parts_.roster->LatestVoters();
  const auto damaged = static_cast<size_t>(std::count_if(voters.begin(), voters.end(), [&](raft::NodeId id) {
    return id == parts_.self->identity.member_id ? !what_.empty() : others.contains(id);
  }));
  return damaged != 0 && voters.size() - damaged <= voters.size() / 2;
}

}  // namespace keyway::core
