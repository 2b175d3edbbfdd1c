// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/membership/fence.h"

#include <algorithm>

#include "kernel/base/check.h"
#include "kernel/base/coding.h"

namespace keyway::core {

// ---- sending notices -------------------------------------------------------------------------------------

void Fence::Tick() {
  const raft::Raft* const raft = parts_.raft.get();
  if (raft == nullptr) return;
  // A follower may be the only member that reaches the old site, over a connection that needs no new handshake.
  const bool is_due =
      raft->role() != raft::Role::kFollower || parts_.self->ticks % parts_.self->config.election_ticks == 0;
  if (!fencing_notice_.empty()) {
    parts_.raft->Retire();  // The end of a snapshot that was under way allows Raft to campaign again.
  } else if (!is_due || raft->applied_epoch() + raft->takeover_epoch() == 0) {
    return;
  }
  for (const uint64_t id : parts_.roster->PeerIds()) Notify(id);
}

std::string Fence::EncodeOwnNotice() const {
  const raft::Raft& raft = *parts_.raft;
  const uint64_t epoch = std::max(raft.applied_epoch(), raft.takeover_epoch());
  if (!fencing_notice_.empty() || epoch == 0 || parts_.state->is_partial) return fencing_notice_;
  Notice notice{raft.term(), epoch, raft.takeover_epoch() == 0,
                ListFailovers(ReadHistory(*parts_.state, raft.applied_epoch()))};
  if (!notice.is_committed) notice.failovers.push_back(plan_);
  return Encode(notice);
}

std::string Fence::Encode(const Notice& notice) {
  std::string bytes;
  PutFixed64(&bytes, notice.term);
  PutFixed64(&bytes, notice.epoch);
  bytes.push_back(notice.is_committed ? 1 : 0);
  return bytes + EncodeFailovers(notice.failovers);
}

void Fence::Notify(uint64_t peer, uint64_t incarnation) const {
  const std::string notice = EncodeOwnNotice();
  if (notice.empty() || (parts_.roster->Find(peer) == nullptr && !parts_.state->members.IsRemoved(peer)))
    return;
  const uint64_t known = parts_.incarnations->Of(peer);
  std::string frame = parts_.port->Frame(FrameKind::kEpochNotice, peer);
  PutFixed64(&frame, known != 0 ? known : incarnation);
  parts_.port->Send(peer, KW_LANE_CONTROL, frame + notice);
}

// ---- judging notices -------------------------------------------------------------------------------------

std::optional<Fence::Notice> Fence::Decode(std::string_view bytes) {
  Reader reader(bytes);
  Notice notice{reader.Fixed64(), reader.Fixed64(), reader.Byte() != 0, {}};
  auto failovers = DecodeFailovers(reader.Raw(reader.remaining()));
  if (!reader.ok() || !failovers.has_value() || notice.epoch >> 30 != 0) return std::nullopt;
  notice.failovers = *std::move(failovers);
  return notice;
}

uint64_t Fence::CommittedTerm() const { return parts_.raft->TermAt(parts_.raft->commit_index()).value_or(0); }

OwnStanding Fence::DescribeSelf() const {
  const raft::Raft& raft = *parts_.raft;
  const uint64_t epoch = raft::EpochOf(CommittedTerm());
  uint64_t last = raft.last_index();
  while (raft::EpochOf(raft.TermAt(last).value_or(0)) > epoch) --last;
  OwnStanding own{.history = ReadHistory(*parts_.state, raft.applied_epoch()),
                  .cluster_id = parts_.self->identity.cluster_id,
                  .member_id = raft.id(),
                  .term = raft.term(),
                  .committed = {CommittedTerm(), raft.commit_index()},
                  .last = {raft.TermAt(last).value_or(0), last},
                  .is_voter = raft.IsVoter()};
  own.has_state = !own.history.empty() && own.history.back().epoch == epoch;
  if (!own.has_state) own.history = DeriveHistory(own.cluster_id, parts_.state->members.lineage(), epoch);
  return own;
}

// The sender knows this member's incarnation, so it has the same cluster ID and lineage.
Verdict Fence::JudgeNotice(const Notice& notice) const {
  const uint64_t cluster_id = parts_.self->identity.cluster_id;
  return JudgeContact(DescribeSelf(), {.history = DeriveHistory(cluster_id, parts_.state->members.lineage(),
                                                                notice.epoch, notice.failovers),
                                       .cluster_id = cluster_id,
                                       .is_pending = !notice.is_committed,
                                       .knows_incarnation = true});
}

bool Fence::IsHeard(const FrameHeader& header, uint64_t term, bool is_from_leader) const {
  const raft::Raft& raft = *parts_.raft;
  const uint64_t epoch = raft::EpochOf(term), own_epoch = raft::EpochOf(raft.term());
  if (!fencing_notice_.empty() || epoch < own_epoch) return false;
  const bool is_entered = epoch == own_epoch || (epoch != 0 && epoch == raft.takeover_epoch());
  if (is_entered && (!is_from_leader || epoch == raft::EpochOf(CommittedTerm()))) {
    return epoch != own_epoch || parts_.peers->IsTermPossible(header, term);
  }
  const auto found = notices_.find(header.from);
  if (found == notices_.end() || found->second.epoch != epoch) {
    // A notice may still be on its way. Only a term that no failover explains is logged.
    if (epoch >> 16 > (own_epoch >> 16) + 100) (void)parts_.peers->IsTermPossible(header, term);
    return false;
  }
  // A candidate's log may change between two of its terms, and so may its plan.
  const Notice& notice = found->second;
  return (notice.is_committed || !is_from_leader || notice.term >= term) &&
         JudgeNotice(notice) == Verdict::kFollow;
}

bool Fence::IsInOwnEpoch(uint64_t sender) const {
  if (!fencing_notice_.empty()) return false;
  return raft::EpochOf(parts_.raft->term()) == 0 ||
         std::ranges::binary_search(parts_.roster->LatestVoters(), sender);
}

void Fence::OnNotice(const FrameHeader& header, Reader* reader) {
  if (reader->Fixed64() != parts_.self->identity.incarnation || !fencing_notice_.empty()) return;
  std::optional<Notice> notice = Decode(reader->Raw(reader->remaining()));
  if (!notice.has_value() || notice->epoch <= raft::EpochOf(CommittedTerm())) return;
  if (JudgeNotice(*notice) == Verdict::kFence) return YieldTo(notice->epoch, notice->failovers);
  if (parts_.roster->Find(header.from) != nullptr) notices_[header.from] = *std::move(notice);
}

// ---- a fenced member -------------------------------------------------------------------------------------

void Fence::YieldTo(uint64_t epoch, const HistoryRecord& successor) {
  KW_CHECK(fencing_notice_.empty() && epoch > raft::EpochOf(CommittedTerm()));
  const Notice notice{raft::FirstTermOf(epoch), epoch, true, ListFailovers(successor)};
  fork_revision_ = FindForkRevision(notice.failovers);
  Close(notice);
  on_fenced_();
  std::string saved;
  PutFixed64(&saved, static_cast<uint64_t>(fork_revision_));
  // Without the mark, a restart would take the raised commit index back into the old site.
  parts_.engine->WriteMeta(kMetaSuperseded, saved + fencing_notice_, [this] { parts_.raft->CommitAll(); });
  Tick();
}

// The result may be too low, which only makes the administrator save more writes than were lost.
int64_t Fence::FindForkRevision(const HistoryRecord& failovers) const {
  const raft::Raft& raft = *parts_.raft;
  const auto next = std::ranges::find(failovers, raft::EpochOf(CommittedTerm()),
                                      [](const Fork& one) { return raft::EpochOf(one.ends.front().term); });
  if (next == failovers.end()) {  // Two sites were promoted independently, and this one has lost.
    const HistoryRecord own = ListFailovers(ReadHistory(*parts_.state, raft.applied_epoch()));
    int64_t shared = own.empty() ? 0 : own.back().fork_revision;
    // The histories part at the earliest failover that only one of them has. The winner may have had less data.
    const auto lower_to_forks_of = [&shared](const HistoryRecord& side, const HistoryRecord& other) {
      for (const Fork& fork : side) {
        if (std::ranges::count(other, fork.epoch, &Fork::epoch) == 0)
          shared = std::min(shared, fork.committed_revision);
      }
    };
    lower_to_forks_of(own, failovers);
    lower_to_forks_of(failovers, own);
    return shared;
  }
  const bool has_no_conflict =
      raft.TermAt(next->ends.back().index) == next->ends.back().term ||
      KeepsLog(*next, {raft.TermAt(raft.last_index()).value_or(0), raft.last_index()});
  return has_no_conflict ? next->fork_revision : next->committed_revision;
}

void Fence::Close(const Notice& notice) {
  Self& self = *parts_.self;
  fencing_notice_ = Encode(notice);
  fencing_epoch_ = notice.epoch;
  parts_.raft->Retire();
  const bool is_recovery = !notice.failovers.empty() && notice.failovers.back().site.empty();
  const std::string site =
      notice.failovers.empty() ? "" : " to site \"" + notice.failovers.back().site + "\"";
  self.fence =
      "alarm: fenced. The cluster " +
      (is_recovery ? "was recovered without this member" : "has failed over" + site) +
      ", so this member serves no clients. It keeps its data. Run `keywayctl site rejoin` to save its "
      "unreplicated writes and " +
      (is_recovery ? "bring it back" : "make it a standby");
  self.rare_metrics.SetFenced(true);
  Log(self.logger, KW_LOG_ERROR, "site_fenced", {{"fork_revision", fork_revision_}, {"reason", self.fence}});
}

int64_t Fence::FindPromotedRevision(std::string_view saved) {
  Reader reader(saved);
  (void)reader.Fixed64();
  const std::optional<Notice> notice = Decode(reader.Raw(reader.remaining()));
  if (!notice.has_value() || notice->failovers.empty()) return 0;
  return notice->failovers.back().start_revision;
}

void Fence::Restore(std::string_view saved) {
  if (saved.empty()) return;
  Reader reader(saved);
  fork_revision_ = static_cast<int64_t>(reader.Fixed64());
  const std::optional<Notice> notice = Decode(reader.Raw(reader.remaining()));
  if (!notice.has_value()) {
    return parts_.self->Fail(
        "this member was fenced by a failover, and the record of that is damaged. Replace it",
        FailureReason::kFenced);
  }
  Close(*notice);
  parts_.raft->CommitAll();
}

// The member has promised nothing in the new term, so it may forget its log. The term also keeps the old site out.
void Fence::PlanRejoin(std::function<void()> then) const {
  std::string term;
  PutFixed64(&term, std::max(parts_.raft->term() + 1, raft::FirstTermOf(fencing_epoch_)));
  parts_.engine->WriteMeta(kMetaRejoining, term, std::move(then));
}

}  // namespace keyway::core
