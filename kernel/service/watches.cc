// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/watches.h"

#include <algorithm>
#include <utility>

#include "kernel/auth/access.h"
#include "kernel/base/mutant.h"
#include "kernel/service/read_records.h"

namespace keyway::core {

void Watches::Begin() {
  hub_.emplace(&source_, parts_.state->mvcc->revision());
  hub_->on_open = [this](uint64_t id, const kw_watch& watch, Outcome outcome) {
    parts_.trails->OnWatchOpened(id, watch, outcome);
  };
  hub_->on_end = [this](uint64_t id, const kw_caller& caller, kw_slice key, kw_slice end, Outcome outcome) {
    parts_.trails->OnWatchEnded(id, caller, key, end, outcome);
  };
}

// ---- who may ---------------------------------------------------------------------------------------------

void Watches::Open(uint64_t id, const kw_watch& watch) {
  if (!parts_.state->is_partial) Publish();  // Of an entry that is half applied, what was told already.
  const kw_slice key = watch.key.len == 0 ? ToSlice({"\0", 1}) : watch.key;  // As the hub has it.
  // STOPPED makes a client retry, on another member if it has one. Any other refusal would end its watch permanently.
  if (parts_.self->awaits_data || parts_.self->awaits_auth)
    return hub_->Open(id, watch, Failure(KW_DETAIL_STOPPED));
  const Outcome permission = parts_.trails->is_full() ? Failure(KW_DETAIL_TOO_MANY_REQUESTS)
                                                      : PermissionOf(watch.caller, key, watch.end);
  hub_->Open(id, watch, permission);
}

Outcome Watches::PermissionOf(const kw_caller& caller, kw_slice key, kw_slice end) const {
  const State& state = *parts_.state;
  if (caller.kind == KW_CALLER_EXTERNAL && !state.members.IsActive(kFeatureExternalRoles)) {
    return Failure(KW_DETAIL_FEATURE_NOT_ACTIVE);
  }
  if (!state.users.is_enabled()) return {};
  if (auth::IsTokenAhead(state.users, caller)) return Failure(KW_DETAIL_INVALID_AUTH_TOKEN);
  return auth::Access(state.users, *state.leases,
                      caller)({.right = auth::Right::kRead, .key = key, .end = end});
}

void Watches::AskIfUsersChanged() {
  const auth::Users& users = parts_.state->users;
  if (users.revision() == users_revision_ && users.is_enabled() == users_were_enabled_) return;
  users_revision_ = users.revision();
  users_were_enabled_ = users.is_enabled();
  if (users.is_enabled() && !mutant::Is(mutant::kWatchOutlivesRight)) hub_->BeginAsking();
}

// ---- events ----------------------------------------------------------------------------------------------

bool Watches::Step() {
  if (parts_.state->is_partial) return false;  // There are no events to be found.
  const auto permission = [this](const kw_caller& caller, kw_slice key, kw_slice end) {
    return PermissionOf(caller, key, end);
  };
  for (size_t left = parts_.self->config.steps.watch_changes_per_slice; !hub_->AskSome(1, permission);) {
    left -= std::min(left, 1 + parts_.state->users.work().Take());
    if (left == 0) return true;
  }
  const bool has_more = hub_->Step(parts_.self->config.steps.watch_changes_per_slice);
  if (older_.has_value()) {
    CheckOlder();
    return true;
  }
  if (is_reading_) return has_more;
  std::vector<mvcc::Revision> previous = hub_->NextPrevReads();
  if (!previous.empty()) {
    ReadPrevious(std::move(previous));
  } else if (const std::optional<watch::HistoryRead> read = hub_->NextHistoryRead(); read.has_value()) {
    ReadOlder(*read);
  }
  return has_more;
}

void Watches::ReadPrevious(std::vector<mvcc::Revision> revisions) {
  is_reading_ = true;
  ReadRecords(parts_.engine, parts_.damage, Lane::kRead, std::move(revisions),
              [this, epoch = parts_.state->epoch](std::vector<SharedBytes> records) {
                if (epoch != parts_.state->epoch) return;
                is_reading_ = false;
                if (parts_.self->failed()) return;
                const bool is_whole =
                    std::all_of(records.begin(), records.end(),
                                [](const SharedBytes& record) { return record.has_value(); });
                // One that is absent was compacted, unless there is damage.
                if (!is_whole && !parts_.damage->what().empty()) {
                  return hub_->OnHistoryLost(Failure(KW_DETAIL_CORRUPT));
                }
                hub_->OnPrevRecords(std::move(records));
              });
}

void Watches::ReadOlder(const watch::HistoryRead& read) {
  if (parts_.damage->is_incomplete()) return hub_->OnHistoryLost(Failure(KW_DETAIL_CORRUPT));
  is_reading_ = true;
  const Span span{read.from, read.to, read.bytes_max,
                  std::min(read.revisions_max, parts_.self->config.steps.history_revisions_per_read)};
  parts_.engine->Read<History>(
      Lane::kRead, [engine = parts_.engine, span](History* out) { ReadHistory(engine->store(), span, out); },
      [this, epoch = parts_.state->epoch](History* found) {
        if (epoch != parts_.state->epoch) return;
        older_ = std::move(*found);
        checked_ = 0;
        if (!parts_.self->failed()) CheckOlder();
      });
}

// A revision may be a million changes.
void Watches::CheckOlder() {
  size_t left = 2 * parts_.self->config.steps.watch_changes_per_slice;
  for (; older_->code == KW_OK && checked_ < older_->changes.size(); ++checked_) {
    if (left == 0) return;
    const mvcc::Change& change = older_->changes[checked_];
    left -= std::min(left, 1 + change.record.size() / mvcc::kBytesPerKey);
    if (parts_.state->mvcc->IsIntact(change.revision, change.record.view())) continue;
    older_->code = KW_DATA_LOSS;
    older_->error = Changed(change.revision);
  }
  History found = *std::exchange(older_, std::nullopt);
  is_reading_ = false;
  if (found.code != KW_OK) {
    parts_.damage->OnReadError(found.code, found.error);
  } else if (found.last_gap > std::max<int64_t>(parts_.state->mvcc->compact_revision(), 0)) {
    Log(parts_.self->logger, KW_LOG_ERROR, "history_incomplete", {{"revision", found.last_gap}});
    parts_.damage
        ->StartScrub();  // It tells whether this member has lost it: a restored backup may have lacked it.
  } else {
    return hub_->OnHistory(std::move(found.changes), found.reached);
  }
  hub_->OnHistoryLost(Failure(KW_DETAIL_CORRUPT));
}

void Watches::Publish() {
  AskIfUsersChanged();  // First: what comes after a revocation is not for those whom it concerns.
  const int64_t revision = parts_.state->mvcc->revision();
  if (revision > hub_->revision()) hub_->Publish(revision);
}

void Watches::Flush() {
  const Identity& identity = parts_.self->identity;
  hub_->Flush(identity.cluster_id, identity.member_id, parts_.raft == nullptr ? 0 : parts_.raft->term());
}

void Watches::TakeUpState(const Applied& applied) {
  AskIfUsersChanged();
  hub_->OnRestored(applied.revision);
  if (applied.compact_revision > 0) hub_->OnCompacted(applied.compact_revision);
}

}  // namespace keyway::core
