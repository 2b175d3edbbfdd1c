// SPDX-License-Identifier: Apache-2.0
#include "step_reader.h"

#include <algorithm>
#include <cstdlib>
#include <cstring>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "backup/continuous/segment_writer.h"
#include "destination.h"

namespace keyway::backup {
namespace {

// A process that continues another's chain compares the records of so many revisions, unless they are compacted.
constexpr int64_t kComparedRevisions = 64;
// A date counts as uncertain if it may be off by more than this.
constexpr int64_t kUncertainMs = 1'000;

// Each method that returns a bool returns false once the outcome is decided. Without a path, it only compares.
class StepReader {
 public:
  StepReader(const Context& context, const ChainTip& tip, const std::string& path, bool is_last,
             uint64_t index_min)
      : context_(context),
        tip_(tip),
        path_(path),
        is_last_(is_last),
        index_min_(index_min),
        last_revision_(tip.step.revision) {}

  StepOutcome Run() {
    if (ReadChunks() && (writer_ || BeginStep())) EndStep();
    return std::move(outcome_);
  }

 private:
  using Kind = StepOutcome::Kind;

  bool Decide(Kind kind, std::string reason) {
    outcome_.kind = kind;
    outcome_.reason = std::move(reason);
    return false;
  }

  bool ReadChunks() {
    const absl::Status current =
        is_last_ && tip_.maybe_state ? absl::CancelledError() : context_.ConfirmCurrent();
    // A lagging member must not take the chain for another history's.
    if (!current.ok() && !tip_.maybe_state) return Decide(Kind::kFailed, std::string(current.message()));
    const int64_t from =
        std::max<int64_t>(tip_.step.revision + 1 - (tip_.maybe_state ? 0 : kComparedRevisions), 1);
    // A schedule's step is large and not urgent, so it is read within the background budget.
    const uint64_t urgency =
        context_.options().is_continuous || path_.empty() ? uint64_t{KW_SNAPSHOT_CHANGES_ONLY} : 0;
    Answer chunk = context_.AskSnapshot(static_cast<uint64_t>(from), KW_SNAPSHOT_SINCE | urgency);
    is_confirmed_ = current.ok();
    read_wall_ms_ = context_.WallMs();
    read_mono_ms_ = context_.MonoMs();
    if (chunk.ok() && !CheckHistory(*chunk->snapshot)) return false;
    for (; chunk.ok(); chunk = context_.AskSnapshot(chunk->snapshot->id, 0)) {
      const kw_snapshot& items = *chunk->snapshot;
      state_.Add(items);
      for (const kw_snapshot_record& record : std::span(items.records, items.record_count)) {
        if (!TakeRecord(record)) return false;
      }
      if (items.is_last != 0) return true;
      if (!context_.Wait(0)) return Decide(Kind::kFailed, "the member is shutting down");
    }
    return Decide(Kind::kFailed, std::string("cannot read the changes: ") + chunk.text());
  }

  bool CheckHistory(const kw_snapshot& head) {
    outcome_.history = DecodeHistory(View(head.history));
    point_.lineage = head.lineage;
    point_.incarnations.assign(head.incarnations, head.incarnations + head.incarnation_count);
    complete_revision_ = head.complete_revision;
    step_ = {.number = tip_.step.number + 1,
             .previous_id = tip_.step.id,
             .after_revision = tip_.step.revision,
             .revision = head.revision,
             .compact_revision = head.compact_revision,
             .raft_index = head.raft_index,
             .cluster_version = head.cluster_version};
    outcome_.raft_index = head.raft_index;
    const bool has_common_member =
        std::ranges::find_first_of(point_.incarnations, tip_.point.incarnations) != point_.incarnations.end();
    if (tip_.step.number != 0 &&
        (point_.lineage != tip_.point.lineage || (!has_common_member && !tip_.maybe_state))) {
      return Decide(Kind::kOtherHistory, "another cluster with the same ID wrote the chain");
    }
    if (head.revision < tip_.step.revision || head.raft_index < tip_.step.raft_index) {
      return Decide(Kind::kForked, "the chain is ahead of the cluster");
    }
    if (complete_revision_ <= tip_.step.revision) return true;
    return Decide(Kind::kGap, "a compaction removed records up to revision " +
                                  std::to_string(complete_revision_ - 1) + " before they were uploaded");
  }

  bool TakeRecord(const kw_snapshot_record& record) {
    const bool is_new = record.revision > step_.after_revision;
    if (record.revision >= complete_revision_ &&
        (!is_new || record.revision > step_.revision - kComparedRevisions)) {
      point_.HashRecord(record);
    }
    if (!is_new) return true;
    if (!writer_ && !BeginStep()) return false;
    const bool is_next = record.sub == 0 ? record.revision == last_revision_ + 1
                                         : record.revision == last_revision_ && record.sub == next_sub_;
    if (!is_next) return RejectMissingRecords();
    last_revision_ = record.revision;
    next_sub_ = record.sub + 1;
    return writer_->AddRecord(record) ? CheckDisk(record.record.len) : Finish();
  }

  bool RejectMissingRecords() {
    return Decide(Kind::kGap, "the store lacks records after revision " + std::to_string(last_revision_));
  }

  // A long backlog must not fill the node's disk.
  bool CheckDisk(size_t record_bytes) {
    constexpr uint64_t kCheckBytes = 16 << 20;
    unchecked_bytes_ += record_bytes;
    if (unchecked_bytes_ < kCheckBytes) return true;
    unchecked_bytes_ = 0;
    std::string error = CheckRoom(context_.work_dir, 4 * kCheckBytes, /*is_lasting=*/false, context_.stop);
    return error.empty() || Decide(Kind::kFailed, std::move(error));
  }

  bool CompareRevisions() {
    for (const auto& [revision, hash] : tip_.point.revision_hashes) {
      const auto [own, is_missing] = point_.revision_hashes.emplace(revision, hash);
      if (!tip_.maybe_state && revision >= complete_revision_ && (is_missing || own->second != hash)) {
        return Decide(Kind::kForked,
                      "the cluster and the chain differ at revision " + std::to_string(revision));
      }
    }
    std::erase_if(point_.revision_hashes,
                  [this](const auto& entry) { return entry.first <= step_.revision - kComparedRevisions; });
    return true;
  }

  // Runs when the state table is complete, and before the first new record is written.
  bool BeginStep() {
    if (!CompareRevisions()) return false;
    if (path_.empty()) return Decide(Kind::kUnchanged, "");
    point_.state_digest = state_.ComputeDigest();
    const bool has_same_state = point_.state_digest == tip_.point.state_digest;
    if (has_same_state && tip_.step.raft_index >= index_min_ && step_.revision == tip_.step.revision &&
        step_.compact_revision == tip_.step.compact_revision &&
        step_.cluster_version == tip_.step.cluster_version) {
      outcome_.tip = {tip_.step, tip_.point, std::make_shared<StateTable>(std::move(state_))};
      return Decide(Kind::kUnchanged, "");
    }
    std::memcpy(&step_.id, cipher::MakeRandomKey().data(), sizeof step_.id);
    step_.replaces_state = !has_same_state && !tip_.maybe_state;
    ReadTimes();
    writer_.emplace(path_, context_.maybe_keys);
    const StateTable none;
    const StateTable& before = tip_.maybe_state ? *tip_.maybe_state : none;
    return (writer_->BeginStep(step_) && (has_same_state || state_.VisitChanges(before, &*writer_))) ||
           Finish();
  }

  // An entry is repeated if its revisions may be much older than its time.
  void AddTime(int64_t revision, int64_t time_ms, bool is_uncertain) {
    std::vector<continuous::RevisionTime>& times = step_.times;
    if (!times.empty()) time_ms = std::max(time_ms, times.back().time_ms);
    const bool follows_repeated =
        times.size() > 1 && times[times.size() - 2].revision == times.back().revision;
    if (!times.empty() && times.back().time_ms == time_ms && !follows_repeated) times.pop_back();
    times.insert(times.end(), is_uncertain ? 2 : 1, {revision, time_ms});
  }

  // The dates come from the majority's notes and clocks, and never depend on the date of an earlier step.
  void ReadTimes() {
    int64_t covered = step_.after_revision;
    int64_t read_ms = read_wall_ms_;
    int64_t next_revision_ms = INT64_MAX;
    bool is_clock_certain = false;
    for (bool has_more = true; has_more;) {
      const Answer reply = AskTimesAfter(covered);
      if (!reply.ok()) break;
      const kw_revision_times& times = *reply->times;
      const int64_t majority_ms =
          static_cast<int64_t>(times.now_us / 1000) - (context_.MonoMs() - read_mono_ms_);
      read_ms = std::abs(majority_ms - read_wall_ms_) > kUncertainMs ? majority_ms : read_wall_ms_;
      is_clock_certain = times.is_now_uncertain == 0;
      for (const kw_revision_time& note : std::span(times.entries, times.entry_count)) {
        const auto latest_ms = static_cast<int64_t>(note.latest_us / 1000);
        if (note.revision > step_.revision) next_revision_ms = std::min(next_revision_ms, latest_ms);
        if (covered == step_.revision) continue;
        covered = std::min(note.revision, step_.revision);
        AddTime(covered, latest_ms,
                !is_clock_certain || note.latest_us - note.earliest_us > kUncertainMs * 1000);
      }
      has_more = times.entry_count == KW_TIMES_NOTES_MAX && next_revision_ms == INT64_MAX;
    }
    // The other members may not have applied the newest revisions yet, but these are then very recent.
    if (covered < step_.revision) AddTime(step_.revision, read_ms, !is_clock_certain || !is_confirmed_);
    // Without a confirmed read, the state is known to have been current only when its last revision was written.
    // Leases, users and rules have no times of their own.
    const bool uses_clock =
        is_confirmed_ || step_.times.empty() || point_.state_digest != tip_.point.state_digest;
    // The clock is read after the snapshot, so the next revision may be older.
    step_.time_ms = std::max(uses_clock ? std::min(read_ms, next_revision_ms) : 0,
                             step_.times.empty() ? 0 : step_.times.back().time_ms);
  }

  // Without a quorum, or during a stop, only this member's notes are available.
  [[nodiscard]] Answer AskTimesAfter(int64_t revision) const {
    constexpr uint64_t kWaitNs = 5'000'000'000;
    kw_times_request request = {.req = {.deadline_ns = context_.clock.MonoNs() + kWaitNs},
                                .after_revision = revision};
    if (is_confirmed_) {
      if (Answer reply = context_.Ask(KW_REQ_REVISION_TIMES, request); reply.ok()) return reply;
    }
    request.req = {.flags = KW_REQ_SERIALIZABLE};
    return context_.Ask(KW_REQ_REVISION_TIMES, request);
  }

  bool EndStep() {
    if (last_revision_ != step_.revision) return RejectMissingRecords();
    writer_->EndStep(point_);
    return Finish();
  }

  bool Finish() {
    if (std::string error = writer_->Finish(&outcome_.name); !error.empty())
      return Decide(Kind::kFailed, std::move(error));
    step_.times = {};
    outcome_.tip = {std::move(step_), std::move(point_), std::make_shared<StateTable>(std::move(state_))};
    return Decide(Kind::kWritten, "");
  }

  const Context& context_;
  const ChainTip& tip_;
  const std::string& path_;
  const bool is_last_;
  const uint64_t index_min_;
  continuous::Step step_;
  continuous::ResumePoint point_;
  StateTable state_;
  std::optional<continuous::SegmentWriter> writer_;
  bool is_confirmed_ = false;                    // The snapshot was the cluster's current state.
  int64_t read_wall_ms_ = 0, read_mono_ms_ = 0;  // This member's clocks just after the snapshot.
  int64_t complete_revision_ = 0, last_revision_;
  uint32_t next_sub_ = 0;
  uint64_t unchecked_bytes_ = 0;
  StepOutcome outcome_;
};

}  // namespace

StepOutcome WriteNextStep(const Context& context, const ChainTip& tip, const std::string& path, bool is_last,
                          uint64_t index_min) {
  return StepReader(context, tip, path, is_last, index_min).Run();
}

StepOutcome CompareWithTip(const Context& context, const ChainTip& tip) {
  return StepReader(context, tip, "", /*is_last=*/false, 0).Run();
}

}  // namespace keyway::backup
