// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/recovery.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "kernel/base/limits.h"
#include "kernel/engine/format1.h"
#include "kernel/replica/log/log_owner.h"
#include "kernel/replica/membership/bootstrap_rule.h"
#include "kernel/replica/membership/replace_hint.h"
#include "kernel/replica/snapshot/restored_state.h"
#include "kernel/replica/snapshot/staged_snapshot.h"
#include "kernel/replica/settings.h"
#include "kernel/state/proposal.h"
#include "keyway/crc32c.h"

namespace keyway::core {
namespace {

bool MustWaitForCluster(const CoreConfig& config) {
  return DecideBootstrap(config).verdict == BootstrapVerdict::kWait;
}

}  // namespace

raft::InitialState MakeBootstrapLog(const Membership& members) {
  raft::InitialState log;
  std::string proposal;
  EncodeMemberProposal({}, ProposalKind::kBootstrap, EncodeMembers(members), &proposal);
  raft::Entry entry;
  entry.index = kBootstrapIndex;
  entry.term = 1;
  entry.kind = raft::EntryKind::kConfiguration;
  entry.data = SharedBytes::Copy(proposal);
  entry.crc32c = kw_crc32c(0, proposal.data(), proposal.size());
  log.hard_state = {.term = 1, .vote = 0, .commit = kBootstrapIndex};
  log.entries.push_back(entry);
  return log;
}

bool Recovery::Run(Recovered* out, std::string* error) {
  const CoreConfig& config = self_->config;
  if (OwnPeerUrls(config).empty()) {
    *error = "[cluster.members] does not name this node (\"" + config.name +
             "\"), or its URLs are not of the form http(s)://host:port";
    return false;
  }
  if (!ReadMeta(error)) return false;
  const auto write = [this](const StoreBatch& batch, std::string* why) { return engine_->WriteNow(batch, why); };
  if (!FinishUnpacking(engine_->store(), write, &out_.meta, error)) return false;
  const MetaTable& meta = out_.meta;
  // The log of a store that keeps nothing is what the member is. One that has begun anew is about to drop its log.
  const bool has_owner = !engine_->is_volatile();
  if (has_owner && meta.identity.has_value() && !meta.is_alone &&
      !CheckLogOwner(log_plugin_, *meta.identity, error)) {
    return false;
  }
  if (!log_.Open(&out_.meta, error)) return false;
  if (meta.failover.rejoin_term != 0 && !DiscardFencedHistory(error)) return false;
  if (meta.identity.has_value()) self_->identity = *meta.identity;
  if (IsBootstrapObsolete() && !DiscardBootstrap(error)) return false;
  const bool has_applied = meta.applied.has_value() && meta.applied->index > 0;
  bool is_done = false;
  if (!meta.identity.has_value()) {
    is_done = BeginNew(error);
  } else if (self_->identity.member_id == 0) {  // Stopped while it waited to be named.
    is_done = RestartUnnamed(error);
  } else if (log_.IsNew() && has_applied) {
    *error = std::string(
                 "the log is empty, but the store is not. Check [log] dir and that its disk is mounted. If "
                 "both are right, the log was lost, including votes and acknowledged entries") +
             kReplaceHint;
  } else if (log_.IsNew() && !meta.applied.has_value() && !MustWaitForCluster(config) && !meta.is_installing) {
    is_done = Bootstrap(error);  // The first start ended between the identity and the first entry.
  } else {
    is_done = Restart(error);
  }
  if (!is_done || (has_owner && !KeepLogOwner(log_plugin_, self_->identity, error))) return false;
  if (out_.damage.empty() && !WriteWithMarks({}, error)) return false;
  self_->bootstrapped_with = meta.bootstrapped_with;
  state_->is_staging = meta.snapshot.is_staging;
  state_->has_retired_copy = meta.is_installing && meta.snapshot.retired.has_value();
  const Applied& stored = out_.stored;
  state_->mvcc->FinishRestore(stored.revision, stored.compact_revision, stored.compacted);
  state_->mvcc->OnStored(stored.revision);
  *out = std::move(out_);
  return true;
}

bool Recovery::ReadMeta(std::string* error) {
  if (engine_->is_volatile() && !engine_->KeepMetaIn(log_plugin_.plugin, log_plugin_.table, error)) {
    *error = self_->config.store_name + ": " + *error;
    return false;
  }
  if (!ReadMetaTable(engine_->store(), &out_.meta, error)) {
    *error = self_->config.store_name + " cannot be read: " + *error + kReadHint;
    return false;
  }
  const uint32_t version = out_.meta.applied.value_or(Applied{}).cluster_version;
  if (version > self_->supported_version)
    *error = ExplainTooNew("the store", version, self_->supported_version);
  if (!CheckStoreFormat(out_.meta, error) || version > self_->supported_version) {
    self_->SetFailureReason(FailureReason::kFormatTooNew);
    return false;
  }
  if (out_.meta.is_damaged) {
    *error = std::string("the store's meta table is corrupt") + kReplaceHint;
    return false;
  }
  if (out_.meta.is_restoring) {
    *error = "a restore into this data directory was interrupted. Restore again with --replace";
    return false;
  }
  if (!out_.meta.fenced.empty()) {
    *error = "this member has fenced itself: " + out_.meta.fenced + kOutdatedHint;
    self_->SetFailureReason(FailureReason::kFenced);
  }
  return out_.meta.fenced.empty();
}

// ---- a new data directory --------------------------------------------------------------------------------

bool Recovery::BeginNew(std::string* error) {
  if (!log_.IsNew()) {
    // One that begins with the first entry holds all that there was.
    *error = std::string(
                 "the store is empty, but the log is not. Check [storage] dir and that its disk is mounted. "
                 "If both are right, the store was lost") +
             (log_.first() == kBootstrapIndex ? kReplaceHint : kLostStoreHint);
    return false;
  }
  self_->identity.incarnation = self_->random() | 1;
  if (!MustWaitForCluster(self_->config)) return Bootstrap(error);
  out_.is_waiting = true;
  Log(self_->logger, KW_LOG_INFO, "waiting_for_cluster", {{"name", self_->config.name}});
  return WriteIdentity(error);
}

bool Recovery::WriteIdentity(std::string* error) {
  StoreBatch batch;
  batch.Put(kTableMeta, kMetaIdentity, SharedBytes::Copy(EncodeIdentity(self_->identity)));
  if (self_->identity.member_id != 0) {  // It bootstraps a cluster.
    out_.meta.bootstrapped_with = self_->supported_version;
    batch.Put(kTableMeta, kMetaBootstrappedWith, SharedBytes::Copy(EncodeFormat(self_->supported_version)));
  }
  return WriteWithMarks(std::move(batch), error);
}

// Writes `batch` together with the format mark and the force_new_cluster mark, where they have to change.
bool Recovery::WriteWithMarks(StoreBatch batch, std::string* error) {
  MetaTable& meta = out_.meta;
  if (!meta.format_mark.has_value()) {
    meta.format_mark = kStoreFormatBase;
    batch.Put(kTableMeta, kMetaFormat, SharedBytes::Copy(EncodeFormat(kStoreFormatBase)));
  }
  // A node that is created with the option set must never act on it: it may have other members by its next start.
  const bool is_forced = self_->config.force_new_cluster;
  if (is_forced && !meta.is_forced) batch.Put(kTableMeta, kMetaForced, SharedBytes::Copy("1"));
  if (!is_forced && meta.is_forced) batch.Delete(kTableMeta, kMetaForced);
  meta.is_forced = is_forced;
  return batch.empty() || engine_->WriteNow(batch, error);
}

// Returns whether an earlier start bootstrapped this directory with other [cluster] settings and got no further. Such
// a member has never voted or acknowledged an entry, so the new settings can replace the old ones.
bool Recovery::IsBootstrapObsolete() const {
  const MetaTable& meta = out_.meta;
  const Applied applied = meta.applied.value_or(Applied{});
  const bool is_unused = log_.IsUnused() && log_.last() == kBootstrapIndex &&
                         applied.index <= kBootstrapIndex && applied.revision == 1 && !meta.is_installing;
  return is_unused && self_->identity.member_id != 0 &&
         !BootstrapsCluster(self_->config, self_->identity.cluster_id);
}

// The incarnation stays, because other members may have recorded it. RestartUnnamed() then empties the log.
bool Recovery::DiscardBootstrap(std::string* error) {
  Log(self_->logger, KW_LOG_WARN, "unused_bootstrap_discarded",
      {{"cluster", HexId(self_->identity.cluster_id)},
       {"reason",
        "this member has never voted or stored data, and the [cluster] settings have changed or state is "
        "\"auto\""}});
  self_->identity = {.incarnation = self_->identity.incarnation};
  out_.meta = {};
  out_.meta.identity = self_->identity;
  StoreBatch batch;
  batch.Clear(kTableMembers);
  batch.Clear(kTableMeta);
  batch.Put(kTableMeta, kMetaIdentity, SharedBytes::Copy(EncodeIdentity(self_->identity)));
  return WriteWithMarks(std::move(batch), error);
}

// Leaves a member whose snapshot was interrupted, and whose log is empty. The mark goes last, so a crash repeats all steps.
bool Recovery::DiscardFencedHistory(std::string* error) {
  if (!log_.Append({}, {.term = out_.meta.failover.rejoin_term}, error) || !log_.Reset(0, 0, error)) return false;
  // The tables stay until a snapshot replaces them. A recovery from them needs their applied point, and the fence's notice
  // to stay above the promoted site's revisions. The notice is the mark's value, so it goes when the tables do.
  StoreBatch batch;
  batch.Put(kTableMeta, kMetaInstalling, SharedBytes::Copy(out_.meta.failover.superseded));
  if (out_.meta.applied.has_value() && !engine_->is_volatile()) {
    batch.Put(kTableMeta, kMetaRetired, SharedBytes::Copy(EncodeApplied(*out_.meta.applied)));
  }
  for (const std::string_view key :
       {kMetaApplied, kMetaLogPromise, kMetaLogReset, kMetaDisputed, kMetaNamedBy, kMetaSuperseded, kMetaRejoining}) {
    batch.Delete(kTableMeta, key);
  }
  out_.meta = {};
  Log(self_->logger, KW_LOG_WARN, "site_rejoining", {});
  return engine_->WriteNow(batch, error) && ReadMetaTable(engine_->store(), &out_.meta, error);
}

// The node has no member id yet, so the current settings decide whether it bootstraps or joins.
bool Recovery::RestartUnnamed(std::string* error) {
  if (log_.IsUnused() && !log_.IsNew()) {
    if (!log_.Append({}, {.term = log_.hard_state().term}, error) || !log_.Reset(0, 0, error)) return false;
  }
  if (!MustWaitForCluster(self_->config) && log_.IsNew()) return Bootstrap(error);
  out_.is_waiting = true;
  return true;
}

// A new cluster: every initial member writes the same first entry.
bool Recovery::Bootstrap(std::string* error) {
  if (BootstrapDecision decision = DecideBootstrap(self_->config); decision.verdict != BootstrapVerdict::kBootstrap) {
    *error = std::move(decision.reason);
    return false;
  }
  Membership membership;
  if (!membership.Bootstrap(self_->config.initial_members, self_->config.cluster_token).ok()) {
    *error = "[cluster.members] lists a peer URL twice, or a URL that is not of the form http(s)://host:port";
    return false;
  }
  const Member* own = membership.FindByName(self_->config.name);
  KW_CHECK(own != nullptr);  // Run() has checked it.
  self_->identity.cluster_id = membership.cluster_id();
  self_->identity.member_id = own->id;
  if (!WriteIdentity(error)) return false;

  // Several members write this entry without having met, so it must be the same in every release. Their first leader
  // raises the version.
  if (membership.members().size() == 1) membership.RaiseVersion(self_->config.policy.release.floor_version);
  out_.log = MakeBootstrapLog(membership);
  Log(self_->logger, KW_LOG_INFO, "cluster_bootstrapped",
      {{"cluster", HexId(self_->identity.cluster_id)},
       {"member", HexId(self_->identity.member_id)},
       {"members", membership.members().size()}});
  return log_.Append(out_.log.entries, out_.log.hard_state, error);
}

// ---- a restart -------------------------------------------------------------------------------------------

bool Recovery::Restart(std::string* error) {
  if (engine_->is_volatile() && (log_.first() != 1 || out_.meta.applied.has_value())) {
    return RestartWithoutState(error);
  }
  bool is_ahead = false;
  if (!out_.meta.is_installing) {
    out_.stored = out_.meta.applied.value_or(Applied{});
    if (!RestoreState(&is_ahead, error)) return false;
  } else {
    state_->is_partial = true;
    Log(self_->logger, KW_LOG_WARN, "snapshot_was_interrupted", {});
  }
  if (!FitTerm(error) || !FitLog(error)) return false;
  if (out_.meta.is_format1 && !MigrateStore(error)) return false;
  if (is_ahead) {  // Of a batch whose end is missing. Only now: a start that is refused deletes nothing.
    StoreBatch batch;
    batch.ClearRecordsAbove(out_.stored.revision);
    if (!engine_->WriteNow(batch, error)) return false;
  }
  if (!DropUnusedCheckpoint(error)) return false;
  if (out_.meta.is_log_reset && !ForgetLogReset(error)) return false;
  raft::InitialState& log = out_.log;
  log.configuration = state_->members.Configuration();
  if (out_.meta.promise.has_value()) {
    log.promised_index = out_.meta.promise->index;
    log.promised_term = out_.meta.promise->term;
  }
  Log(self_->logger, KW_LOG_INFO, "recovered",
      {{"member", HexId(self_->identity.member_id)},
       {"revision", out_.stored.revision},
       {"keys", state_->mvcc->key_count()},
       {"applied", out_.stored.index},
       {"log_first", log.base_index + 1},
       {"log_last", log.base_index + log.entries.size()},
       {"term", log.hard_state.term}});
  return true;
}

// The engine has kept nothing, and the log does not reach back to the first entry: the leader sends a snapshot.
bool Recovery::RestartWithoutState(std::string* error) {
  if (out_.meta.applied.has_value()) {  // The log may not be reset to a snapshot yet, of which this is left.
    out_.stored = *out_.meta.applied;
  } else {
    out_.stored.index = log_.first() - 1;
    out_.stored.term = log_.base_term();
  }
  if (!FitTerm(error) || !FitLog(error)) return false;
  state_->is_partial = true;
  out_.stored = {};
  if (out_.meta.is_log_reset && !ForgetLogReset(error)) return false;
  Log(self_->logger, KW_LOG_WARN, "store_is_empty",
      {{"store", self_->config.store_name},
       {"reason",
        "the store is volatile and the log does not go back to the first entry, so this member waits for a "
        "snapshot"},
       {"log_first", log_.first()}});
  return true;
}

bool Recovery::RestoreState(bool* is_ahead, std::string* error) {
  const Applied& stored = out_.stored;
  std::optional<Format1Reader> format1;
  const StorePlugin store =
      out_.meta.is_format1
          ? format1.emplace(engine_->store(), out_.meta.migration_cursor, stored.revision).store()
          : engine_->store();
  RestoredState restored(store, self_->config.store_name, state_, /*drops_damaged=*/false);
  if (!restored.ReadSmallTables(error) || !ReadIndexCheckpoint(error)) return false;
  const bool has_index = out_.index_checkpoint.status == FoundIndexCheckpoint::Status::kLoaded;
  if (!has_index && !restored.ReadRecords(stored.revision, error)) return false;
  const std::string damage = restored.Damage(stored);
  if (out_.meta.is_format1 && !damage.empty()) {
    *error = "the store has format 1 and is damaged, so it cannot be migrated: " + damage + kReplaceHint;
    return false;
  }
  // If nothing is missing, what was skipped does not count.
  *is_ahead =
      restored.is_ahead() || out_.index_checkpoint.is_ahead || (restored.gaps() != 0 && damage.empty());
  if (out_.meta.applied.has_value() && !JudgeState(damage, error)) return false;
  return CheckSettings(*self_, state_->members, error);
}

bool Recovery::ReadIndexCheckpoint(std::string* error) {
  using Status = FoundIndexCheckpoint::Status;
  const Applied& stored = out_.stored;
  if (!HasPassed(stored.cluster_version, ReplayGate::kIndexCheckpoints)) return true;
  const bool is_enabled = self_->config.index_checkpoint_after != 0;
  FoundIndexCheckpoint& found = out_.index_checkpoint;
  if (!IndexCheckpointReader(engine_->store(), stored, state_).Read(is_enabled, &found, error)) {
    *error = self_->config.store_name + " cannot be read: " + *error + kReadHint;
    return false;
  }
  if (found.status == Status::kLoaded) {
    Log(self_->logger, KW_LOG_INFO, "index_checkpoint_loaded",
        {{"revision", found.base_revision},
         {"segments", found.segments.size()},
         {"replayed", found.replayed_count}});
    // The checkpoint lacks the sizes of the older versions.
    const std::optional<RecordSizes>& sizes = out_.meta.snapshot.record_sizes;
    mvcc::ObsoleteRecords& obsolete = state_->mvcc->obsolete();
    if (!sizes.has_value() || sizes->digest != stored.digest || !obsolete.Decode(sizes->obsolete)) {
      obsolete.AddUnknown(stored.revision + 1);
    }
  } else if (found.status == Status::kUnused) {
    Log(self_->logger, KW_LOG_INFO, "index_checkpoint_unused", {{"reason", found.reason}});
  } else if (found.status == Status::kDamaged) {
    Log(self_->logger, KW_LOG_WARN, "index_checkpoint_damaged", {{"reason", found.reason}});
  }
  return true;
}

// The table may have damaged blocks. An engine can get rid of them now, because no view is open yet.
bool Recovery::DropUnusedCheckpoint(std::string* error) {
  using Status = FoundIndexCheckpoint::Status;
  const Status status = out_.index_checkpoint.status;
  if (status == Status::kAbsent || status == Status::kLoaded || !out_.damage.empty()) return true;
  StoreBatch batch;
  batch.Clear(kTableIndex);
  if (engine_->WriteNow(batch, error)) return true;
  *error = "cannot delete the unused index checkpoint: " + *error +
           ". Correct the cause and start again, or run `keywayctl defrag --data-dir`";
  return false;
}

// RestoreState() has verified the store, and no check is left that could refuse the start.
bool Recovery::MigrateStore(std::string* error) {
  MetaTable& meta = out_.meta;
  Log(self_->logger, KW_LOG_INFO, "store_migration_started",
      {{"from_format", 1}, {"to_format", kStoreFormatBase}, {"resumed", !meta.migration_cursor.empty()}});
  const auto write = [this](const StoreBatch& batch, std::string* why) {
    return engine_->WriteNow(batch, why);
  };
  const size_t batch_records = std::min(kStoreBatchOps, self_->config.steps.store_ops_per_call);
  if (!MigrateFormat1(engine_->store(), out_.stored, meta.migration_cursor, batch_records, write, error)) {
    *error = "the migration from store format 1 stopped, and continues at the next start: " + *error;
    return false;
  }
  meta.format_mark = kStoreFormatBase;
  out_.stored.members = State::DigestOfMembers(state_->members);
  Log(self_->logger, KW_LOG_INFO, "store_migration_finished",
      {{"format", kStoreFormatBase}, {"revision", out_.stored.revision}});
  return true;
}

// Whether to go on with what the engine gave back.
bool Recovery::JudgeState(const std::string& damage, std::string* error) {
  if (damage.empty()) return true;
  const Applied& stored = out_.stored;
  const uint64_t digest = state_->digest();
  out_.damage = damage;
  out_.is_incomplete = digest != stored.digest;
  // By another list of members this one could think that it decides alone.
  if (out_.is_incomplete && State::DigestOfMembers(state_->members) != stored.members) {
    *error = damage + "; the member list is damaged too" + kReplaceHint;
    return false;
  }
  state_->keys_digest.AddLost(stored.digest - digest);  // Else the next batch would vouch for what is left.
  return true;
}

// Of a log and a store that are not of the same time.
const char* Recovery::ApartHint() const {
  return state_->members.Configuration().voters.size() > 1 ? kOutdatedHint : kReplaceHint;
}

bool Recovery::FitTerm(std::string* error) {
  raft::HardState& state = out_.log.hard_state;
  state = log_.hard_state();
  const uint64_t applied_term = out_.stored.term;
  if (state.term >= applied_term) return true;
  if (out_.meta.is_log_reset) {
    // The node ended between the last batch of the snapshot and the hard state. It has not voted in the
    // snapshot's term: a vote is durable before it is sent.
    state.term = applied_term;
    state.vote = 0;
    return true;
  }
  *error = "the log is older than the store: the log is at term " + std::to_string(state.term) +
           ", but the store has applied entries of term " + std::to_string(applied_term) +
           ". Votes and acknowledged entries are missing" + ApartHint();
  return false;
}

bool Recovery::FitLog(std::string* error) {
  const Applied& stored = out_.stored;
  raft::InitialState& log = out_.log;
  const uint64_t base = log_.first() - 1;
  bool is_behind = stored.index > log_.last();
  if (!is_behind && !state_->is_partial && stored.index < base) {
    *error = "the log begins at " + std::to_string(log_.first()) + ", but the store ends at entry " +
             std::to_string(stored.index) + ": entries are missing" + ApartHint();
    return false;
  }
  if (!is_behind) {
    // A partial state applies nothing before its snapshot, which is at least as new as the commit index.
    if (!log_.Read(state_->is_partial ? log.hard_state.commit : stored.index, &log, error)) return false;
    uint64_t term = stored.term;
    if (stored.index == base) term = log_.base_term();
    if (stored.index > log.base_index) term = log.entries[stored.index - log.base_index - 1].term;
    is_behind = !state_->is_partial && stored.index > 0 && term != stored.term;
  }
  if (is_behind && !out_.meta.is_log_reset) {
    *error = "the log ends at " + std::to_string(log_.last()) + ", but the store has applied entry " +
             std::to_string(stored.index) + " of term " + std::to_string(stored.term) +
             ": the log is older than the store, so entries or votes were lost" + ApartHint();
    return false;
  }
  if (is_behind) {  // A snapshot was installed and the log not yet reset to it.
    log.entries.clear();
    log.stored_terms.clear();
    if (!log_.Reset(stored.index, stored.term, error)) return false;
    log.hard_state.commit = stored.index;
    log.base_index = log_.first() - 1;
    log.base_term = log_.base_term();
  }
  log.applied = state_->is_partial ? log.base_index : stored.index;
  log.hard_state.commit = std::max(log.hard_state.commit, log.applied);
  return true;
}

// The log is no older than the engine any more. The mark goes at once: as long as it is there, a log that has
// lost entries and votes is taken for one that a snapshot is ahead of.
bool Recovery::ForgetLogReset(std::string* error) {
  // The term may be the snapshot's, and is not looked for there again.
  if (!log_.Append({}, out_.log.hard_state, error)) return false;
  StoreBatch batch;
  batch.Delete(kTableMeta, kMetaLogReset);
  return engine_->WriteNow(batch, error);
}

}  // namespace keyway::core
