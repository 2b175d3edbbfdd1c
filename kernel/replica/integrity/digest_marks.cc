// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/integrity/digest_marks.h"

#include <algorithm>
#include <utility>
#include <vector>

namespace keyway::core {
namespace {

constexpr size_t kMarksMax = 4;

}  // namespace

void DigestMarks::TickScrub() {
  Damage& damage = *parts_.damage;
  if (turns_.ticket() == ScrubTurns::kNone && sent_ticket_ == ScrubTurns::kNone && !damage.is_scrubbing()) return;
  const uint64_t own_id = parts_.self->identity.member_id;
  std::vector<uint64_t> others;
  for (const auto& [id, member] : parts_.state->members.members()) {
    if (id != own_id) others.push_back(id);
  }
  // A damaged member fences itself if the others claim to be sound, so a waiting scrub must test that claim now.
  const bool skips_turn = turns_.ticket() != ScrubTurns::kNone && damage.HasDamagedPeer();
  if (skips_turn || turns_.IsTurn(own_id, others, parts_.self->ticks)) damage.StartScrub(/*is_urgent=*/false);
  if (!damage.MayStartScrub()) turns_.Withdraw();
  sent_ticket_ = damage.is_scrubbing() && !damage.is_scrub_stalled() ? ScrubTurns::kRunning : turns_.ticket();
  for (const uint64_t id : others) {
    // A ticket is a report without a digest.
    std::string head = parts_.port->Frame(FrameKind::kDigestReport, id);
    PutFixed64(&head, sent_ticket_);
    parts_.port->Send(id, KW_LANE_CONTROL, head);
  }
}

void DigestMarks::Tick() {
  TickScrub();
  const uint64_t interval_ms = parts_.self->config.digest_interval_ms;
  const raft::Raft& raft = *parts_.raft;
  if (interval_ms == 0 || raft.role() != raft::Role::kLeader || !parts_.damage->what().empty()) return;
  if (!raft.committed_in_term() || raft.transferring()) return;
  if (parts_.self->now_ms() < proposed_ms_ + interval_ms) return;
  proposed_ms_ = parts_.self->now_ms();
  std::string command;
  EncodeDigestMarkProposal(&command);
  propose_(command);
}

void DigestMarks::ApplyMark(uint64_t index) {
  while (parts_.state->CollectChanges(SIZE_MAX)) {  // Of the proposals before it in the same entry.
  }
  Mark& mark = marks_.emplace_back();
  mark.index = index;
  mark.digest = parts_.state->digest();
  mark.compact_revision = parts_.state->mvcc->compact_revision();
  mark.removed = parts_.compaction->removed_digest();
  if (marks_.size() > kMarksMax) marks_.pop_front();
  if (round_.mark != index) round_ = {.mark = index};
  // A start has verified the store, or has planned a scrub. The first periodic scrub therefore waits as long as later
  // ones rest: 50 times its duration, at an assumed 200 MB/s, but at most five minutes.
  constexpr uint64_t kScrubBytesPerUptimeMs = 4000, kFirstScrubMsMax = 300'000;
  const uint64_t uptime_ms = parts_.self->ticks * parts_.self->config.tick_ms;
  const std::string_view all_keys("\0", 1);
  const auto live_bytes = static_cast<uint64_t>(parts_.state->mvcc->Totals(all_keys, all_keys).record_bytes);
  const bool is_due = uptime_ms >= kFirstScrubMsMax ||
                      live_bytes <= std::max<uint64_t>(uptime_ms, 10'000) * kScrubBytesPerUptimeMs;
  if (is_due && parts_.damage->MayStartScrub()) turns_.Request(index, parts_.self->ticks);
}

void DigestMarks::Finish() {
  if (!parts_.damage->what().empty()) marks_.clear();  // The others need not ask: it has told them.
  if (marks_.empty() || parts_.self->failed() || !parts_.compaction->IsDone()) return;
  std::erase_if(marks_, [revision = parts_.state->mvcc->compact_revision()](const Mark& mark) {
    return !mark.is_final && mark.compact_revision != revision;
  });
  for (Mark& mark : marks_) {
    if (mark.is_final) continue;
    mark.is_final = true;
    mark.digest += parts_.compaction->removed_digest() - mark.removed;
    if (mark.verdict.has_value()) return Judge(mark, *mark.verdict);
    Report(mark);
  }
}

void DigestMarks::Report(const Mark& mark) {
  const uint64_t leader = parts_.raft->leader();
  if (parts_.raft->role() == raft::Role::kLeader) {
    Count(parts_.self->identity.member_id, mark.index, mark.digest);
  } else if (leader != 0) {
    std::string head = parts_.port->Frame(FrameKind::kDigestReport, leader);
    PutFixed64(&head, mark.index);
    PutFixed64(&head, mark.digest);
    parts_.port->Send(leader, KW_LANE_CONTROL, head);
  }
}

// ---- the leader compares -------------------------------------------------------------------------------

void DigestMarks::OnReport(uint64_t from, Reader* reader) {
  const uint64_t mark = reader->Fixed64();
  if (reader->ok() && reader->empty()) return turns_.OnTicket(from, mark, parts_.self->ticks);
  const uint64_t digest = reader->Fixed64();
  const raft::Raft& raft = *parts_.raft;
  if (!reader->ok() || raft.role() != raft::Role::kLeader) return;
  // A follower can apply a mark before the leader does.
  const bool is_early = mark > std::max(round_.mark, raft.applied_index()) && mark <= raft.last_index();
  if (is_early) round_ = {.mark = mark};
  Count(from, mark, digest);
}

void DigestMarks::Count(uint64_t from, uint64_t mark, uint64_t digest) {
  if (mark != round_.mark || round_.is_judged || parts_.state->members.Find(from) == nullptr) return;
  round_.digests[from] = digest;
  const std::vector<raft::NodeId>& voters = parts_.raft->configuration().voters;
  std::map<uint64_t, size_t> votes;
  size_t reported = 0;
  for (raft::NodeId voter : voters) {
    auto at = round_.digests.find(voter);
    if (at == round_.digests.end()) continue;
    ++votes[at->second];
    ++reported;
  }
  const auto most = std::max_element(votes.begin(), votes.end(),
                                     [](const auto& a, const auto& b) { return a.second < b.second; });
  const bool agreed = most != votes.end() && most->second > voters.size() / 2;
  const bool differs = std::any_of(round_.digests.begin(), round_.digests.end(), [&](const auto& report) {
    return report.second != round_.digests.begin()->second;
  });
  if (!differs || (!agreed && reported < voters.size())) return;
  round_.is_judged = true;
  for (const auto& [member, found] : round_.digests) {
    Log(parts_.self->logger, KW_LOG_ERROR, "state_digests_differ",
        {{"index", mark}, {"member", HexId(member)}, {"digest", HexId(found)}});
  }
  std::string command;
  EncodeDigestVerdictProposal({mark, agreed, agreed ? most->first : 0}, &command);
  propose_(command);
}

void DigestMarks::ApplyVerdict(const DigestVerdict& verdict) {
  const auto mark = std::find_if(marks_.begin(), marks_.end(),
                                 [&](const Mark& mark) { return mark.index == verdict.mark; });
  if (mark == marks_.end()) return;
  if (mark->is_final) {
    Judge(*mark, verdict);
  } else {
    mark->verdict = verdict;
  }
}

void DigestMarks::Judge(const Mark& mark, const DigestVerdict& verdict) {
  const std::string& store_name = parts_.self->config.store_name;
  if (!verdict.agreed) {
    // Nobody can tell which one is right, so nobody may go: all become read-only.
    parts_.damage->Dispute("the members' states differ at index " + std::to_string(mark.index) +
                           ", and no majority agrees on one state. This member, which uses " + store_name +
                           ", has the digest " + HexId(mark.digest));
  } else if (mark.digest != verdict.digest) {
    parts_.damage->Fence("its state differs from that of the majority at index " +
                         std::to_string(mark.index) + ": its digest is " + HexId(mark.digest) +
                         ", and the majority's is " + HexId(verdict.digest) + " (" + store_name + ")");
  }
}

}  // namespace keyway::core
