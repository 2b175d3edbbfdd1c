// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/cluster/failover_requests.h"

#include <algorithm>
#include <iterator>
#include <string_view>
#include <utility>

#include "kernel/base/bytes.h"
#include "kernel/engine/records.h"
#include "kernel/raft/quorum.h"
#include "kernel/service/admission/touches.h"
#include "kernel/state/proposal.h"
#include "keyway/crc32c.h"

namespace keyway::core {
namespace {

constexpr Outcome kFailoverRefused = {KW_FAILED_PRECONDITION, KW_DETAIL_NONE};
constexpr Outcome kFailoverDelayed = {KW_UNAVAILABLE, KW_DETAIL_NONE};
constexpr uint64_t kPromotionElections = 5;
constexpr size_t kUnreplicatedPageBytes = 4 << 20;
constexpr std::string_view kFailoverActions[] = {"status", "promote", "read", "rejoin", "discard", "recover"};

}  // namespace

void DescribeFailover(const kw_request& request, const kw_reply* /*maybe_reply*/, kw_observed* out,
                      std::vector<kw_touch>* /*touches*/) {
  const uint64_t action = AsKind<kw_failover_request>(request).action;
  if (action < std::size(kFailoverActions)) out->subject = ToSlice(kFailoverActions[action]);
}

void FailoverRequests::Start(Answer answer) {
  const raft::Raft* const raft = parts_.raft.get();
  const bool is_fenced = !parts_.self->fence.empty();
  // A member without its state does not know the users, so it cannot authorize access to the member list.
  // One that has discarded its state while it ran still knows the members and the users.
  const bool lacks_users = parts_.state->is_partial && parts_.state->members.members().empty();
  if (raft == nullptr || (!is_fenced && (lacks_users || parts_.self->awaits_auth))) {
    return answer.Fail(kFailoverDelayed, "this member has not received the cluster's data yet");
  }
  if (parts_.installer->is_unpacking()) {
    return answer.Fail(kFailoverDelayed,
                       "this member has received a snapshot, and answers when it has installed it");
  }
  if (is_fenced && HasData() &&
      (raft->applied_index() < raft->last_index() ||
       parts_.checkpointer->stored().revision < parts_.state->mvcc->revision())) {
    return answer.Fail(kFailoverDelayed, "this fenced member is still applying its log");
  }
  const uint64_t action = answer.As<kw_failover_request>().action;
  if (action == KW_FAILOVER_STATUS) return answer.Ok(MakeReply(answer));
  if (action == KW_FAILOVER_PROMOTE || action == KW_FAILOVER_RECOVER) return Promote(std::move(answer));
  if (action == KW_FAILOVER_DISCARD) return Discard(std::move(answer));
  if (action >= std::size(kFailoverActions)) {
    return answer.Fail({KW_INVALID_ARGUMENT, KW_DETAIL_NONE}, "unknown failover action");
  }
  if (!is_fenced)
    return answer.Fail(kFailoverRefused, "this member is not fenced, so it has nothing to rejoin");
  action == KW_FAILOVER_READ ? ReadChanges(std::move(answer)) : Rejoin(std::move(answer));
}

ReplyPtr FailoverRequests::MakeReply(const Answer& answer) const {
  const raft::Raft& raft = *parts_.raft;
  ReplyPtr reply = answer.NewReply();
  parts_.state->members.FillReply(reply.get());
  const HistoryRecord history = ListFailovers(ReadHistory(*parts_.state, raft.applied_epoch()));
  std::vector<uint64_t> sound;
  for (const auto& [id, member] : parts_.state->members.members()) {
    if (parts_.peers->IsSound(id)) sound.push_back(id);
  }
  auto* const reachable = reply->arena.NewArray<uint64_t>(sound.size());
  std::ranges::copy(sound, reachable);
  auto* const info = reply->arena.New<kw_failover_info>();
  *info = {.size = sizeof *info,
           .leader = raft.leader(),
           .last_term = raft.TermAt(raft.last_index()).value_or(0),
           .last_index = raft.last_index(),
           .epoch = raft.applied_epoch(),
           .fork_revision = history.empty() ? 0 : history.back().fork_revision,
           .compact_revision = parts_.state->mvcc->compact_revision(),
           .is_fenced = parts_.self->fence.empty() ? 0U : 1U,
           .has_data = HasData() ? 1U : 0U,
           .reachable = reachable,
           .reachable_count = sound.size(),
           .awaits_space = parts_.installer->awaits_space() ? 1U : 0U};
  if (info->is_fenced != 0) info->fork_revision = parts_.fence->fork_revision();
  reply->failover = info;
  return reply;
}

// ---- the standby site ------------------------------------------------------------------------------------

Fork FailoverRequests::PlanFailover(const Member& own, std::span<const uint64_t> survivors) const {
  const raft::Raft& raft = *parts_.raft;
  const auto site_hash = static_cast<uint16_t>(kw_crc32c(0, own.site.data(), own.site.size()));
  const Membership& members = parts_.state->members;
  const int64_t revision = parts_.state->mvcc->revision();
  Fork plan{.kind = ForkKind::kFailover,
            .fork_revision = revision,
            .start_revision = ChooseStartRevision(ForkKind::kFailover, members, own, revision,
                                                  parts_.self->public_random()),
            .epoch = raft::NextEpoch(raft.applied_epoch(), site_hash),
            .committed_revision = revision,
            .site = own.site};
  for (const auto& [id, member] : members.members()) {
    const bool is_voter = survivors.empty() ? member.site == own.site : std::ranges::contains(survivors, id);
    if (is_voter && member.incarnation != 0) plan.voters.push_back(id);
  }
  if (!survivors.empty()) {
    // Two sets of survivors need not intersect, so each candidate has its own epochs and its own range of revisions.
    const auto rank =
        static_cast<uint16_t>(std::distance(members.members().begin(), members.members().find(own.id)));
    plan.epoch = raft::NextEpoch(std::max(raft.applied_epoch(), raft::EpochOf(raft.term())), rank);
    plan.start_revision =
        ChooseStartRevision(ForkKind::kRecovery, members, own, revision, parts_.self->public_random());
    plan.site.clear();
  }
  for (uint64_t index = raft.commit_index(); index <= raft.last_index(); ++index) {
    const uint64_t term = raft.TermAt(index).value_or(0);
    if (raft::EpochOf(term) != raft.applied_epoch()) break;  // An earlier attempt has added the rest.
    if (plan.ends.size() < 2 || plan.ends.back().term != term) plan.ends.emplace_back();
    plan.ends.back() = {term, index};
  }
  return plan;
}

// Returns why these members must not become the only voters, or an empty text.
std::string FailoverRequests::CheckSurvivors(std::span<const uint64_t> survivors) const {
  const Membership& members = parts_.state->members;
  if (!members.IsActive(kFeatureOnlineRecovery))
    return "`keywayctl cluster recover` needs cluster version 9. Use `keywayctl member recover`";
  if (!std::ranges::contains(survivors, parts_.raft->id())) return "the new voters must include this member";
  for (const uint64_t id : survivors) {
    if (members.Find(id) == nullptr) return "the cluster has no member " + HexId(id);
  }
  for (const uint64_t id : parts_.raft->configuration().voters) {
    if (!std::ranges::contains(survivors, id) && parts_.peers->IsSound(id))
      return "the voter " + members.Find(id)->name + " is not lost: it is connected to this member";
  }
  return "";
}

// Returns why this member must not stand for election, or an empty text.
std::string FailoverRequests::ExplainRefusal(const Fork& plan) const {
  const raft::Raft& raft = *parts_.raft;
  const std::vector<raft::NodeId>& voters = raft.configuration().voters;
  const auto have_quorum = [&](const auto& is_counted) {
    return static_cast<size_t>(std::ranges::count_if(voters, is_counted)) >= raft::QuorumSize(voters.size());
  };
  if (have_quorum([&](uint64_t id) { return std::ranges::binary_search(plan.voters, id); })) {
    if (plan.site.empty())
      return "these members are a majority of the voters, so they can elect a leader by themselves";
    return "site \"" + plan.site +
           "\" is already primary, with a majority of the voters. If it has no leader, start its members";
  }
  if (raft.leader() != 0 ||
      have_quorum([&](uint64_t id) { return id == raft.id() || parts_.peers->IsSound(id); })) {
    if (plan.site.empty()) return "this member still reaches a leader or a majority of the voters";
    return "the primary site is reachable. Use `keywayctl site switchover`, which loses no writes";
  }
  if (!HasData() || raft.IsBehindPromise())
    return "this member's data is damaged or incomplete. Stop it, and use another one";
  if (raft::EpochOf(raft.term()) > plan.epoch)
    return "this member has taken part in a failover to another site";
  return "";
}

void FailoverRequests::Promote(Answer answer) {
  raft::Raft& raft = *parts_.raft;
  const Self& self = *parts_.self;
  if (!self.fence.empty()) return answer.Fail(kFailoverRefused, self.fence);
  const Member* const own = parts_.state->members.Find(raft.id());
  const auto& request = answer.As<kw_failover_request>();
  std::span<const uint64_t> survivors;
  if (request.action == KW_FAILOVER_RECOVER) {
    if (request.req.size >= sizeof request) survivors = {request.voters, request.voter_count};
    if (const std::string why = CheckSurvivors(survivors); !why.empty())
      return answer.Fail(kFailoverRefused, why);
  } else if (own == nullptr || own->site.empty()) {
    return answer.Fail(kFailoverRefused, "this member belongs to no site. Use `keywayctl cluster recover`");
  }
  const Fork plan = PlanFailover(*own, survivors);
  if (promotion_epoch_ != 0 || plan.ends.empty())
    return answer.Fail(kFailoverDelayed, "a failover is under way");
  if (const std::string why = ExplainRefusal(plan); !why.empty()) return answer.Fail(kFailoverRefused, why);
  Log(self.logger, KW_LOG_WARN, "failover_started",
      {{"site", plan.site}, {"revision", plan.committed_revision}});
  std::string command;
  EncodeMemberProposal({}, ProposalKind::kFailover, EncodeFailovers({plan}), &command);
  parts_.fence->SetPlan(plan);
  raft.BeginTakeover(plan.epoch, plan.voters, SharedBytes::Copy(command));
  parts_.fence->Tick();  // The notices must precede the requests for votes.
  answer.StopWaiting();
  promotion_ = std::move(answer);
  promotion_epoch_ = plan.epoch;
  deadline_tick_ = self.ticks + (kPromotionElections * self.config.election_ticks);
}

void FailoverRequests::Discard(Answer answer) const {
  if (!parts_.installer->awaits_space()) {
    return answer.Fail(kFailoverRefused, "this member is not waiting for disk space, so it keeps its data");
  }
  parts_.installer->AllowDiscard();
  answer.Ok(MakeReply(answer));
}

// A candidacy must not outlive its request, or a later outage would cause an unrequested failover.
void FailoverRequests::Tick() {
  if (promotion_epoch_ == 0) return;
  raft::Raft& raft = *parts_.raft;
  const bool is_wanted = promotion_ && !promotion_.IsLeft() && parts_.self->ticks < deadline_tick_;
  if (raft.takeover_epoch() != 0 && (is_wanted || raft.role() == raft::Role::kLeader)) return;
  raft.EndTakeover();
  const bool is_done = raft.applied_epoch() == std::exchange(promotion_epoch_, 0);
  if (!promotion_) return;
  if (is_done) return promotion_.Ok(MakeReply(promotion_));
  promotion_.Fail(kFailoverDelayed, "a majority of the new voters did not elect this member");
}

// ---- the old site ----------------------------------------------------------------------------------------

void FailoverRequests::ReadChanges(Answer answer) const {
  const int64_t end = parts_.state->mvcc->revision() + 1;
  const int64_t from = std::clamp<int64_t>(answer.As<kw_failover_request>().revision, 1, end);
  const Span span{from, end, kUnreplicatedPageBytes, SIZE_MAX};
  answer.StopWaiting();
  parts_.engine->Read<History>(
      Lane::kScan, [engine = parts_.engine, span](History* out) { ReadHistory(engine->store(), span, out); },
      [this, owed = std::make_shared<Answer>(std::move(answer))](History* found) {
        if (!*owed) return;
        if (found->code != KW_OK) return owed->Fail({KW_DATA_LOSS, KW_DETAIL_NONE}, found->error);
        ReplyPtr reply = MakeReply(*owed);
        auto* const records = reply->arena.NewArray<kw_snapshot_record>(found->changes.size());
        auto* const page = reply->arena.New<kw_snapshot>();
        *page = {.size = sizeof *page, .records = records};
        for (const mvcc::Change& change : found->changes) {
          records[page->record_count++] = {.revision = change.revision.main,
                                           .record = reply->arena.CopyOf(change.record.view())};
        }
        reply->snapshot = page;
        owed->Ok(std::move(reply));
      });
}

void FailoverRequests::Rejoin(Answer answer) const {
  const int64_t revision = parts_.state->mvcc->revision();
  if (answer.As<kw_failover_request>().revision != revision) {
    return answer.Fail(kFailoverRefused, "this member has writes up to revision " + std::to_string(revision) +
                                             ". Save them, and confirm that revision");
  }
  parts_.fence->PlanRejoin([this, owed = std::make_shared<Answer>(std::move(answer))] {
    if (*owed) owed->Ok(MakeReply(*owed));
    parts_.self->Suspend("this member restarts to rejoin as a standby", FailureReason::kRejoining);
  });
}

}  // namespace keyway::core
