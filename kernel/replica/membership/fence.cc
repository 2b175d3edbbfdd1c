// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/membership/fence.h"

#include <algorithm>

#include "kernel/base/coding.h"
#include "kernel/base/mutant.h"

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
  std::vector<Failover> history = ReadFailovers(*parts_.state, raft.applied_epoch());
  if (raft.takeover_epoch() != 0) history.push_back(plan_);
  std::string bytes;
  PutFixed64(&bytes, raft.term());
  PutFixed64(&bytes, epoch);
  bytes.push_back(raft.takeover_epoch() == 0 ? 1 : 0);
  return bytes + EncodeFailovers(history);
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
  auto history = DecodeFailovers(reader.Raw(reader.remaining()));
  if (!reader.ok() || !history.has_value() || notice.epoch >> 30 != 0) return std::nullopt;
  notice.history = *std::move(history);
  return notice;
}

uint64_t Fence::CommittedTerm() const { return parts_.raft->TermAt(parts_.raft->commit_index()).value_or(0); }

// Returns the failover that ended the epoch of this member's last committed entry, or null.
const Failover* Fence::FindSuccessor(const Notice& notice) const {
  const auto found =
      std::ranges::find(notice.history, raft::EpochOf(CommittedTerm()),
                        [](const Failover& one) { return raft::EpochOf(one.ends.front().term); });
  return found == notice.history.end() ? nullptr : &*found;
}

bool Fence::MayFollow(const Notice& notice) const {
  const raft::Raft& raft = *parts_.raft;
  const auto is_new_voter = [&](const Failover& one) {
    return std::ranges::binary_search(one.voters, raft.id());
  };
  if (!notice.is_committed && (notice.history.empty() || !is_new_voter(notice.history.back()))) return false;
  if (raft.commit_index() == 0 || mutant::Is(mutant::kFenceIgnoresLog)) return true;
  const Failover* const successor = FindSuccessor(notice);
  if (successor == nullptr || !successor->Keeps(CommittedTerm(), raft.commit_index())) return false;
  // An old voter may hold acknowledged writes that it does not know to be committed. A member whose term is in the new
  // epoch has rejoined, and only replays entries from the time when it was a voter.
  return !raft.IsVoter() || is_new_voter(*successor) || raft::EpochOf(raft.term()) >= successor->epoch;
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
  return (notice.is_committed || !is_from_leader || notice.term >= term) && MayFollow(notice);
}

bool Fence::MayRefuse(uint64_t sender) const {
  if (!fencing_notice_.empty()) return false;
  return raft::EpochOf(parts_.raft->term()) == 0 ||
         std::ranges::binary_search(parts_.roster->LatestVoters(), sender);
}

void Fence::OnNotice(const FrameHeader& header, Reader* reader) {
  if (reader->Fixed64() != parts_.self->identity.incarnation || !fencing_notice_.empty()) return;
  const std::string_view bytes = reader->Raw(reader->remaining());
  std::optional<Notice> notice = Decode(bytes);
  if (!notice.has_value() || notice->epoch <= raft::EpochOf(CommittedTerm())) return;
  if (!notice->is_committed || MayFollow(*notice)) {
    if (parts_.roster->Find(header.from) != nullptr) notices_[header.from] = *std::move(notice);
    return;
  }
  fork_revision_ = FindForkRevision(*notice);
  Close(*notice, bytes);
  on_fenced_();
  std::string saved;
  PutFixed64(&saved, static_cast<uint64_t>(fork_revision_));
  // Without the mark, a restart would take the raised commit index back into the old site.
  parts_.engine->WriteMeta(kMetaSuperseded, saved.append(bytes), [this] { parts_.raft->CommitAll(); });
  Tick();
}

// ---- a fenced member -------------------------------------------------------------------------------------

// The result may be too low, which only makes the administrator save more writes than were lost.
int64_t Fence::FindForkRevision(const Notice& notice) const {
  const raft::Raft& raft = *parts_.raft;
  const Failover* const successor = FindSuccessor(notice);
  if (successor == nullptr) {  // Two sites were promoted independently, and this one has lost.
    const std::vector<Failover> own = ReadFailovers(*parts_.state, raft.applied_epoch());
    return own.empty() ? 0 : own.back().fork_revision;
  }
  const Failover::TermEnd& last = successor->ends.back();
  const bool has_no_conflict =
      raft.TermAt(last.index) == last.term ||
      successor->Keeps(raft.TermAt(raft.last_index()).value_or(0), raft.last_index());
  return has_no_conflict ? successor->fork_revision : successor->committed_revision;
}

void Fence::Close(const Notice& notice, std::string_view bytes) {
  Self& self = *parts_.self;
  fencing_notice_ = bytes;
  fencing_epoch_ = notice.epoch;
  parts_.raft->Retire();
  const std::string site = notice.history.empty() ? "" : " to site \"" + notice.history.back().site + "\"";
  self.fence =
      "alarm: fenced. The cluster has failed over" + site +
      ", so this member serves no clients. It keeps its data. Run `keywayctl site rejoin` to save its "
      "unreplicated writes and make it a standby";
  self.rare_metrics.SetFenced(true);
  Log(self.logger, KW_LOG_ERROR, "site_fenced", {{"fork_revision", fork_revision_}, {"reason", self.fence}});
}

int64_t Fence::FindPromotedRevision(std::string_view saved) {
  Reader reader(saved);
  (void)reader.Fixed64();
  const std::optional<Notice> notice = Decode(reader.Raw(reader.remaining()));
  if (!notice.has_value() || notice->history.empty()) return 0;
  return notice->history.back().fork_revision + notice->history.back().revision_jump;
}

void Fence::Restore(std::string_view saved) {
  if (saved.empty()) return;
  Reader reader(saved);
  fork_revision_ = static_cast<int64_t>(reader.Fixed64());
  const std::string_view bytes = reader.Raw(reader.remaining());
  const std::optional<Notice> notice = Decode(bytes);
  if (!notice.has_value()) {
    return parts_.self->Fail(
        "this member was fenced by a failover, and the record of that is damaged. Replace it",
        FailureReason::kFenced);
  }
  Close(*notice, bytes);
  parts_.raft->CommitAll();
}

// The member has promised nothing in the new term, so it may forget its log. The term also keeps the old site out.
void Fence::PlanRejoin(std::function<void()> then) const {
  std::string term;
  PutFixed64(&term, std::max(parts_.raft->term() + 1, raft::FirstTermOf(fencing_epoch_)));
  parts_.engine->WriteMeta(kMetaRejoining, term, std::move(then));
}

}  // namespace keyway::core
