// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/read/reads.h"

#include <algorithm>
#include <span>
#include <string>
#include <utility>

#include "kernel/service/cluster/restore_verbs.h"
#include "kernel/service/read/read_records.h"
#include "kernel/service/verbs.h"

namespace keyway::core {
namespace {

constexpr size_t kSliceKeys = 1000;   // Of one read, in its turn: about 100 us.
constexpr size_t kKeysOfRequest = 6;  // To begin and to answer one, whatever it reads.
constexpr size_t kNewBytesPerKey = mvcc::kBytesPerReadKey / 4;  // Memory that is new has to be mapped, too.
// The single records in one job. An engine may fetch them from the disk one by one, so a larger job would leave the
// lane's other threads idle.
constexpr size_t kMissesPerJob = 32;

// What one counts as when it begins: its key is hashed.
size_t KeysOf(const kw_request& request) {
  const auto first_key = VerbOf(request)->first_key;
  return kKeysOfRequest + (first_key == nullptr ? 0 : first_key(request).size() / mvcc::kBytesPerReadKey);
}

// What a read that has ended counts as.
size_t KeysOf(const Reply& reply) {
  int64_t keys = 1 + static_cast<int64_t>(reply.arena.bytes() / mvcc::kBytesPerKey);
  for (size_t i = 0; i < reply.result_count; ++i) keys += reply.results[i].count;
  return std::min(static_cast<size_t>(std::max<int64_t>(keys, 1)), kSliceKeys);
}

constexpr size_t kSliceCost = kSliceKeys / kReadKeysPerKey;  // In the unit of fair queues.

size_t EstimateReadCost(const kw_range& range) {
  if (range.end.len == 0) return 1;
  return range.limit <= 0 ? kSliceCost : std::min(kSliceCost, 1 + static_cast<size_t>(range.limit) / kReadKeysPerKey);
}

// Returns the cost of the first slice, as far as the request shows it.
size_t EstimateReadCost(const kw_request& request) {
  if (request.kind == KW_REQ_RANGE) return EstimateReadCost(AsKind<kw_range_request>(request).range);
  if (request.kind == KW_REQ_LIST_KEYS || request.kind == KW_REQ_FIND_KEYS) return kSliceCost;
  if (request.kind != KW_REQ_TXN) return 1;
  const kw_txn& txn = AsKind<kw_txn_request>(request).txn;
  size_t cost = txn.cmp_count;
  for (const auto ops : {std::span(txn.then_ops, txn.then_count), std::span(txn.else_ops, txn.else_count)}) {
    for (const kw_op& op : ops) cost += op.kind == KW_OP_RANGE ? EstimateReadCost(*op.range) : 1;
  }
  return std::min(cost, kSliceCost);
}

void WaitIn(FairQueue<std::shared_ptr<ReadTask>>* queue, std::shared_ptr<ReadTask> task) {
  if (!task->answer) return;
  const kw_request& request = task->answer.request();
  const uint32_t weight = task->answer.weight();
  queue->Push(request, weight, kSliceCost, std::move(task));
}

}  // namespace

// Of the next ones, and returns how many. A key that is not in the processor's cache costs as much as all else of a range.
size_t Reads::PrefetchReady() const {
  std::string_view keys[mvcc::KeyIndex::kPrefetchedMax];
  const size_t count = std::min(ready_.size(), std::size(keys));
  if (count == 1) return count;
  size_t key_count = 0;
  for (size_t i = 0; i < count; ++i) {
    const Verb* const verb = ready_[i] ? VerbOf(ready_[i].request()) : nullptr;
    if (verb == nullptr || verb->first_key == nullptr) continue;
    keys[key_count] = verb->first_key(ready_[i].request());
    __builtin_prefetch(keys[key_count].data());
    if (keys[key_count].size() <= mvcc::kBytesPerKey) ++key_count;
  }
  parts_.state->mvcc->Prefetch({keys, key_count});
  return count;
}

void Reads::TakeConfirmed() {
  size_t left = parts_.self->config.steps.requests_per_turn();
  do {
    has_waiters_ = false;
    if (parts_.state->is_partial) return;
    for (ReadQueue* const queue : {&queue_, &lease_queue_})
      has_waiters_ |= queue->TakeReady(*parts_.raft, 1, &ready_);
    left -= std::min(left, 1 + parts_.state->users.work().Take());
  } while (has_waiters_ && left != 0);
}

void Reads::PayForPermissions() {
  keys_left_ -= std::min(keys_left_, parts_.state->users.work().Take() * kReadKeysPerKey);
}

void Reads::ContinueResumed() {
  if (resumed_.empty()) return;
  std::shared_ptr<ReadTask> task = std::move(resumed_.front());
  resumed_.pop_front();
  Continue(std::move(task));
}

// None of the ready reads has arrived before `since_ms`.
void Reads::DeferReady(int64_t since_ms) {
  for (; !ready_.empty(); ready_.pop_front()) {
    Answer& answer = ready_.front();
    if (!answer) continue;
    const kw_request& request = answer.request();
    const uint32_t weight = answer.weight();
    const int64_t renewal_since_ms = IsRenewal(request) ? since_ms : INT64_MAX;
    if (renewal_since_ms != INT64_MAX) renewals_since_ms_.insert(renewal_since_ms);
    deferred_.Push(request, weight, EstimateReadCost(request), {std::move(answer), renewal_since_ms});
  }
}

Answer Reads::TakeUnbegun(size_t* prefetched) {
  if (!deferred_.empty()) {
    Deferred next = deferred_.Pop();
    if (next.renewal_since_ms != INT64_MAX) renewals_since_ms_.erase(renewals_since_ms_.find(next.renewal_since_ms));
    return std::move(next.answer);
  }
  if (*prefetched == 0) *prefetched = PrefetchReady();
  --*prefetched;
  Answer answer = std::move(ready_.front());
  ready_.pop_front();
  return answer;
}

void Reads::Run(size_t keys_max) {
  keys_left_ = keys_max;
  size_t prefetched = 0;
  const int64_t since_ms = FindOldestQueuedMs();
  TakeConfirmed();
  if (!deferred_.empty()) DeferReady(since_ms);
  // Each says anew what it lacks: there may have been a compaction.
  while (!blocked_.empty() && HasRoomAtEngine()) Continue(blocked_.Pop());
  size_t slice_keys = 0;
  for (BeginLate(); keys_left_ != 0 && has_runnable(); BeginLate()) {
    ContinueResumed();
    if (has_unbegun()) {
      Answer answer = TakeUnbegun(&prefetched);
      // The old users stay until a snapshot ends, and a failover must be able to check a password against them.
      if (answer && parts_.state->is_partial &&
          (answer.request().kind != KW_REQ_USER_SECRET || parts_.state->members.members().empty())) {
        held_.push_back(std::move(answer));
      } else if (answer) {
        keys_left_ -= std::min(keys_left_, KeysOf(answer.request()));
        hooks_.begin(std::move(answer));
        PayForPermissions();
      }
    }
    const size_t keys_before = keys_left_;
    const bool is_ahead = has_unbegun() && 2 * slice_keys > keys_max - keys_left_;
    if (keys_left_ != 0 && !slices_.empty() && !is_ahead) Continue(slices_.Pop());
    slice_keys += keys_before - keys_left_;
  }
  DeferReady(since_ms);
  // A compaction keeps the records of submitted reads only, so none may wait here for the next turn.
  if (!misses_.empty()) SubmitRead(std::exchange(misses_, {}));
}

bool Reads::RestartHeld() {
  if (held_.empty() || parts_.state->is_partial) return false;
  size_t left = std::min(held_.size(), parts_.self->config.steps.requests_per_turn());
  for (; left != 0; left -= std::min(left, 1 + parts_.state->users.work().Take())) {
    Answer answer = std::move(held_.front());
    held_.pop_front();
    if (answer) hooks_.restart(std::move(answer));
  }
  return true;
}

void Reads::OnApplied() {
  if (between_.empty()) return;
  for (auto& task : std::exchange(between_, {})) Continue(std::move(task));
}

void Reads::AddLate(std::shared_ptr<LateTask> task) {
  task->answer.StopWaiting();
  Line& line = task->is_small() ? small_late_ : late_;
  WaitIn(&line.waiting, std::move(task));
}

void Reads::BeginLate() {
  for (Line* const line : {&late_, &small_late_}) {
    if (!line->is_due()) continue;
    line->now = line->waiting.front();
    WaitIn(&slices_, line->waiting.Pop());
  }
}

bool Reads::Line::NeedsBelow(int64_t revision) const {
  const auto needs = [revision](const std::shared_ptr<ReadTask>& task) {
    return task != nullptr && task->answer && task->revision() < revision;
  };
  return needs(now.lock()) || waiting.AnyOf(needs);
}

bool Reads::KeepsHistory() const {
  const int64_t compact_revision = parts_.state->mvcc->compact_revision();
  return late_.NeedsBelow(compact_revision) || small_late_.NeedsBelow(compact_revision);
}

void Reads::Continue(std::shared_ptr<ReadTask> task) {
  if (!task->answer) return;
  if (task->answer.IsLeft()) return GiveUp(std::move(task), kLeft);
  // A read restarts at the newest revision after a compaction, and so could show a part of a restore.
  if (IsRefusedByClosure(*parts_.state, task->answer.request()) && task->is_repeatable())
    return GiveUp(std::move(task), kClusterClosed, parts_.state->closure.Explain());
  if (task->waits_for_entry()) return between_.push_back(std::move(task));
  const size_t slice = std::min(kSliceKeys, std::max<size_t>(keys_left_, 1));
  const size_t bytes_before = task->reply->arena.bytes();
  const ReadTask::Progress progress = task->Step(slice);
  size_t used = slice;
  if (progress == ReadTask::Progress::kDone) used = std::max(KeysOf(*task->reply), task->visited);
  if (progress == ReadTask::Progress::kBlocked && task->missing().size() == 1) used = kKeysOfRequest + task->visited;
  // A slice copies one key at least, which may be a megabyte: the turn pays for all of it.
  const size_t copied = (task->reply->arena.bytes() - bytes_before) / kNewBytesPerKey;
  keys_left_ -= std::min(keys_left_, std::max(used, copied));
  PayForPermissions();
  if (task->reply->bytes() > task->reply_bytes_limit) {
    const std::string text =
        (task->is_repeatable() ? "the response to the transaction exceeds "
                               : "the transaction was applied, but its response exceeds ") +
        std::to_string(task->reply_bytes_limit >> 20) + " MiB. Request fewer ranges, or set a limit.";
    return GiveUp(std::move(task), {KW_RESOURCE_EXHAUSTED, 0}, text);
  }
  if (progress != ReadTask::Progress::kDone) {
    if (task->reply_bytes_max != 0 && task->reply->bytes() > task->reply_bytes_max) {
      return GiveUp(std::move(task), Failure(KW_DETAIL_REPLY_TOO_LARGE));
    }
    task->answer.StopWaiting();
  }
  switch (progress) {
    case ReadTask::Progress::kDone: {
      const Outcome outcome = task->outcome();
      if (outcome.code == KW_DATA_LOSS) {
        parts_.damage->Found("a record that is in the key index is missing from the store");
      }
      if (!outcome.ok() && task->reply->bytes() > kReadBytes) return GiveUp(std::move(task), outcome);
      if (!outcome.ok()) return task->answer.Fail(outcome);
      if (!task->then) return Finish(std::move(task));
      task->answer.WaitAgain();
      return task->then(std::move(task->answer));
    }
    case ReadTask::Progress::kMore: {
      if (!task->is_unlimited() || late_.now.lock() == task) return WaitIn(&slices_, std::move(task));
      if (!late_.is_free()) task->Pause();
      return WaitIn(&late_.waiting, std::move(task));
    }
    case ReadTask::Progress::kBlocked:
      return ReadMissing(std::move(task));
  }
}

// A read restarts at the newest revision after a compaction, and so could show the purge of a prefix that was open at its start.
void Reads::Finish(std::shared_ptr<ReadTask> task) {
  const std::string_view closed = FindClosedPrefix(*parts_.state, task->answer.request());
  if (closed.empty() || !task->is_repeatable()) return task->answer.Ok(std::move(task->reply));
  GiveUp(std::move(task), Failure(KW_DETAIL_PREFIX_CLOSED), ExplainClosedPrefix(closed));
}

// There may be a million records, so their memory goes back on a lane.
void Reads::GiveUp(std::shared_ptr<ReadTask> task, Outcome outcome, std::string_view text) {
  Answer answer = std::move(task->answer);
  task->Abandon();
  parts_.executor->Run(
      Lane::kScan, [task = std::move(task)]() mutable { task.reset(); }, [] {});
  answer.Fail(outcome, text);
}

// Whether it may begin anew, now that the state that it read was replaced. If not, it is answered.
bool Reads::MayRepeat(ReadTask* task) {
  if (task->is_repeatable()) return true;
  task->answer.Fail(Failure(KW_DETAIL_TIMEOUT_LEADER_FAILED));
  return false;
}

void Reads::ReadMissing(std::shared_ptr<ReadTask> task) {
  const bool is_large = task->missing().size() > 1;
  if (is_large && !HasRoomAtEngine()) return WaitIn(&blocked_, std::move(task));
  if (is_large || std::exchange(task->reads_alone, false)) return SubmitRead({std::move(task)});
  misses_.push_back(std::move(task));
  if (misses_.size() == kMissesPerJob) SubmitRead(std::exchange(misses_, {}));
}

// Takes one task, or several that miss one record each.
void Reads::SubmitRead(std::vector<std::shared_ptr<ReadTask>> tasks) {
  std::vector<mvcc::Revision> revisions;
  for (const auto& task : tasks) revisions.insert(revisions.end(), task->missing().begin(), task->missing().end());
  // A list of uncached records is limited by the CPU time of its read thread. If it is the only one, it gets two threads.
  constexpr size_t kSplitRecordsMin = 128;
  const bool is_split = tasks.size() == 1 && revisions.size() >= kSplitRecordsMin &&
                        !tasks.front()->has_large_records && large_read_.use_count() == 1;
  const auto place = revisions.size() > tasks.size() ? large_read_ : nullptr;
  auto resume = [this, tasks = std::move(tasks), place, second_place = is_split ? place : nullptr,
                 count = revisions.size(), epoch = parts_.state->epoch](std::vector<SharedBytes> records) {
    for (size_t i = 0; i < tasks.size(); ++i) {
      const std::shared_ptr<ReadTask>& task = tasks[i];
      if (!task->answer || parts_.self->failed()) continue;
      if (epoch != parts_.state->epoch) {
        if (!MayRepeat(task.get())) continue;
        task->answer.WaitAgain();
        hooks_.restart(std::move(task->answer));
        continue;
      }
      if (tasks.size() == 1) {
        task->has_large_records |= records.size() < count;
        task->Resume(std::exchange(records, {}));
      } else if (i < records.size() && records[i].has_value()) {
        task->Resume({std::move(records[i])});
      } else {
        task->reads_alone = true;  // The job may have ended early, at another read's large or damaged record.
      }
      place != nullptr ? WaitIn(&slices_, task) : resumed_.push_back(task);
    }
  };
  if (is_split) return ReadRecordsInHalves(parts_.engine, parts_.damage, revisions, std::move(resume));
  ReadRecords(parts_.engine, parts_.damage, Lane::kRead, std::move(revisions), std::move(resume));
}

size_t Reads::Expire(uint64_t limit_ms) {
  std::erase_if(held_, [](const Answer& answer) { return !answer; });
  const uint64_t now_ms = parts_.self->now_ms();
  const uint64_t began_before_ms = now_ms - std::min(now_ms, limit_ms) + 1;
  const size_t failed_rounds = queue_.Expire(began_before_ms);
  return failed_rounds + lease_queue_.Expire(began_before_ms);
}

// Until there is a state on which it can begin anew.
void Reads::Hold(const std::shared_ptr<ReadTask>& task) {
  if (!task->answer || !MayRepeat(task.get())) return;
  task->answer.WaitAgain();
  held_.push_back(std::move(task->answer));
}

void Reads::GiveUpState(std::vector<Answer> others) {
  for (auto* const tasks : {&resumed_, &between_}) {
    for (const auto& task : std::exchange(*tasks, {})) Hold(task);
  }
  for (auto* const tasks : {&slices_, &blocked_, &late_.waiting, &small_late_.waiting}) {
    while (!tasks->empty()) Hold(tasks->Pop());
  }
  for (Answer& answer : others) held_.push_back(std::move(answer));
}

}  // namespace keyway::core
