// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/write/applier.h"

#include <algorithm>
#include <string>

#include "kernel/auth/coding.h"
#include "kernel/base/limits.h"
#include "kernel/service/availability/availability.h"
#include "kernel/service/maintenance/alarms.h"
#include "kernel/service/write/apply_read_ahead.h"
#include "kernel/service/cluster/restore_verbs.h"
#include "kernel/service/cluster/rule_changes.h"
#include "kernel/service/commands.h"
#include "kernel/service/read/read_records.h"
#include "kernel/state/history.h"
#include "kernel/state/key_prefix.h"
#include "kernel/state/restore_steps.h"
#include "keyway/closed_prefix.h"

namespace keyway::core {
namespace {

constexpr size_t kKeysOfRange = 256;  // What a range counts as that ends within one slice.
constexpr size_t kKeysOfLease = 4;    // And what is as small: it is in two trees.
constexpr size_t kCopiedBytesPerKey = mvcc::kBytesPerKey / 4;  // Memory that is new has to be mapped, too.
constexpr size_t kChangesPerSlice = 4096;                      // Handed to the engine's batch.
constexpr uint64_t kSlowNs = 100'000'000;  // Of an entry. Source: etcd, --warning-apply-duration.

size_t CostOf(const kw_op* ops, size_t count) {
  size_t keys = 0;
  for (size_t i = 0; i < count; ++i) {
    const bool is_of_one = ops[i].kind == KW_OP_PUT || (ops[i].kind == KW_OP_DELETE && ops[i].end.len == 0);
    keys += is_of_one ? 1 : kKeysOfRange;
  }
  return keys;
}

size_t CostOf(const Proposal& proposal) {
  if (proposal.kind == ProposalKind::kAuthChange) return kKeysOfRange;  // It encodes a whole role.
  if (proposal.kind == ProposalKind::kRuleChange) return kKeysOfRange;  // The host reads all settings again.
  if (proposal.kind == ProposalKind::kRestore) return restore::kWriteKeysMax / 4;
  if (proposal.kind != ProposalKind::kTxn) return kKeysOfLease;
  const kw_txn& txn = proposal.txn;
  size_t keys = 1;
  for (size_t i = 0; i < txn.cmp_count; ++i) keys += txn.cmps[i].end.len != 0 ? kKeysOfRange : 1;
  return keys + std::max(CostOf(txn.then_ops, txn.then_count), CostOf(txn.else_ops, txn.else_count));
}

bool ChangesKeys(const Proposal& proposal) {
  // A restore has planned around the closed prefixes, so they must not change either.
  return CommandOf(proposal.kind).writes ||
         (proposal.kind == ProposalKind::kRuleChange && proposal.rule.kind == KW_RULE_CLOSED_PREFIX);
}

}  // namespace

// ---- entries ---------------------------------------------------------------------------------------------

// On a state that lacks something an entry would do something else than on the others.
bool Applier::IsStopped() const {
  return parts_.self->failed() || parts_.state->is_partial || parts_.damage->is_incomplete();
}

void Applier::Run() {
  const raft::Raft& raft = *parts_.raft;
  if (!at_.has_value() && raft.applied_index() == raft.last_index()) return;  // As in most turns of reads.
  parts_.trails->OnEntries(raft);
  while (!IsStopped() && keys_left_ != 0) {
    if (!at_.has_value()) {
      const bool is_full = parts_.checkpointer->IsBacklogged();
      if (raft.applied_index() >= raft.applicable_index() || is_full || parts_.watches->hub().is_behind())
        return;
      at_.emplace(raft.EntryAt(raft.applied_index() + 1), parts_.self->now_ns);
      at_->times = parts_.trails->Take(at_->entry.index);
    } else if (parts_.checkpointer->HasTooManyRecords()) {
      return;
    }
    if (!ApplyEntry()) return;
  }
}

bool Applier::ApplyNext() {
  if (!at_.has_value())
    at_.emplace(parts_.raft->EntryAt(parts_.raft->applied_index() + 1), parts_.self->now_ns);
  keys_left_ = SIZE_MAX;
  return ApplyEntry();
}

bool Applier::is_due() const {
  if (keys_left_ != 0 || IsStopped()) return false;
  return at_.has_value() ? !at_->is_blocked : parts_.raft->applied_index() < parts_.raft->applicable_index();
}

// Goes on with the entry. False: it has not ended.
bool Applier::ApplyEntry() {
  while (at_->has_proposal || NextProposal()) {
    if (at_->is_blocked || keys_left_ == 0) return false;
    const Progress progress = ApplyProposal();
    if (parts_.self->failed() || progress == Progress::kBlocked) return false;
    if (progress == Progress::kMore) {
      keys_left_ = 0;
      parts_.state->CollectChanges(kChangesPerSlice);
      return false;
    }
    const size_t cost =
        CostOf(at_->proposal) + at_->proposal_bytes / kCopiedBytesPerKey + parts_.state->users.work().Take();
    keys_left_ -=
        std::min(keys_left_, std::max(cost, at_->run.has_value() ? keys_left_ - at_->run->keys_left() : 0));
    at_->has_proposal = false;
    at_->run.reset();
  }
  if (parts_.self->failed()) return false;
  if (parts_.state->CollectChanges(kChangesPerSlice)) {
    keys_left_ = 0;
    return false;
  }
  if (parts_.self->now_ns - at_->begun_ns > kSlowNs) Add(parts_.metrics->slow_applies, 1);
  const raft::Entry entry = at_->entry;
  at_.reset();
  on_applied_(entry);
  return !parts_.self->failed();
}

void Applier::PrefetchKeys() {
  std::string_view keys[mvcc::KeyIndex::kPrefetchedMax];
  size_t count = 0;
  for (ProposalReader ahead = at_->reader; ahead.remaining() != 0 && at_->prefetched < std::size(keys);) {
    ++at_->prefetched;
    keys[count] = ahead.SkipToKey();
    if (!keys[count].empty() && keys[count].size() <= mvcc::kBytesPerKey) ++count;
  }
  if (count > 1) parts_.state->mvcc->Prefetch({keys, count});
}

// False at the end of the entry, and if it cannot be decoded: then the node has failed.
bool Applier::NextProposal() {
  const size_t remaining = at_->reader.remaining();
  at_->has_proposal = at_->reader.Next(&at_->arena, &at_->proposal);
  at_->proposal_bytes = remaining - at_->reader.remaining();
  if (at_->has_proposal) {
    if (at_->prefetched != 0) --at_->prefetched;
    if (read_ahead_left_ != 0) --read_ahead_left_;
    if (at_->prefetched == 0) PrefetchKeys();
    at_->answer = parts_.proposals->Take(at_->proposal.source);
    if (at_->answer) {
      at_->answer.OnBegun(at_->times);
      // This process proposed it, so all earlier data has been applied. An earlier watch must not miss it.
      parts_.self->awaits_data = false;
      parts_.availability->set_confirmed(true);
      parts_.watches->OpenHeld();
    }
  } else if (!at_->reader.ok()) {
    parts_.self->Fail("entry " + std::to_string(at_->entry.index) + " of term " +
                      std::to_string(at_->entry.term) + " " + at_->reader.error());
  }
  return at_->has_proposal;
}

void Applier::GiveUpState() {
  // Whether the snapshot has it cannot be known.
  if (at_.has_value()) Tell(Failure(KW_DETAIL_TIMEOUT_LEADER_FAILED));
  at_.reset();
  for (Answer& answer : std::exchange(physical_, {})) {
    if (answer) answer.Ok(answer.NewReply());
  }
}

// ---- proposals -------------------------------------------------------------------------------------------

// Answers who asked for the proposal, if that was here.
void Applier::Tell(Outcome outcome) {
  Answer answer = std::move(at_->answer);
  ReplyPtr reply = std::move(at_->reply);
  if (!answer) return;
  if (!outcome.ok()) return answer.Fail(outcome);
  answer.Ok(reply != nullptr ? std::move(reply) : answer.NewReply());
}

Applier::Progress Applier::ApplyProposal() {
  const Proposal& proposal = at_->proposal;
  if (!at_->run.has_value() && !at_->lease_cursor.has_value() && !parts_.state->users.is_changing()) {
    // What the member that took it has found may have changed since.
    if (parts_.state->closure.progress().has_value() && ChangesKeys(proposal)) {
      Refuse(kClusterClosed, parts_.state->closure.Explain());
      return Progress::kDone;
    }
    Outcome outcome = CheckAlarms(parts_.state->upkeep, proposal);
    if (outcome.ok() && parts_.state->users.is_enabled()) {
      if (!at_->permission.has_value()) at_->permission.emplace(*parts_.state, proposal);
      const std::optional<Outcome> permission = at_->permission->Step(keys_left_);
      if (!permission.has_value()) return Progress::kMore;
      outcome = *permission;
    }
    at_->permission.reset();
    if (!outcome.ok()) {
      Refuse(outcome);
      return Progress::kDone;
    }
  }
  return (this->*CommandOf(proposal.kind).apply)();
}

// ---- what they do ----------------------------------------------------------------------------------------

// Returns nothing if the command may change its keys. Leases still expire, because the prefix's new cluster has them too.
std::optional<Applier::Progress> Applier::CheckClosedPrefixes() {
  const Proposal& command = at_->proposal;
  const ClosedPrefixes& closed = parts_.state->closed_prefixes;
  if (command.kind == ProposalKind::kTxn) {
    std::string_view prefix = closed.FindRefusing(command.txn);
    if (!prefix.empty()) return Fail(Failure(KW_DETAIL_PREFIX_CLOSED), at_->answer ? ExplainClosedPrefix(prefix) : "");
    if (!parts_.state->members.IsActive(kFeatureClosedLeases)) return std::nullopt;
    // An open key would make a closed lease renewable again, while its copy expires in the new cluster.
    prefix = closed.FindEnclosingLease(parts_.state->leases->attached_keys(), command.txn);
    if (prefix.empty()) return std::nullopt;
    return Fail(Failure(KW_DETAIL_PREFIX_CLOSED), at_->answer ? ExplainClosedLeaseUse(prefix) : "");
  }
  if (command.kind != ProposalKind::kLeaseRevoke || !parts_.state->leases->Exists(command.lease)) return std::nullopt;
  if (!at_->lease_cursor.has_value()) at_->lease_cursor.emplace();
  const std::optional<std::string_view> prefix = closed.FindHoldingLease(
      parts_.state->leases->attached_keys(), command.lease, &*at_->lease_cursor, 1 + keys_left_ / kKeysPerSum);
  if (!prefix.has_value()) return Progress::kMore;
  at_->lease_cursor.reset();
  if (prefix->empty()) return std::nullopt;
  return Fail(Failure(KW_DETAIL_PREFIX_CLOSED), ExplainClosedLease(*prefix));
}

Applier::Progress Applier::StepKeys() {
  const Progress progress = at_->run->Step(keys_left_);
  if (progress == Progress::kBlocked) ReadMissing();
  // A delete of millions of keys must not time out while it makes progress.
  if (progress == Progress::kMore && at_->answer) at_->answer.WaitAgain();
  return progress;
}

Applier::Progress Applier::ApplyKeys() {
  const bool is_txn = at_->proposal.kind == ProposalKind::kTxn;
  const uint64_t reply_bytes_max = parts_.self->ScaleToFreeMemory(parts_.self->config.steps.write_reply_bytes_max);
  if (!at_->run.has_value()) {
    if (!parts_.state->closed_prefixes.empty()) {
      if (const std::optional<Progress> progress = CheckClosedPrefixes(); progress.has_value()) return *progress;
    }
    if (is_txn && at_->answer) at_->reply = at_->answer.NewReply();
    at_->run.emplace(parts_.state, at_->proposal, at_->reply.get(), reply_bytes_max);
  }
  const Progress progress = StepKeys();
  if (progress != Progress::kDone) return progress;
  CountKeys();
  if (at_->run->is_reply_abandoned() && at_->answer) {
    at_->answer.Fail({KW_RESOURCE_EXHAUSTED, KW_DETAIL_NONE},
                     "the transaction was applied, and the store is at revision " +
                         std::to_string(parts_.state->mvcc->revision()) + ", but the response exceeds " +
                         std::to_string(reply_bytes_max >> 20) +
                         " MiB. Read previous values at the revision before, and request fewer in one transaction.");
  }
  if (std::vector<mvcc::LateRange> late = at_->run->TakeLate(); !late.empty() && at_->answer) {
    parts_.reads->AddLate(std::make_shared<LateTask>(std::move(at_->answer), std::move(at_->reply),
                                                     parts_.state->mvcc.get(), std::move(late), reply_bytes_max));
    return progress;
  }
  if (at_->run->outcome().detail == KW_DETAIL_QUOTA_EXCEEDED) {
    Add(parts_.metrics->quota_refusals, 1);
    if (at_->answer) at_->answer.Fail(at_->run->outcome(), at_->run->error_text());
  }
  Tell(at_->run->outcome());
  return progress;
}

// Of a deposed leader it is void: that may have seen time that the present one has not.
Applier::Progress Applier::ApplyExpire() {
  return at_->proposal.term == at_->entry.term ? ApplyKeys() : Progress::kDone;
}

// By what a command says, whichever of its branches has run.
void Applier::CountKeys() const {
  const Proposal& command = at_->proposal;
  const ServiceMetrics& metrics = *parts_.metrics;
  if (command.kind != ProposalKind::kTxn) {
    if (!at_->run->outcome().ok()) return;
    Add(metrics.leases_revoked, 1);
    if (command.kind == ProposalKind::kLeaseExpire) Add(metrics.leases_expired, 1);
    return;
  }
  if (!mvcc::Mvcc::IsSingleOp(command.txn)) Add(metrics.txns, 1);
  if (!HasPut(command.txn)) Add(metrics.deletes, 1);
}

// The run goes on when the records are there. Without one of them nobody knows what the others do.
void Applier::ReadMissing() {
  at_->is_blocked = true;
  std::vector<mvcc::Revision> revisions = at_->run->missing();
  std::vector<mvcc::Revision> ahead;
  if (read_ahead_left_ == 0) {
    UpcomingReads upcoming = FindUpcomingReads(*parts_.state->mvcc, *parts_.raft, at_->reader);
    read_ahead_left_ = upcoming.proposals + 1;
    ahead = std::move(upcoming.revisions);
    revisions.insert(revisions.end(), ahead.begin(), ahead.end());
  }
  ReadRecords(parts_.engine, parts_.damage, Lane::kApply, std::move(revisions),
              [this, ahead, epoch = parts_.state->epoch](std::vector<SharedBytes> records) {
                if (parts_.self->failed() || epoch != parts_.state->epoch) return;
                const size_t needed = std::min(records.size(), at_->run->missing().size());
                const auto is_there = [](const SharedBytes& record) { return record.has_value(); };
                // One damaged record may fail the whole read, so it is repeated without the others.
                if (!ahead.empty() && !std::ranges::all_of(records, is_there)) return ReadMissing();
                for (size_t i = needed; i < records.size(); ++i) {
                  (void)parts_.state->mvcc->TakeRead(ahead[i - needed], records[i]);
                }
                if (records.size() < needed + ahead.size()) read_ahead_left_ = 0;  // They were large.
                records.resize(needed);
                for (size_t i = 0; i < records.size(); ++i) {
                  if (!records[i].has_value()) return parts_.damage->OnMissing(at_->run->missing()[i].main);
                }
                at_->run->Resume(std::move(records));
                at_->is_blocked = false;
              });
}

Applier::Progress Applier::ApplyGrant() {
  const Proposal& grant = at_->proposal;
  const Outcome outcome = parts_.state->ApplyGrant(grant.lease, grant.ttl_s, parts_.self->now_ms());
  if (outcome.ok()) Add(parts_.metrics->leases_granted, 1);
  if (outcome.ok() && at_->answer) {
    at_->reply = at_->answer.NewReply();
    kw_lease_info* info = at_->reply->arena.New<kw_lease_info>();
    info->id = grant.lease;
    info->ttl_s = grant.ttl_s;
    at_->reply->lease = info;
  }
  return End(outcome);
}

Applier::Progress Applier::ApplyLeaseCheckpoint() {
  parts_.state->ApplyLeaseCheckpoint(at_->proposal.lease, at_->proposal.ttl_s);
  return Progress::kDone;
}

Applier::Progress Applier::ApplyMemberChange() {
  parts_.changes->Apply(at_->proposal, at_->entry.index, std::move(at_->answer));
  return Progress::kDone;
}

Applier::Progress Applier::ApplyBootstrap() {
  parts_.changes->ApplyBootstrap(at_->proposal);
  return Progress::kDone;
}

Applier::Progress Applier::ApplyDigestMark() {
  parts_.marks->ApplyMark(at_->entry.index);
  return Progress::kDone;
}

Applier::Progress Applier::ApplyDigestVerdict() {
  parts_.marks->ApplyVerdict(at_->proposal.verdict);
  return Progress::kDone;
}

Applier::Progress Applier::ApplyDowngrade() {
  return End(parts_.state->ApplyDowngrade(at_->proposal.action, at_->proposal.version));
}

Applier::Progress Applier::ApplyClusterVersion() {
  Self& self = *parts_.self;
  const uint32_t version = at_->proposal.cluster_version;
  if (version > self.supported_version) {
    const std::string subject = "log entry " + std::to_string(at_->entry.index);
    self.Fail(ExplainTooNew(subject, version, self.supported_version), FailureReason::kFormatTooNew);
  } else if (version > parts_.state->members.version()) {
    parts_.state->members.RaiseVersion(version);
    parts_.state->SaveMember(0);
    Log(self.logger, KW_LOG_INFO, "upgrade_finalized",
        {{"cluster_version", version}, {"index", at_->entry.index}});
  }
  return Progress::kDone;
}

Applier::Progress Applier::ApplyRuleChange() {
  // Like a change of users, a closed prefix, a limit or a setting can take access away. A crash must not give it back.
  if (!parts_.raft->SaveCommit(at_->entry.index)) return Progress::kBlocked;
  const kw_rule& rule = at_->proposal.rule;
  if (at_->proposal.removes_rule) {
    parts_.state->RemoveRule(rule);
    parts_.self->host->OnRulesChanged(rule.kind);
    return End({});
  }
  if (rule.kind == KW_RULE_CLOSED_PREFIX) return IsPurge(rule) ? PurgePrefix() : ClosePrefix();
  return SetRule(rule) ? End({}) : Progress::kDone;
}

// Fails the request and returns false if the rules are at their limit.
bool Applier::SetRule(const kw_rule& rule) {
  const Outcome outcome = parts_.state->SetRule(rule);
  if (outcome.ok()) {
    parts_.self->host->OnRulesChanged(rule.kind);
  } else {
    Fail(outcome, "the cluster's settings and rules are at their limit of " + std::to_string(kRulesMax) +
                      " entries or " + std::to_string(kRulesBytesMax >> 20) +
                      " MiB. Remove a setting, quota or limit first");
  }
  return outcome.ok();
}

Applier::Progress Applier::ClosePrefix() {
  kw_rule rule = at_->proposal.rule;
  if (parts_.state->rules.Find(rule).has_value()) return End({});
  const std::string value = EncodeClosedPrefix({.revision = parts_.state->mvcc->revision()});
  rule.value = ToSlice(value);
  if (!SetRule(rule)) return Progress::kDone;
  parts_.watches->hub().BeginAsking();
  return End({});
}

// The store counts the rule, the leases and the deletions together, when the whole entry has been applied.
Applier::Progress Applier::PurgePrefix() {
  if (!at_->run.has_value() && !BeginPurge()) return Progress::kDone;
  if (at_->unpurged_leases.has_value() && !RevokePurgedLeases()) return Progress::kMore;
  const Progress progress = StepKeys();
  return progress == Progress::kDone ? End(at_->run->outcome()) : progress;
}

// Fails the request and returns false if the prefix cannot be purged.
bool Applier::BeginPurge() {
  const State& state = *parts_.state;
  const kw_rule& rule = at_->proposal.rule;
  const std::string_view prefix = ToView(rule.name);
  if (!state.closed_prefixes.HasRule(prefix)) {
    Fail({KW_FAILED_PRECONDITION, KW_DETAIL_NONE},
         "cannot purge " + QuotePrefix(prefix) + ": it is not closed. Check `keywayctl prefix list`");
    return false;
  }
  const bool has_keys = SumPrefix(state.mvcc->index(), prefix).keys != 0;
  // A later copy of the enclosing prefix would silently lack these keys.
  if (const std::string_view outer = state.closed_prefixes.FindEnclosing(prefix); outer != prefix && has_keys) {
    Fail(Failure(KW_DETAIL_PREFIX_CLOSED), "keyway: prefix is closed: " + QuotePrefix(outer) +
                                               " also holds the keys to purge. Purge or reopen that prefix first");
    return false;
  }
  const bool closes_leases = has_keys && state.members.IsActive(kFeatureClosedLeases);
  // The closed prefixes inside this one lose their keys too, and must say so after it has been reopened.
  const auto& rules = state.rules.OfKind(KW_RULE_CLOSED_PREFIX);
  const std::map<std::string, std::string> emptied(rules.lower_bound(std::string(prefix)),
                                                   rules.lower_bound(FindPrefixEnd(prefix)));
  for (const auto& [name, before] : emptied) {
    ClosedPrefix purged = DecodeClosedPrefix(before);
    purged.is_purged = true;
    if (closes_leases) purged.purge_revision = state.mvcc->revision() + 1;
    const std::string value = EncodeClosedPrefix(purged);
    if (!SetRule({.kind = rule.kind, .name = ToSlice(name), .value = ToSlice(value)})) return false;
  }
  if (closes_leases) at_->unpurged_leases.emplace(state.leases.get());
  auto* const op = at_->arena.New<kw_op>();
  *op = {.kind = KW_OP_DELETE, .key = rule.name, .end = at_->arena.CopyOf(FindPrefixEnd(prefix))};
  Proposal deletion;
  deletion.txn = {.then_ops = op, .then_count = 1};
  at_->run.emplace(parts_.state, deletion, nullptr);
  return true;
}

// Revokes the next leases whose keys all lie in the prefix, and returns whether none is left. Without its keys, a lease
// would be renewed again, so the leases end before the keys do.
bool Applier::RevokePurgedLeases() {
  State& state = *parts_.state;
  const std::string_view prefix = ToView(at_->proposal.rule.name);
  const std::string prefix_end = FindPrefixEnd(prefix);
  std::vector<int64_t> ids;
  const bool has_more = at_->unpurged_leases->Step(1 + keys_left_ / kKeysOfLease, [&](int64_t id) { ids.push_back(id); });
  for (const int64_t id : ids) {
    std::vector<std::string> keys;
    state.leases->attached_keys().KeysFrom(id, {}, 1, &keys);
    if (keys.empty() || !keys.front().starts_with(prefix)) continue;
    state.leases->attached_keys().KeysFrom(id, prefix_end, 1, &keys);
    if (keys.size() != 1) continue;
    state.SaveLease(id, state.LeaseValue(id), false);
    state.leases->Forget(id);
    Add(parts_.metrics->leases_revoked, 1);
  }
  if (!has_more) at_->unpurged_leases.reset();
  if (has_more && at_->answer) at_->answer.WaitAgain();
  return !has_more;
}

Applier::Progress Applier::ApplyFailover() {
  const uint64_t previous_epoch = parts_.raft->applied_epoch();
  // A failover that was interrupted and repeated leaves this entry twice.
  if (previous_epoch == raft::EpochOf(at_->entry.term)) return Progress::kDone;
  const auto failovers = DecodeFailovers(at_->proposal.member_change);
  if (!failovers.has_value() || failovers->size() != 1) {
    parts_.self->Fail("entry " + std::to_string(at_->entry.index) + " contains a failover that cannot be decoded");
    return Progress::kDone;
  }
  ApplyFailoverTo(parts_.state, failovers->front(), previous_epoch);
  const int64_t revision = parts_.state->mvcc->revision();
  parts_.watches->hub().CancelAll(Failure(KW_DETAIL_COMPACTED), revision);
  Log(parts_.self->logger, KW_LOG_WARN, "failover_applied", {{"site", failovers->front().site}, {"revision", revision}});
  return Progress::kDone;
}

Applier::Progress Applier::ApplyRestore() {
  const Proposal& command = at_->proposal;
  State& state = *parts_.state;
  const bool is_write = command.action == KW_RESTORE_WRITE;
  // A crash must not bring back the users, or the readable keys, that such a step has taken away.
  if (!is_write && !parts_.raft->SaveCommit(at_->entry.index)) return Progress::kBlocked;
  const uint32_t reason_before = state.closure.reason();
  const std::string refusal =
      ApplyRestoreStep({command.action, command.restore_body, parts_.raft->applied_epoch(), parts_.self->now_ms()}, &state);
  if (!refusal.empty()) return Fail({KW_FAILED_PRECONDITION, KW_DETAIL_NONE}, refusal);
  const mvcc::PutTotals puts = state.mvcc->TakePuts();
  state.puts += puts.count;
  state.put_bytes += puts.bytes;
  if (is_write) return End({});
  const int64_t revision = state.mvcc->revision();
  if (reason_before == KW_CLOSED_RESTORING || state.closure.reason() == KW_CLOSED_RESTORING) {
    parts_.watches->hub().CancelAll(Failure(KW_DETAIL_COMPACTED), revision);
    parts_.watches->hub().OnCompacted(state.mvcc->compact_revision());
  }
  parts_.self->host->OnRulesChanged(command.action == KW_RESTORE_FINISH ? uint32_t{KW_RULE_SETTING} : uint32_t{KW_RULE_RESTORE});
  Log(parts_.self->logger, KW_LOG_WARN, "restore_step_applied", {{"step", NameRestoreAction(command.action)}, {"revision", revision}});
  return End({});
}

// By an alarm, a restore, or since the caller may not.
void Applier::Refuse(Outcome outcome, std::string_view text) {
  if (at_->proposal.kind == ProposalKind::kLeaseGrant) {
    parts_.state->leases->OnGrantRefused(at_->proposal.lease);
  }
  if (!text.empty()) Fail(outcome, text);
  Tell(outcome);
}

Applier::Progress Applier::ApplyAlarm() {
  const Proposal& proposal = at_->proposal;
  const Alarm alarm = {proposal.alarm.kind, proposal.alarm.member_id};
  const bool was_on = parts_.state->upkeep.alarms.contains(alarm);
  const bool is_automatic = proposal.source.id == 0 && alarm.kind == KW_ALARM_NO_SPACE &&
                            parts_.state->members.HasPassed(ReplayGate::kAlarmOrigins);
  const bool has_changed = parts_.state->ApplyAlarm(proposal.action, alarm, is_automatic);
  if (has_changed) {
    Log(parts_.self->logger, was_on ? KW_LOG_INFO : KW_LOG_ERROR, was_on ? "alarm_disarmed" : "alarm_raised",
        {{"alarm", AlarmName(alarm.kind)}, {"member", HexId(alarm.member)}});
  }
  if (!at_->answer) return Progress::kDone;
  at_->reply = at_->answer.NewReply();
  if (proposal.action == KW_ALARM_GET) {
    std::vector<Alarm> alarms = ActiveAlarms(parts_.state->upkeep, *parts_.damage);
    if (alarm.kind != KW_ALARM_NONE) {
      std::erase_if(alarms, [&](const Alarm& one) { return one.kind != alarm.kind; });
    }
    PutAlarms(alarms, at_->reply.get());
  } else if (has_changed || was_on) {
    PutAlarms({alarm}, at_->reply.get());
  }
  return End({});
}

Applier::Progress Applier::ApplyAuthChange() {
  Outcome outcome;
  if (!parts_.state->users.is_changing()) {
    // The store is written later. After a crash, the member must apply this change again, also without a leader.
    if (!parts_.raft->SaveCommit(at_->entry.index)) return Progress::kBlocked;
    auth::Change change;
    if (!auth::Decode(at_->proposal.auth_change, &change)) {
      parts_.self->Fail("entry " + std::to_string(at_->entry.index) +
                        " contains a user or role change that this release cannot decode. Run the same "
                        "release on all members.");
      return Progress::kDone;
    }
    outcome = parts_.state->ApplyAuthChange(change);
  }
  if (parts_.state->ChangeMoreUsers(keys_left_)) return Progress::kMore;
  Set(parts_.metrics->auth_revision, static_cast<int64_t>(parts_.state->users.revision()));
  Set(parts_.metrics->is_auth_enabled, parts_.state->users.is_enabled() ? 1 : 0);
  return End(outcome);
}

Applier::Progress Applier::ApplyCompact() {
  const Outcome outcome = parts_.state->mvcc->ApplyCompact(at_->proposal.revision);
  if (outcome.ok()) parts_.watches->hub().OnCompacted(parts_.state->mvcc->compact_revision());
  const bool is_physical =
      outcome.ok() && at_->answer && (at_->answer.request().flags & KW_REQ_PHYSICAL) != 0;
  if (!is_physical) return End(outcome);
  at_->answer.StopWaiting();
  physical_.push_back(std::move(at_->answer));
  return Progress::kDone;
}

void Applier::OnStored() {
  if (!parts_.checkpointer->IsCompactionStored() && !parts_.checkpointer->hold().IsStalled()) return;
  for (Answer& answer : std::exchange(physical_, {})) {
    if (answer) answer.Ok(answer.NewReply());
  }
}

}  // namespace keyway::core
