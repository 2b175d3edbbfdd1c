// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/log/log_recovery.h"

#include <algorithm>
#include <deque>
#include <iterator>
#include <string_view>
#include <utility>

#include "kernel/base/limits.h"
#include "kernel/engine/scan.h"
#include "kernel/replica/log/log_owner.h"
#include "kernel/replica/membership/replace_hint.h"
#include "kernel/state/state.h"

namespace keyway::core {
namespace {

constexpr size_t kReadBytes = 4u << 20;

bool IsBefore(const Promise& a, const Promise& b) {
  return a.term < b.term || (a.term == b.term && a.index < b.index);
}

// Whether no other member votes, by the engine's list of them.
bool IsOnlyVoter(const StorePlugin& store, uint64_t member, bool* is_only, std::string* error) {
  Membership membership;
  bool is_sound = true;
  if (!ScanTable(store, kTableMembers, error, [&](std::string_view key, std::string_view value) {
        is_sound = is_sound && State::RestoreMember(key, value, &membership);
        return true;
      })) {
    return false;
  }
  const std::vector<raft::NodeId> voters = membership.Configuration().voters;
  *is_only = is_sound && voters.size() == 1 && voters[0] == member;
  return true;
}

}  // namespace

bool LogRecovery::Open(MetaTable* meta, std::string* error) {
  kw_error failure{};
  failure.size = sizeof failure;
  const int32_t code = log_.table->recover(log_.plugin, &hard_state_, &bounds_, &failure);
  if (meta->is_alone && meta->applied.has_value()) return DropOld(meta, code, &failure, error);
  if (code == KW_OK) return true;
  failure_reason_ = ClassifyPluginError(failure);
  const bool is_engine_whole =
      meta->identity.has_value() && meta->applied.has_value() && !meta->is_installing && !meta->is_log_reset;
  if (code == KW_DATA_LOSS && is_engine_whole) return Salvage(meta, failure.text, error);
  *error = std::string("the log cannot be recovered: ") + failure.text;
  if (code == KW_DATA_LOSS) *error += kReadHint;
  return false;
}

// ---- a damaged log ---------------------------------------------------------------------------------------

bool LogRecovery::Salvage(MetaTable* meta, const std::string& damage, std::string* error) {
  const std::string what = "the log is damaged: " + damage;
  const Applied& applied = *meta->applied;
  if (log_.table->salvage == nullptr) {
    *error = what + kReadHint;
    return false;
  }
  kw_log_salvage found{};
  found.size = sizeof found;
  kw_error failure{};
  failure.size = sizeof failure;
  if (log_.table->salvage(log_.plugin, applied.index, applied.term, &found, &failure) != KW_OK) {
    *error = what + "; its last entry cannot be determined: " + failure.text + kReadHint;
    return false;
  }
  if (found.hard_state.term < applied.term || found.last < applied.index) {
    *error = what + "; its intact part ends at entry " + std::to_string(found.last) + " of term " +
             std::to_string(found.hard_state.term) + ", but the store has applied entry " +
             std::to_string(applied.index) + " of term " + std::to_string(applied.term) + kReadHint;
    return false;
  }
  // An earlier promise that was not kept yet still counts.
  Promise promise{found.last, found.last_term};
  if (meta->promise.has_value() && IsBefore(promise, *meta->promise)) promise = *meta->promise;
  const bool is_whole = found.bounds.last == found.last && found.last > applied.index;
  const Promise left = is_whole ? Promise{found.last, found.last_term} : Promise{applied.index, applied.term};
  const bool is_behind = IsBefore(left, promise);
  if (is_behind && !KeepPromise(promise, meta, error)) {
    *error = what + "; " + *error;
    return false;
  }
  if (log_.table->rebuild(log_.plugin, &failure) != KW_OK) {
    *error = what + "; it cannot be rebuilt: " + failure.text;
    return false;
  }
  hard_state_ = found.hard_state;
  bounds_ = found.bounds;
  Log(self_->logger, KW_LOG_WARN, "log_rebuilt",
      {{"damage", std::string_view(damage)},
       {"kept_behind", applied.index},
       {"kept_to", bounds_.last},
       {"acknowledged_to", found.last},
       {"waits_for_leader", is_behind}});
  return true;
}

// Notes durably what the log had, if there is somebody to get it from.
bool LogRecovery::KeepPromise(const Promise& promise, MetaTable* meta, std::string* error) {
  bool is_only_voter = false;
  if (!IsOnlyVoter(engine_->store(), meta->identity->member_id, &is_only_voter, error)) return false;
  if (is_only_voter) {
    *error =
        "entries up to " + std::to_string(promise.index) +
        " were acknowledged, but the store ends at entry " + std::to_string(meta->applied->index) +
        ", and no other voter has the rest. Run `keywayctl member recover` to continue with the intact data";
    return false;
  }
  StoreBatch batch;
  batch.Put(kTableMeta, kMetaLogPromise, SharedBytes::Copy(EncodePromise(promise)));
  if (!engine_->WriteNow(batch, error)) return false;
  meta->promise = promise;
  return true;
}

// ---- a log that nothing depends on any more --------------------------------------------------------------

int32_t LogRecovery::SalvageRest(const Applied& applied, kw_error* failure) {
  kw_log_salvage rest{};
  rest.size = sizeof rest;
  rest.flags = KW_LOG_SALVAGE_REST;
  const int32_t code = log_.table->salvage(log_.plugin, applied.index, applied.term, &rest, failure);
  hard_state_ = rest.hard_state;
  bounds_ = rest.bounds;
  is_salvaged_ = true;
  last_before_damage_ = rest.last;
  return code;
}

bool LogRecovery::OpenRest(const Applied& applied, std::vector<std::string>* notes, std::string* error) {
  kw_error failure{};
  failure.size = sizeof failure;
  int32_t code = log_.table->recover(log_.plugin, &hard_state_, &bounds_, &failure);
  if (code == KW_DATA_LOSS && log_.table->salvage != nullptr) {
    notes->push_back(std::string("The log is damaged: ") + failure.text +
                     ". Later entries are lost unless the store had applied them.");
    code = SalvageRest(applied, &failure);
  }
  if (code != KW_OK) *error = std::string("the log cannot be read: ") + failure.text;
  return code == KW_OK;
}

// This member has begun a new cluster: the log is that of the old one.
bool LogRecovery::DropOld(MetaTable* meta, int32_t code, kw_error* failure, std::string* error) {
  const Applied& applied = *meta->applied;
  if (code == KW_DATA_LOSS && log_.table->salvage != nullptr) {
    code = SalvageRest(applied, failure);
    if (code == KW_OK) code = log_.table->rebuild(log_.plugin, failure);
  }
  if (code != KW_OK) {
    *error = std::string("the log cannot be recovered: ") + failure->text;
    return false;
  }
  // A member cannot campaign in the epoch of a failover that it has not applied.
  const bool is_same_epoch = raft::EpochOf(hard_state_.term) == raft::EpochOf(applied.term);
  const raft::HardState state{std::max(is_same_epoch ? hard_state_.term : 0, applied.term), 0, applied.index};
  StoreBatch batch;
  batch.Delete(kTableMeta, kMetaAlone);
  // Whose it is comes before the mark goes: without that it would be taken for the log of somebody else.
  if (!Reset(applied.index, applied.term, error) || !Append({}, state, error) ||
      !KeepLogOwner(log_, *meta->identity, error) || !engine_->WriteNow(batch, error)) {
    return false;
  }
  meta->is_alone = false;
  Log(self_->logger, KW_LOG_WARN, "cluster_begun_alone",
      {{"cluster", HexId(meta->identity->cluster_id)},
       {"index", applied.index},
       {"revision", applied.revision}});
  return true;
}

// ---- reading and writing it ------------------------------------------------------------------------------

// Returns nothing if the entry cannot be read.
std::optional<uint64_t> LogRecovery::ReadTerm(uint64_t index) const {
  std::vector<raft::Entry> entries;
  std::string ignored;
  if (ReadEntries(log_, index, index + 1, 1, &entries, &ignored) != KW_OK || entries.empty())
    return std::nullopt;
  return entries.front().term;
}

// Moves the base of `log` over the entries that were only retained for other members, so that they are not read.
void LogRecovery::SkipRetained(uint64_t needed, raft::InitialState* log) const {
  kw_log_usage usage{};
  if (!ReadLogUsage(log_, 2 * kLogBytesKept, &usage)) return;
  const uint64_t begin = std::min({usage.first_within, needed, last()});
  if (begin <= first()) return;
  if (const std::optional<uint64_t> term = ReadTerm(begin - 1)) {
    log->base_index = begin - 1;
    log->base_term = *term;
  }
}

// Terms never decrease, so a binary search finds each change. After a failed read the entries count as truncated.
std::vector<raft::TermRun> LogRecovery::FindStoredTerms(uint64_t end_index, uint64_t end_term) const {
  std::vector<raft::TermRun> runs = {{first() - 1, base_term()}};
  while (runs.back().term < end_term) {
    raft::TermRun next = {end_index, end_term};
    for (uint64_t low = runs.back().first; low + 1 < next.first;) {
      const uint64_t middle = low + ((next.first - low) / 2);
      const std::optional<uint64_t> term = ReadTerm(middle);
      if (!term.has_value() || *term < runs.back().term || *term > next.term) return {};
      if (*term == runs.back().term) {
        low = middle;
      } else {
        next = {middle, *term};
      }
    }
    runs.push_back(next);
  }
  return runs.back().term == end_term ? runs : std::vector<raft::TermRun>();
}

bool LogRecovery::Read(uint64_t needed, raft::InitialState* log, std::string* error) const {
  log->base_index = first() - 1;
  log->base_term = base_term();
  std::deque<raft::Entry> kept;
  uint64_t kept_bytes = 0;
  SkipRetained(needed, log);
  for (uint64_t next = log->base_index + 1; next <= last();) {
    std::vector<raft::Entry> entries;
    const int32_t code = ReadEntries(log_, next, last() + 1, kReadBytes, &entries, error);
    if (code != KW_OK) {
      *error = "the log cannot be read: " + *error + (code == KW_DATA_LOSS ? kReadHint : "");
      return false;
    }
    if (entries.empty()) {
      *error = "the log plugin returned no entry for index " + std::to_string(next);
      return false;
    }
    next += entries.size();
    for (raft::Entry& entry : entries) {
      kept_bytes += entry.data.size();
      kept.push_back(std::move(entry));
    }
    for (; kept_bytes > kLogBytesKept && kept.front().index < needed; kept.pop_front()) {
      kept_bytes -= kept.front().data.size();
      log->base_index = kept.front().index;
      log->base_term = kept.front().term;
    }
  }
  log->entries.assign(std::make_move_iterator(kept.begin()), std::make_move_iterator(kept.end()));
  if (log->base_index >= first()) log->stored_terms = FindStoredTerms(log->base_index, log->base_term);
  return true;
}

bool LogRecovery::Reset(uint64_t index, uint64_t term, std::string* error) {
  LogJob job;
  job.op = LogJob::Kind::kReset;
  job.index = index;
  job.term = term;
  RunLogJob(log_.plugin, log_.table, &job);
  failure_reason_ = job.reason;
  bounds_ = {index + 1, index, term};
  if (job.code != KW_OK) *error = "the log cannot be reset: " + job.error;
  return job.code == KW_OK;
}

bool LogRecovery::Append(const std::vector<raft::Entry>& entries, const raft::HardState& state,
                         std::string* error) {
  LogJob job;
  job.entries = entries;
  job.hard_state = hard_state_ = {state.term, state.vote, state.commit};
  RunLogJob(log_.plugin, log_.table, &job);
  failure_reason_ = job.reason;
  if (!entries.empty()) bounds_.last = entries.back().index;
  if (job.code != KW_OK) *error = "the log cannot be written: " + job.error;
  return job.code == KW_OK;
}

}  // namespace keyway::core
