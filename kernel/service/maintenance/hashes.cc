// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/maintenance/hashes.h"

#include <memory>
#include <utility>

#include "kernel/base/limits.h"
#include "kernel/engine/scan.h"
#include "kernel/mvcc/record.h"
#include "kernel/service/maintenance/etcd_hash.h"
#include "keyway/crc32c.h"

namespace keyway::core {
namespace {

bool IsOfAllTables(const Answer& answer) { return answer.request().kind == KW_REQ_HASH; }

// 0: any that is no older than the request.
int64_t AskedRevision(const Answer& answer) {
  return IsOfAllTables(answer) ? 0 : answer.As<kw_compact_request>().revision;
}

}  // namespace

void Hashes::Start(Answer answer) {
  const int64_t revision = AskedRevision(answer), latest = parts_.state->mvcc->revision();
  if (revision > latest) return answer.Fail(Failure(KW_DETAIL_FUTURE_REVISION));
  if (revision < 0) {  // Nothing is as old.
    Asked of_nothing = {std::move(answer), revision};
    return Tell(&of_nothing, BeginEtcdHash(), latest, parts_.state->mvcc->compact_revision());
  }
  if (waiting_.size() >= kHashesWaitingMax) return answer.Fail(Failure(KW_DETAIL_TOO_MANY_REQUESTS));
  answer.StopWaiting();
  waiting_.push_back({std::move(answer), revision != 0 ? revision : latest});
  if (waiting_.size() == 1) Step();  // Else with what the others wait for.
}

void Hashes::DropUnwanted() {
  const auto drop_if_left = [](Asked& asked) {
    if (asked.answer && asked.answer.IsLeft()) asked.answer.Fail(kLeft);
    return !asked.answer;
  };
  std::erase_if(waiting_, drop_if_left);
  std::erase_if(hashing_, drop_if_left);
  if (is_hashing_ && hashing_.empty()) is_unwanted_->store(true, std::memory_order_relaxed);
}

// One hash at a time. Those of the same revision share it.
void Hashes::Step() {
  DropUnwanted();
  if (waiting_.empty() || is_hashing_ || parts_.self->failed() || parts_.state->is_partial) return;
  std::vector<Asked> now;
  for (Asked& asked : std::exchange(waiting_, {})) {
    if (!asked.answer) continue;
    if (asked.revision < parts_.state->mvcc->compact_revision()) {
      if (AskedRevision(asked.answer) != 0) {
        asked.answer.Fail(Failure(KW_DETAIL_COMPACTED));
        continue;
      }
      asked.revision = parts_.state->mvcc->revision();
    }
    (IsReady(&asked, now) ? now : waiting_).push_back(std::move(asked));
  }
  if (!now.empty()) Hash(std::move(now));
}

// Whether the engine holds everything up to the revision, and no more than the compaction keeps. What is written
// meanwhile is above the revision.
bool Hashes::IsReady(Asked* asked, const std::vector<Asked>& with) const {
  const bool is_compacted = parts_.compaction->IsDone() && parts_.checkpointer->IsCompactionStored();
  // A backup can hold compacted records for long, so HashKV leaves them out by itself.
  if (!is_compacted && (!parts_.compaction->IsHeld() || IsOfAllTables(asked->answer))) return false;
  const Applied& stored = parts_.checkpointer->stored();
  if (stored.index == 0 || asked->revision > stored.revision) return false;
  if (with.empty()) return true;
  if (IsOfAllTables(asked->answer) != IsOfAllTables(with[0].answer)) return false;
  if (AskedRevision(asked->answer) == 0) asked->revision = std::max(asked->revision, with[0].revision);
  return asked->revision == with[0].revision;
}

void Hashes::Hash(std::vector<Asked> asked) {
  is_hashing_ = true;
  const int64_t revision = asked[0].revision;
  const bool is_of_all_tables = IsOfAllTables(asked[0].answer);
  hashing_ = std::move(asked);
  is_unwanted_ = std::make_shared<std::atomic<bool>>(false);
  const int64_t compact_revision = parts_.state->mvcc->compact_revision();
  const auto read = [engine = parts_.engine, revision, compact_revision, is_of_all_tables,
                     has_leftovers = parts_.compaction->IsHeld(), is_unwanted = is_unwanted_](Hashed* out) {
    if (!is_of_all_tables) {
      out->code = HashAsEtcd(engine->store(), revision, compact_revision, has_leftovers, *is_unwanted, &out->hash,
                             &out->error);
      return;
    }
    const auto add = [out, &is_unwanted](std::string_view key, std::string_view value) {
      out->hash = kw_crc32c(out->hash, key.data(), key.size());
      out->hash = kw_crc32c(out->hash, value.data(), value.size());
      return !is_unwanted->load(std::memory_order_relaxed);
    };
    const auto add_record = [&](std::string_view key, std::string_view value) {
      // Without the seal: a checksum over bytes that end with their own checksum says nothing of them.
      return mvcc::DecodeRevisionKey(key).main <= revision && add(key, mvcc::OpenSealed(value).record);
    };
    for (Table table : kReplicatedTables) {
      if (out->code != KW_OK) continue;
      const VisitPair visit = table == kTableRevisions ? VisitPair(add_record) : VisitPair(add);
      ScanTable(engine->store(), table, &out->error, visit, &out->code);
    }
  };
  parts_.engine->Read<Hashed>(
      Lane::kSweep, read,
      [this, epoch = parts_.state->epoch, current = parts_.state->mvcc->revision(), compact_revision,
       is_of_all_tables, begun_ns = parts_.self->now_ns](Hashed* found) {
        is_hashing_ = false;
        const ServiceMetrics& metrics = *parts_.metrics;
        (is_of_all_tables ? metrics.hashes : metrics.hashes_at_revision)
            .ObserveNs(parts_.self->now_ns - begun_ns);
        if (found->code != KW_OK) parts_.damage->OnReadError(found->code, found->error);
        Outcome outcome;
        if (found->code != KW_OK) outcome = Failure(KW_DETAIL_CORRUPT);
        if (epoch != parts_.state->epoch)
          outcome = Failure(KW_DETAIL_TIMEOUT);  // Over what a snapshot has replaced.
        for (Asked& one : std::exchange(hashing_, {})) {
          if (!one.answer) continue;
          if (outcome.ok() && !one.answer.IsLeft()) {
            Tell(&one, found->hash, current, compact_revision);
          } else {
            one.answer.Fail(outcome.ok() ? kLeft : outcome);
          }
        }
        Step();
      });
}

void Hashes::Tell(Asked* asked, uint32_t hash, int64_t revision, int64_t compact_revision) {
  ReplyPtr reply = asked->answer.NewReply();
  reply->revision = revision;
  kw_hash* found = reply->arena.New<kw_hash>();
  found->hash = hash;
  found->compact_revision = compact_revision == 0 ? -1 : compact_revision;  // As etcd.
  found->hash_revision = asked->revision;
  reply->hash = found;
  asked->answer.Ok(std::move(reply));
}

void Hashes::GiveUpState() {
  for (Asked& asked : std::exchange(waiting_, {})) {
    if (asked.answer) asked.answer.Fail(Failure(KW_DETAIL_TIMEOUT));
  }
}

}  // namespace keyway::core
