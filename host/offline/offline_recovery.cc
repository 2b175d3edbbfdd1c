// SPDX-License-Identifier: Apache-2.0
#include "host/offline/offline_recovery.h"

#include <algorithm>
#include <utility>

#include "host/offline/loss_counter.h"
#include "kernel/base/limits.h"
#include "kernel/engine/salvage.h"
#include "kernel/engine/stray_records.h"
#include "kernel/replica/log/log_owner.h"
#include "kernel/replica/membership/fence.h"
#include "kernel/replica/membership/replace_hint.h"
#include "kernel/replica/settings.h"
#include "kernel/replica/snapshot/restored_state.h"
#include "kernel/replica/snapshot/staged_snapshot.h"
#include "kernel/service/users/user_requests.h"

namespace keyway::core {
namespace {

constexpr const char* kOthersMayHoldMore =
    "This member lacks any writes that the other members acknowledged without it.";

std::string DescribeMember(const Member& member) {
  return member.name.empty() ? HexId(member.id) : member.name + " (" + HexId(member.id) + ")";
}

// Detects that an old copy of the log or of the store was put back. Returns the reason, or an empty text.
std::string ExplainOutdated(const LogRecovery& log, const Applied& stored) {
  if (log.hard_state().term < stored.term || log.last() < stored.index) {
    return "this member's log is older than its store";
  }
  return log.first() > stored.index + 1 ? "this member's store is older than its log" : "";
}

}  // namespace

OfflineRecovery::OfflineRecovery(CoreConfig config, CoreDeps deps)
    : config_(std::move(config)), deps_(std::move(deps)) {
  no_transport_.size = sizeof no_transport_;
  no_transport_.set_peers = [](kw_plugin*, uint64_t, const kw_peer*, size_t, kw_error*) -> int32_t {
    return KW_OK;
  };
  deps_.transport = &no_transport_;
  deps_.executor = &executor_;
}

// ---- plans -----------------------------------------------------------------------------------------------

bool OfflineRecovery::PlanNewCluster(const std::vector<std::string>& peer_urls, std::string* error) {
  if (!Load(error)) return false;
  Membership& membership = parts_.state->members;
  const Member* known = membership.Find(plan_.old_member_id);
  if (plan_.old_member_id == 0) {  // The identity was lost with the store.
    const auto& members = membership.members();
    known = members.size() == 1 ? &members.begin()->second : membership.FindByName(config_.name);
  }
  Member self = known == nullptr ? Member{} : *known;
  if (!peer_urls.empty()) self.peer_urls = peer_urls;
  if (!NormalizeUrls(&self.peer_urls).ok()) {
    *error = (self.peer_urls.empty() ? "the peer URL of this member is not known"
                                     : "the peer URL " + self.peer_urls[0] + " is not valid") +
             ": name one of the form http(s)://host:port with --peer-urls";
    return false;
  }
  NoteOtherMembers(self.id);
  // The site that replaced a fenced member has jumped too, and has used the revisions that follow.
  const int64_t highest = std::max(plan_.revision, Fence::FindPromotedRevision(meta_.failover.superseded));
  if (!plan_.is_whole) {
    plan_.next_revision =
        ChooseStartRevision(ForkKind::kRecovery, membership, self, highest, parts_.self->public_random()) + 1;
  }
  Identity& identity = parts_.self->identity;  // Core::Replay() has drawn a new one.
  identity.member_id = self.id = membership.NewMemberId(self.peer_urls, parts_.self->random());
  self.is_learner = self.is_read_replica = self.is_standby = false;
  self.incarnation = identity.incarnation;
  plan_.cluster_id = identity.cluster_id;
  plan_.member_id = self.id;
  plan_.name = self.name;
  plan_.peer_urls = self.peer_urls;
  membership.BeginAnew(identity.cluster_id, std::move(self));
  parts_.state->ClearUpkeep();
  if (!plan_.is_whole && membership.IsActive(kFeatureOnlineRecovery))
    parts_.state->EndSessions(/*delays_locks=*/true);
  RecordFork(ForkKind::kRecovery);
  return true;
}

// Below cluster version 6, the state has no history record, and the new cluster ID or lineage stands for the fork.
void OfflineRecovery::RecordFork(ForkKind kind) {
  const Membership& members = parts_.state->members;
  if (!members.HasPassed(ReplayGate::kHistoryRecord)) return;
  const uint64_t epoch = raft::EpochOf(plan_.term);
  const Fork fork = {.id = parts_.self->public_random() | 1,
                     .derived_id = DeriveHistoryId(members.cluster_id(), members.lineage(), epoch),
                     .kind = kind,
                     .fork_revision = plan_.revision,
                     .start_revision = plan_.next_revision - 1,
                     .epoch = epoch,
                     .ends = {{plan_.term, plan_.index}}};
  KW_CHECK(parts_.state->SetRule(MakeHistoryRule(EncodeHistory(ExtendHistory(parent_, fork)))).ok());
}

bool OfflineRecovery::PlanExport(std::string* error) {
  if (!Load(error)) return false;
  if (parts_.state->closure.reason() == KW_CLOSED_RESTORING) {
    *error =
        "this member has only a part of a restore. Start the cluster, and finish or abort that restore first";
    return false;
  }
  if (parts_.state->members.Configuration().voters.size() > 1) plan_.notes.emplace_back(kOthersMayHoldMore);
  return true;
}

bool OfflineRecovery::PlanForcedCluster(std::string* error) {
  if (!Load(error)) return false;
  Membership& membership = parts_.state->members;
  const Member* const own = membership.Find(plan_.old_member_id);
  if (!meta_.failover.superseded.empty()) {
    *error =
        "a failover to another site has fenced this member. Remove the option, start the member, and run "
        "`keywayctl site rejoin`. If the promoted site is lost, run `keywayctl member recover --force` "
        "instead";
    return false;
  }
  if (own == nullptr || !meta_.identity.has_value() || !plan_.is_whole || plan_.needs_copy) {
    *error = "the data of this member is incomplete.";
    if (own == nullptr) *error += " It is not in the member list of its cluster.";
    if (!plan_.outdated.empty()) *error = "the data of this member is outdated: " + plan_.outdated + ".";
    for (const std::string& note : plan_.notes) *error += " " + note;
    *error += " Choose another member, or run `keywayctl member recover`, which reports the loss first";
    return false;
  }
  // The ids stay, but the incarnation is the new one that Core::Replay() has drawn. The old cluster may have added
  // members that are unknown here, and so cannot be removed. This member would follow one that names its incarnation.
  Identity& identity = parts_.self->identity;
  identity.cluster_id = plan_.old_cluster_id;
  identity.member_id = plan_.old_member_id;
  if (!CheckSettings(*parts_.self, membership, error)) return false;
  Member published = *own;
  published.incarnation = identity.incarnation;
  if (!membership.Apply({.kind = ChangeKind::kPublish, .member = published}).ok()) {
    *error = "the name of this member is too long. Run `keywayctl member recover` instead";
    return false;
  }
  plan_.cluster_id = plan_.old_cluster_id;
  plan_.member_id = plan_.old_member_id;
  if (own->is_learner) KW_CHECK(membership.Apply({.kind = ChangeKind::kPromote, .member = *own}).ok());
  if (!membership.HasPassed(ReplayGate::kHistoryRecord)) forced_from_ = membership.lineage();
  membership.ForgetOthers(plan_.member_id, parts_.self->random());
  RecordFork(ForkKind::kForced);
  return true;
}

bool OfflineRecovery::IsForcePending(const StorePlugin& store) {
  MetaTable meta;
  std::string ignored;
  if (!ReadMetaTable(store, &meta, &ignored) || !CheckStoreFormat(meta, &ignored)) return false;
  if (meta.is_damaged || meta.is_restoring || !meta.fenced.empty()) return false;
  return !meta.is_forced && meta.identity.has_value() && meta.identity->member_id != 0;
}

// Reports what the other members of the old cluster may hold beyond this one.
void OfflineRecovery::NoteOtherMembers(uint64_t own_id) {
  const Membership& membership = parts_.state->members;
  std::string others;
  bool has_voters = false;
  for (const auto& [id, member] : membership.members()) {
    if (id == own_id) continue;
    others += (others.empty() ? "" : ", ") + DescribeMember(member);
    plan_.other_urls.insert(plan_.other_urls.end(), member.client_urls.begin(), member.client_urls.end());
    has_voters = has_voters || !member.is_learner;
  }
  if (has_voters && plan_.index > committed_) {
    plan_.unconfirmed_entries = plan_.index - committed_;
    plan_.notes.push_back(std::to_string(plan_.unconfirmed_entries) +
                          " log entries are not known to be committed. They are kept, because clients may "
                          "have seen them acknowledged.");
  }
  if (membership.IsRemoved(plan_.old_member_id)) {
    plan_.notes.emplace_back("This member was removed from its cluster. All later writes are missing.");
    plan_.is_whole = false;
  } else if (has_voters) {
    plan_.notes.emplace_back(kOthersMayHoldMore);
    plan_.is_whole = false;
  }
  if (!others.empty()) {
    plan_.notes.push_back(
        "These members are removed: " + others +
        ". Move their data aside before you start them again, because it may have later writes.");
  }
}

// ---- loading ---------------------------------------------------------------------------------------------

// Builds the state from the store and all log entries.
bool OfflineRecovery::Load(std::string* error) {
  const StorePlugin store{deps_.store_plugin, deps_.store};
  if (!ReadMetaTable(store, &meta_, error)) {
    *error = config_.store_name + " cannot be read: " + *error + kCopyHint;
    return false;
  }
  if (!CheckStoreFormat(meta_, error)) return false;
  StoreWriter writer(store.plugin, store.table, config_.steps.store_ops_per_call);
  const auto write = [&writer](const StoreBatch& batch, std::string* why) {
    return writer.Write(batch, why);
  };
  if (!FinishUnpacking(store, write, &meta_, error)) return false;
  if (meta_.is_installing && meta_.snapshot.retired.has_value()) {
    meta_.applied = meta_.snapshot.retired;  // See Recovery::DiscardFencedHistory().
    meta_.failover.superseded = meta_.snapshot.installing_mark;
  } else if (meta_.is_installing) {
    *error =
        "this member stopped while it received a snapshot, so its store is incomplete. Use another member";
    return false;
  }
  stored_ = meta_.applied.value_or(Applied{});
  if (stored_.cluster_version > kClusterVersionNewest) {
    *error = ExplainTooNew("the store", stored_.cluster_version, kClusterVersionNewest);
    return false;
  }
  if (meta_.is_format1) {
    const StorePlugin sealed = format1_.emplace(store, meta_.migration_cursor, stored_.revision).store();
    deps_.store_plugin = sealed.plugin;
    deps_.store = sealed.table;
  }
  Core& core = core_.emplace(config_, deps_, &inbox_);
  parts_ = core.LendParts();
  raft::InitialState rest;
  if (!ReadStore(error) || !ReadLog(&rest, error)) return false;
  NoteMemberCondition();
  State& state = *parts_.state;
  state.mvcc->FinishRestore(stored_.revision, stored_.compact_revision, stored_.compacted);
  state.mvcc->OnStored(stored_.revision);
  plan_.index = rest.hard_state.commit;
  plan_.term = rest.entries.empty() ? stored_.term : rest.entries.back().term;
  if (std::string why; !plan_.needs_copy && !FindsAllRecords(parts_.engine->store(), &why)) {
    plan_.needs_copy = true;
    plan_.notes.push_back(config_.store_name + " has all its records, but " + why + ". They are copied.");
  }
  if (plan_.needs_copy) parts_.engine->LookForStrayRecords();
  if (!core.Replay(std::move(rest), error)) return false;
  parent_ = ReadHistory(state, raft::EpochOf(plan_.term));
  if (!parent_.empty() && !parent_.back().is_provisional()) plan_.old_history_id = parent_.back().id;
  state.members.RaiseVersion(stored_.cluster_version);  // The table of members may have been damaged.
  plan_.revision = state.mvcc->revision();
  plan_.next_revision = plan_.revision + 1;
  plan_.revisions += static_cast<uint64_t>(plan_.revision - stored_.revision);
  plan_.keys = state.mvcc->key_count();
  plan_.leases = state.leases->count();
  plan_.users_roles_and_rules = state.users.users().size() + state.users.roles().size();
  for (const auto& [kind, rules] : state.rules.by_kind()) {
    if (kind != KW_RULE_HISTORY && kind != KW_RULE_RESTORE) plan_.users_roles_and_rules += rules.size();
  }
  return true;
}

bool OfflineRecovery::ReadStore(std::string* error) {
  State& state = *parts_.state;
  is_applied_lost_ = meta_.is_damaged && !meta_.applied.has_value();
  LossCounter counter(stored_.compact_revision);
  RestoredState restored(parts_.engine->store(), config_.store_name, &state, /*drops_damaged=*/true,
                         &counter);
  if (!restored.Read(is_applied_lost_ ? INT64_MAX : stored_.revision, error)) return false;
  // A digest of 0 means that nothing records what the store should hold.
  const std::string damage = stored_.digest == 0 ? "" : restored.Damage(stored_);
  if (is_applied_lost_) {
    // No log entry can be matched to the store, so none is applied. The new cluster counts entries from the start.
    stored_.index = stored_.term = 1;
    stored_.revision = state.mvcc->revision();
    plan_.notes.push_back("The applied index in " + config_.store_name +
                          " is damaged. Writes that only the log held, usually those of the last second, are "
                          "lost.");
  }
  if (!damage.empty()) plan_.notes.push_back(damage + ". That data is lost; the readable data is kept.");
  if (!damage.empty() && meta_.is_format1) {
    plan_.notes.emplace_back(
        "The store has format 1, which has no checksum for each record. A kept value may be damaged.");
  }
  has_records_ahead_ = restored.is_ahead();
  intact_records_ = restored.intact();
  plan_.needs_copy = meta_.is_damaged || restored.has_findings() || !damage.empty();
  plan_.revisions = counter.CountIntactRevisions();
  if (damage.empty() && !is_applied_lost_) return true;

  DataLoss& loss = plan_.loss;
  loss.is_damaged = true;
  loss.is_unrecognized = intact_records_ == 0 && (stored_.revision > 1 || restored.has_findings());
  loss.revisions = counter.CountDamagedRevisions();
  if (!is_applied_lost_) loss.revisions += counter.CountMissingRevisions(stored_.revision);
  loss.keys = counter.CountDamagedKeys();
  if (const auto& count = meta_.key_count; count.has_value() && count->index == stored_.index) {
    loss.keys = std::max(loss.keys, count->keys - std::min<uint64_t>(count->keys, state.mvcc->key_count()));
  } else if (restored.gaps() != 0 || (!damage.empty() && counter.CountDamagedRevisions() == 0)) {
    // A missing record leaves no trace if its revision is compacted or has other records.
    loss.is_uncounted = true;
    plan_.notes.emplace_back(
        "The store does not record how many keys it had, so the loss may be much larger than these counts. "
        "Compare the number of kept keys with the number that you expect.");
  }
  return true;
}

// Fills `rest` with the log entries that the store has not applied. All of them count as committed from now on.
bool OfflineRecovery::ReadLog(raft::InitialState* rest, std::string* error) {
  rest->base_index = rest->applied = rest->hard_state.commit = committed_ = stored_.index;
  rest->base_term = rest->hard_state.term = stored_.term;
  if (meta_.is_alone || meta_.is_installing || is_applied_lost_)
    return true;  // The log does not continue this store.
  const LogPlugin plugin{deps_.log_plugin, deps_.log};
  if (meta_.identity.has_value() && !CheckLogOwner(plugin, *meta_.identity, error)) return false;
  LogRecovery log(parts_.self, parts_.engine, plugin);
  if (!log.OpenRest(stored_, &plan_.notes, error) || !ReadLogEntries(&log, rest, error)) return false;
  if (rest->hard_state.commit == 0) {
    *error = log.last() == 0
                 ? "this member holds no data: it has not joined a cluster yet"
                 : "the store was lost, and the log does not go back to the first entry. Use another "
                   "member, or restore a backup";
    return false;
  }
  if (log.is_salvaged()) {
    plan_.loss.is_damaged = true;
    plan_.loss.log_entries =
        log.last_before_damage() - std::min(log.last_before_damage(), rest->hard_state.commit);
  } else if (!meta_.is_log_reset && parts_.state->members.Configuration().voters.size() > 1) {
    plan_.outdated = ExplainOutdated(log, stored_);
  }
  return true;
}

bool OfflineRecovery::ReadLogEntries(LogRecovery* log, raft::InitialState* rest, std::string* error) {
  rest->hard_state.term = std::max(log->hard_state().term, stored_.term);
  const std::string stored = "The store ends at entry " + std::to_string(stored_.index);
  if (log->last() < stored_.index && !log->is_salvaged() && !meta_.is_log_reset) {
    plan_.loss.is_damaged = true;
    plan_.notes.push_back(stored + ", but the log ends at entry " + std::to_string(log->last()) +
                          ". The log is missing or old, so any writes that only the log held are lost.");
  }
  if (log->last() <= stored_.index) return true;
  if (log->first() > stored_.index + 1) {
    plan_.loss.is_damaged = true;
    plan_.loss.log_entries = log->last() - stored_.index;
    plan_.notes.push_back(stored + ", but the log holds entries " + std::to_string(log->first()) + " to " +
                          std::to_string(log->last()) +
                          ". The store is an old copy, so all later writes are lost.");
    return true;
  }
  raft::InitialState found;
  if (!log->Read(stored_.index, &found, error)) return false;
  std::vector<raft::Entry>& entries = found.entries;
  const size_t applied = stored_.index - found.base_index;
  const uint64_t term = applied == 0 ? found.base_term : entries[applied - 1].term;
  if (term != stored_.term) return true;  // The log is older than a snapshot that was installed.
  entries.erase(entries.begin(), entries.begin() + static_cast<ptrdiff_t>(applied));
  committed_ = std::max(log->hard_state().commit, stored_.index);
  rest->hard_state.term = std::max(rest->hard_state.term, entries.back().term);
  rest->hard_state.commit = entries.back().index;
  rest->entries = std::move(entries);
  return true;
}

// Reports what the meta table says about the member, and repairs the authentication settings.
void OfflineRecovery::NoteMemberCondition() {
  if (meta_.identity.has_value()) {
    plan_.old_cluster_id = meta_.identity->cluster_id;
    plan_.old_member_id = meta_.identity->member_id;
  }
  if (!meta_.fenced.empty()) plan_.outdated = "this member has fenced itself: " + meta_.fenced;
  if (!meta_.failover.superseded.empty())
    plan_.outdated = "this member was fenced by a failover to another site";
  for (const std::string& why : {meta_.fenced, meta_.disputed}) {
    if (!why.empty())
      plan_.notes.push_back("This member was fenced: " + why + ". Its data is used as it is.");
  }
  if (meta_.promise.has_value()) {
    plan_.notes.push_back(
        "The log was damaged earlier, and the leader had not yet resent the entries up to " +
        std::to_string(meta_.promise->index) + ".");
  }
  plan_.is_whole = plan_.notes.empty() && plan_.outdated.empty();
  if (parts_.state->MendUsers(DrawTokenKey(parts_.self))) {
    plan_.notes.push_back(
        std::string(
            "The cluster's authentication settings were lost. Users, passwords and roles are kept. ") +
        (parts_.state->users.is_enabled()
             ? "Authentication is enabled, because the user root exists."
             : "Authentication is disabled, because the user root does not exist."));
  }
}

// ---- writing ---------------------------------------------------------------------------------------------

uint64_t OfflineRecovery::MeasureIntactRecords() const {
  uint64_t bytes = 0;
  const auto count = [&bytes](std::string_view key, std::string_view value, bool /*is_moved*/) {
    if (mvcc::OpenSealed(value).is_intact) bytes += key.size() + value.size();
  };
  std::string ignored;  // The copy reports a store that cannot be read.
  return SalvageRecords(parts_.engine->store(), &ignored, count, [](std::string_view) {}) ? bytes : 0;
}

bool OfflineRecovery::CopyIntactRecords(StoreWriter* writer, std::string* error) {
  StoreBatch batch;
  for (uint32_t table = 0; table < kTableEnd; ++table) batch.Clear(table);
  bool is_written = true;
  size_t copied = 0;
  const auto copy = [&](std::string_view key, std::string_view value, bool /*is_moved*/) {
    if (!mvcc::OpenSealed(value).is_intact || IsRecordAbove(stored_.revision, key)) return;
    ++copied;
    batch.Put(kTableRevisions, key, SharedBytes::Copy(value));
    if (batch.bytes() < kStoreBatchBytes || !is_written) return;
    is_written = writer->Write(batch, error);
    batch = StoreBatch();
  };
  const bool is_read = SalvageRecords(parts_.engine->store(), error, copy, [](std::string_view) {});
  if (!is_written) return false;
  if (is_read && copied == intact_records_) return writer->Write(batch, error);
  *error = config_.store_name + " cannot be read: " + (is_read ? kReadsDiffer : *error) + kCopyHint;
  return false;
}

bool OfflineRecovery::Commit(const StorePlugin& target, std::string* error) {
  StoreWriter writer(target.plugin, target.table, config_.steps.store_ops_per_call);
  const auto write = [&writer](const StoreBatch& batch, std::string* why) {
    return writer.Write(batch, why);
  };
  if (plan_.needs_copy) {
    if (!CopyIntactRecords(&writer, error)) return false;
  } else if (meta_.is_format1) {
    if (!MigrateFormat1(target, stored_, meta_.migration_cursor, kStoreBatchOps, write, error)) return false;
  } else if (HasPassed(stored_.cluster_version, ReplayGate::kIndexCheckpoints)) {
    // The recovery makes the checkpoint stale. A batch of its own lets the engine get rid of damaged blocks in it.
    StoreBatch checkpoint;
    checkpoint.Clear(kTableIndex);
    if (!writer.Write(checkpoint, error)) return false;
  }
  if (has_records_ahead_) {  // The replayed entries write them again.
    StoreBatch ahead;
    ahead.ClearRecordsAbove(stored_.revision);
    if (!writer.Write(ahead, error)) return false;
  }
  Applied applied = core_->applied();
  if (plan_.next_revision != plan_.revision + 1) {
    // Clients may know revisions that are lost. A compaction at the new revision makes them read everything again.
    applied.revision = applied.compact_revision = plan_.next_revision - 1;
    applied.compacted = false;
  }
  // The other tables may be damaged, and a copy has only records.
  for (const Table table : kReplicatedTables) {
    if (table != kTableRevisions) parts_.state->SaveAnew(table);
  }
  StoreBatch& batch = parts_.state->changes;
  batch.Clear(kTableMeta);
  batch.Put(kTableMeta, kMetaFormat,
            SharedBytes::Copy(EncodeFormat(meta_.format_mark.value_or(kStoreFormatBase))));
  batch.Put(kTableMeta, kMetaIdentity, SharedBytes::Copy(EncodeIdentity(parts_.self->identity)));
  PutApplied(applied, &batch);
  batch.Put(kTableMeta, kMetaAlone, SharedBytes::Copy("1"));
  if (forced_from_.has_value()) {
    std::string position;
    PutFixed64(&position, plan_.term);
    PutFixed64(&position, plan_.index);
    PutFixed32(&position, *forced_from_);
    batch.Put(kTableMeta, kMetaForced, SharedBytes::Copy("1"));
    batch.Put(kTableMeta, kMetaForcedAt, SharedBytes::Copy(position));
  }
  return writer.Write(batch, error);
}

}  // namespace keyway::core
