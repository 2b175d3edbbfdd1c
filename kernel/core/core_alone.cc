// SPDX-License-Identifier: Apache-2.0
//
// A member begins a new cluster, alone, with what it has: the last resort when no majority of the old one is
// left (`keywayctl member recover`), or when its own state is damaged and there is no better copy.
//
//   PlanAlone()   the engine's contents, and on top every entry of the log, whether it was known to be
//                 committed or not: it may have been acknowledged. In memory only.
//   BeginAlone()  one atomic batch: what the log had beyond the engine, another cluster, member and
//                 incarnation, a membership of one, and the mark "alone". Before it the member is what it was;
//                 after it the frames of the old members are those of another cluster.
//   LogRecovery   at the next start: the log of the old cluster is dropped, then the mark. Whoever joins gets a
//                 snapshot, never old entries.
//
// So it may be interrupted anywhere, and repeated.
//
// An export does the same with a copy of the files, but for the membership and the revisions: they stay.
#include <algorithm>

#include "kernel/base/limits.h"
#include "kernel/core/alone.h"
#include "kernel/core/core.h"
#include "kernel/engine/salvage.h"
#include "kernel/engine/stray_records.h"
#include "kernel/replica/log_owner.h"
#include "kernel/replica/log_recovery.h"
#include "kernel/replica/replace_hint.h"
#include "kernel/replica/restored_state.h"
#include "kernel/service/user_requests.h"

namespace keyway::core {
namespace {

std::string NameOf(const Member& member) {
  return member.name.empty() ? HexId(member.id) : member.name + " (" + HexId(member.id) + ")";
}

// Takes the entries behind `at`, all of them committed from now on, and says up to where they were before.
bool ReadRest(LogRecovery* log, const Applied& at, raft::InitialState* rest, AlonePlan* plan,
              std::string* error) {
  const size_t notes = plan->notes.size();
  if (!log->OpenRest(at, &plan->notes, error)) return false;
  plan->is_whole = plan->is_whole && plan->notes.size() == notes;
  rest->hard_state.term = std::max(log->hard_state().term, at.term);
  if (log->last() <= at.index) return true;
  if (log->first() > at.index + 1) {
    plan->is_whole = false;
    plan->notes.push_back("The store ends with entry " + std::to_string(at.index) + ", the log begins with " +
                          std::to_string(log->first()) + " and ends with " + std::to_string(log->last()) +
                          ": the store is of an earlier time, and all since then is lost.");
    return true;
  }
  raft::InitialState found;
  if (!log->Read(at.index, &found, error)) return false;
  std::vector<raft::Entry>& entries = found.entries;
  const size_t behind = at.index - found.base_index;
  const uint64_t term = behind == 0 ? found.base_term : entries[behind - 1].term;
  if (term != at.term) return true;  // A snapshot was installed, and the log is of before.
  entries.erase(entries.begin(), entries.begin() + static_cast<ptrdiff_t>(behind));
  plan->committed = std::max(log->hard_state().commit, at.index);
  rest->hard_state.term = std::max(rest->hard_state.term, entries.back().term);
  rest->hard_state.commit = entries.back().index;
  rest->entries = std::move(entries);
  return true;
}

// Of a member that has others: how it can lack what they have without knowing it, or "". An old copy of one of its
// directories was put back.
std::string WhyOutdated(const LogRecovery& log, const Applied& at) {
  if (log.hard_state().term < at.term || log.last() < at.index) {
    return "the log of this member is of an earlier time than its store";
  }
  if (log.first() > at.index + 1) return "the store of this member is of an earlier time than its log";
  return "";
}

void TellDamage(const MetaTable& meta, const std::string& damage, AlonePlan* plan) {
  if (!meta.fenced.empty()) plan->outdated = "this member has fenced itself: " + meta.fenced;
  if (!damage.empty()) plan->notes.push_back(damage + ". That is lost; what can be read is kept.");
  for (const std::string& why : {meta.fenced, meta.disputed}) {
    if (!why.empty()) plan->notes.push_back("It was fenced: " + why + ". What it has is taken for true.");
  }
  if (meta.promise.has_value()) {
    plan->notes.push_back("Its log had been damaged, and it had not yet got back all up to entry " +
                          std::to_string(meta.promise->index) + ".");
  }
  plan->is_whole = plan->is_whole && plan->notes.empty();
}

}  // namespace

bool Core::PlanAlone(const std::vector<std::string>& peer_urls, AlonePlan* plan, std::string* error) {
  return LoadAlone(plan, error) && NameAlone(peer_urls, plan, error);
}

bool Core::PlanExport(AlonePlan* plan, std::string* error) {
  if (!LoadAlone(plan, error)) return false;
  plan->revision = state_.mvcc->revision();
  plan->next_revision = plan->revision + 1;
  return true;
}

// All that it has becomes the state.
bool Core::LoadAlone(AlonePlan* plan, std::string* error) {
  MetaTable meta;
  if (!ReadMetaTable(engine_.store(), &meta, error)) {
    *error = self_.config.store_name + " cannot be read: " + *error + kCopyHint;
    return false;
  }
  if (meta.is_installing) {
    *error =
        "this member was being given a snapshot, and has a part of it only: nothing can begin with that. "
        "Take another member";
    return false;
  }
  // Without the mark nobody can tell which records are of a batch whose end is missing.
  const bool is_unmarked = meta.is_damaged && !meta.applied.has_value();
  Applied at = meta.applied.value_or(Applied{});
  plan->stored_revision = is_unmarked ? INT64_MAX : at.revision;
  RestoredState restored(engine_.store(), self_.config.store_name, &state_, /*drops_damaged=*/true);
  if (!restored.Read(plan->stored_revision, error)) return false;
  if (is_unmarked) {
    // Which entries it has is not known, so none can be added. The new cluster counts them anew.
    at.index = at.term = 1;
    at.revision = state_.mvcc->revision();
    plan->notes.push_back(
        "The mark that says up to which entry " + self_.config.store_name +
        " has everything is damaged. What the log had beyond it, mostly of the last second, is lost.");
  }
  plan->is_ahead = restored.is_ahead();
  // 0: nothing says what there should be.
  const std::string damage = at.digest == 0 ? "" : restored.Damage(at);
  plan->needs_copy = meta.is_damaged || restored.has_findings() || !damage.empty();
  plan->intact_records = restored.intact();

  raft::InitialState rest;
  rest.base_index = rest.applied = rest.hard_state.commit = plan->committed = at.index;
  rest.base_term = rest.hard_state.term = at.term;
  LogRecovery log(&self_, &engine_, log_.log());
  const bool is_of_others = meta.is_alone || is_unmarked;  // The log is that of an earlier cluster.
  if (!is_of_others && meta.identity.has_value() && !CheckLogOwner(log_.log(), *meta.identity, error))
    return false;
  if (!is_of_others && !ReadRest(&log, at, &rest, plan, error)) return false;
  if (rest.hard_state.commit == 0) {
    *error = log.last() == 0
                 ? "this member holds nothing: it has not joined a cluster yet"
                 : "the store was lost, and the log does not begin with the first entry: begin anew "
                   "with a snapshot";
    return false;
  }
  const bool has_others = state_.members.Configuration().voters.size() > 1;
  const bool is_log_intact = !is_of_others && !meta.is_log_reset && !log.is_salvaged();
  if (has_others && is_log_intact) plan->outdated = WhyOutdated(log, at);
  TellDamage(meta, damage, plan);
  if (state_.MendUsers(DrawTokenKey(&self_))) {
    plan->notes.push_back(
        std::string(
            "What holds for all users was lost. Their passwords and roles are there; authentication is ") +
        (state_.users.is_enabled() ? "enabled, since there is a root."
                                   : "disabled, since there is no root."));
  }
  state_.mvcc->FinishRestore(at.revision, at.compact_revision, at.compacted);
  state_.mvcc->OnStored(at.revision);
  if (meta.identity.has_value()) {
    plan->old_cluster_id = meta.identity->cluster_id;
    plan->old_member_id = meta.identity->member_id;
  }
  plan->index = rest.hard_state.commit;
  plan->term = rest.entries.empty() ? at.term : rest.entries.back().term;
  return ApplyAlone(std::move(rest), plan, error);
}

bool Core::ApplyAlone(raft::InitialState rest, AlonePlan* plan, std::string* error) {
  if (std::string why; !plan->needs_copy && !FindsAllRecords(engine_.store(), &why)) {
    plan->needs_copy = true;
    plan->notes.push_back(self_.config.store_name + " has all its records, but " + why +
                          ". They are copied.");
  }
  if (plan->needs_copy) engine_.LookForStrayRecords();
  const uint64_t last = rest.hard_state.commit;
  rest.configuration = state_.members.Configuration();
  service_.watches.Begin();
  // From here on it is somebody else: what the log says of the old member does not concern it.
  self_.identity = {self_.random() | 1, self_.random() | 1, self_.random() | 1};
  damage_.EndScrubs();
  StartRaft(std::move(rest));
  while (!failed() && raft_->applied_index() < last) {
    if (!service_.applier.ApplyNext()) TakeInbox();
    // It was read before: the disk answers now so, now otherwise.
    if (damage_.is_apply_stuck()) self_.Fail(damage_.what() + ": run it again, or with a copy of the data");
  }
  if (failed()) *error = self_.failure();
  return !failed();
}

// Who the new member is, and what the old cluster may have had beyond it.
bool Core::NameAlone(const std::vector<std::string>& peer_urls, AlonePlan* plan, std::string* error) {
  Member self;
  const auto& members = state_.members.members();
  const Member* known = state_.members.Find(plan->old_member_id);
  if (plan->old_member_id == 0) {  // It was lost with the store.
    known = members.size() == 1 ? &members.begin()->second : state_.members.FindByName(self_.config.name);
  }
  if (known != nullptr) self = *known;
  if (!peer_urls.empty()) self.peer_urls = peer_urls;
  if (!NormalizeUrls(&self.peer_urls).ok()) {
    *error = (self.peer_urls.empty() ? "the peer URL of this member is not known"
                                     : "the peer URL " + self.peer_urls[0] + " cannot be used") +
             ": name one of the form http(s)://host:port with --peer-urls";
    return false;
  }
  std::string others;
  bool has_voters = false;
  for (const auto& [id, member] : state_.members.members()) {
    if (id == self.id) continue;
    others += (others.empty() ? "" : ", ") + NameOf(member);
    plan->other_urls.insert(plan->other_urls.end(), member.client_urls.begin(), member.client_urls.end());
    has_voters = has_voters || !member.is_learner;
  }
  if (has_voters && plan->index > plan->committed) {
    plan->notes.push_back(
        std::to_string(plan->index - plan->committed) +
        " entries of its log were not known to be committed. They are kept: they may have been "
        "acknowledged.");
  }
  if (state_.members.IsRemoved(plan->old_member_id)) {
    plan->notes.push_back("It was removed from its cluster. What was written since is missing.");
    plan->is_whole = false;
  } else if (has_voters) {
    plan->notes.push_back(
        "What the others acknowledged without it is missing. Whether there was anything, it cannot know.");
    plan->is_whole = false;
  }
  if (!others.empty()) {
    plan->notes.push_back("No members any more: " + others +
                          ". Empty their data directories before they start again.");
  }
  self.id = state_.members.NewMemberId(self.peer_urls, self_.random());
  self.is_learner = false;
  self.incarnation = self_.identity.incarnation;
  self_.identity.member_id = self.id;
  plan->cluster_id = self_.identity.cluster_id;
  plan->member_id = self.id;
  plan->name = self.name;
  plan->peer_urls = self.peer_urls;
  plan->revision = state_.mvcc->revision();
  plan->next_revision = plan->revision + 1 + (plan->is_whole ? 0 : kRevisionsSkipped);
  plan->keys = state_.mvcc->key_count();
  plan->leases = state_.leases->count();
  state_.members.BeginAnew(self_.identity.cluster_id, std::move(self));
  state_.ClearUpkeep();
  return true;
}

bool Core::CopyIntact(const AlonePlan& plan, const CoreDeps& to, std::string* error) {
  StoreWriter writer(to.store_plugin, to.store, self_.config.steps.store_ops_per_call);
  StoreBatch batch;
  for (uint32_t table = 0; table < kTableEnd; ++table) batch.Clear(table);
  bool is_written = true;
  size_t copied = 0;
  const bool is_read = SalvageRecords(
      engine_.store(), error,
      [&](std::string_view key, std::string_view value, bool /*is_moved*/) {
        if (!mvcc::OpenSealed(value).is_intact || IsRecordAbove(plan.stored_revision, key)) return;
        ++copied;
        batch.Put(kTableRevisions, key, SharedBytes::Copy(value));
        if (batch.bytes() < kStoreBatchBytes || !is_written) return;
        is_written = writer.Write(batch, error);
        batch = StoreBatch();
      },
      [](std::string_view) {});
  if (!is_written) return false;
  if (is_read && copied == plan.intact_records) return writer.Write(batch, error);
  *error = self_.config.store_name + " cannot be read: " + (is_read ? kReadsDiffer : *error) + kCopyHint;
  return false;
}

bool Core::BeginAlone(const AlonePlan& plan, const CoreDeps& to, std::string* error) {
  Applied applied = checkpointer_.Current();  // Of the new membership.
  if (plan.next_revision != plan.revision + 1) {
    // Clients may know revisions that are lost: they must neither come again nor be waited for. As after a
    // compaction at the newest revision, who watches or reads from before is told so, and begins anew.
    applied.revision = applied.compact_revision = plan.next_revision - 1;
    applied.compacted = false;
  }
  // Only keys were copied, if at all, and what they lie beside may be damaged.
  for (Table table : kReplicatedTables) {
    if (table != kTableRevisions) state_.SaveAnew(table);
  }
  state_.changes.Clear(kTableMeta);
  state_.changes.Put(kTableMeta, kMetaIdentity, SharedBytes::Copy(EncodeIdentity(self_.identity)));
  state_.changes.Put(kTableMeta, kMetaApplied, SharedBytes::Copy(EncodeApplied(applied)));
  state_.changes.Put(kTableMeta, kMetaAlone, SharedBytes::Copy("1"));
  StoreWriter writer(to.store_plugin, to.store, self_.config.steps.store_ops_per_call);
  if (plan.is_ahead) {  // What the log still has of them comes again with the batch.
    StoreBatch ahead;
    ahead.ClearRecordsAbove(plan.stored_revision);
    if (!writer.Write(ahead, error)) return false;
  }
  return writer.Write(state_.changes, error);
}

}  // namespace keyway::core
