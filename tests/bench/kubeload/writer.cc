// SPDX-License-Identifier: Apache-2.0
#include "writer.h"

#include <algorithm>
#include <string>
#include <utility>

#include "messages.h"

namespace keyway::kubeload {

void Writer::Write(const Change& change) {
  model_->timeline.PlanWrite(change.planned_ns);
  ObjectState& state = model_->states[change.kind][change.number];
  if (std::exchange(state.is_being_written, true)) {
    waiting_.emplace(&state, change);
    return;
  }
  if (unused_.empty()) unused_.push_back(&changes_.emplace_back());
  Change* const stored = unused_.back();
  unused_.pop_back();
  *stored = change;
  Send(stored);
}

void Writer::Send(Change* change) {
  ObjectState& state = model_->states[change->kind][change->number];
  const Objects& objects = model_->objects;
  const Key key = objects.MakeKey(change->kind, change->number);
  const int64_t expected = state.mod_revision - (change->action == Action::kStalePut ? 1 : 0);
  txn_.clear();
  AppendGuard(&txn_, key.view(), expected);
  if (change->action == Action::kDelete) {
    state.delete_planned_ns = change->planned_ns;
    AppendKeyOp(&txn_, kTxnSuccess, kDeleteOp, key.view());
  } else {
    AppendPutOp(&txn_, key.view(), objects.value_bytes(change->kind), 0, [&] {
      objects.AppendValue(&txn_, change->kind, change->number, state.version + 1, change->planned_ns);
    });
  }
  // After a failed comparison, Kubernetes 1.36 reads the key in the transaction, and 1.38 reads it from the watch cache.
  // A repeated change needs the key to learn whether an earlier attempt was applied.
  const Resource& resource = change->cache->resource();
  if ((resource.release == Release::k136 && expected != 0) || change->is_repeated)
    AppendKeyOp(&txn_, kTxnFailure, kRangeOp, key.view());
  Client::Rpc* const rpc = model_->client.Call(
      resource.channel, kTxnPath, txn_, [this, change](std::string_view reply) { Finish(change, reply); });
  rpc->on_close = [this, change](Client::Rpc*) {
    change->is_repeated = true;
    model_->client.RetryLater([this, change] { Send(change); });
  };
}

bool Writer::IsResultOf(const Change& change, const KeyValue& record) const {
  if (change.action == Action::kDelete) return record.key.empty();
  const int64_t version = model_->states[change.kind][change.number].version + 1;
  return record.version == version &&
         model_->objects.CheckValue(change.kind, change.number, version, record.value) == change.planned_ns;
}

void Writer::Finish(Change* change, std::string_view reply) {
  const bool has_succeeded = TxnSucceeded(reply);
  const KeyValue found = has_succeeded ? KeyValue{} : DecodeTxnRead(reply);
  const bool is_applied = has_succeeded || (change->is_repeated && IsResultOf(*change, found));
  if (is_applied == (change->action == Action::kStalePut)) {
    const Key key = model_->objects.MakeKey(change->kind, change->number);
    return model_->client.Fail(
        Outcome::kWrongResult,
        std::string("a comparison on ").append(key.view()).append(" had the wrong result"));
  }
  if (change->action == Action::kStalePut) {
    change->action = Action::kPut;
    change->is_repeated = false;
    if (change->cache->resource().release == Release::k136) return Send(change);
    return change->cache->AwaitRevision(ReplyRevision(reply), [this, change](bool) { Send(change); });
  }
  ObjectState& state = model_->states[change->kind][change->number];
  state.mod_revision = has_succeeded ? ReplyRevision(reply) : found.mod_revision;
  if (change->action != Action::kDelete) ++state.version;
  RecordWrite(change->planned_ns, reply);
  if (const auto next = waiting_.lower_bound(&state); next != waiting_.end() && next->first == &state) {
    *change = next->second;
    waiting_.erase(next);
    return Send(change);
  }
  state.is_being_written = false;
  unused_.push_back(change);
}

void Writer::CreateEvent(Channel channel, uint64_t number, uint64_t lease, uint64_t planned_ns) {
  model_->timeline.PlanWrite(planned_ns);
  const Objects& objects = model_->objects;
  const Key key = objects.MakeKey(kEvent, number);
  txn_.clear();
  AppendGuard(&txn_, key.view(), 0);
  AppendPutOp(&txn_, key.view(), objects.value_bytes(kEvent), lease,
              [&] { objects.AppendValue(&txn_, kEvent, number, 1, planned_ns); });
  model_->client.Call(channel, kTxnPath, txn_, [this, planned_ns](std::string_view reply) {
    if (!TxnSucceeded(reply)) model_->client.Fail(Outcome::kWrongResult, "a new event existed already");
    RecordWrite(planned_ns, reply);
  });
}

void Writer::RecordWrite(uint64_t planned_ns, std::string_view reply) {
  Measurements& measured = model_->measured;
  const uint64_t now_ns = NowNs(), latency_us = (now_ns - planned_ns) / 1000;
  model_->NoteRevision(ReplyRevision(reply));
  measured.write.Add(latency_us);
  model_->timeline.FinishWrite(planned_ns, latency_us);
  if (measured.last_write_ns != 0)
    measured.longest_gap_ns = std::max(measured.longest_gap_ns, now_ns - measured.last_write_ns);
  measured.last_write_ns = now_ns;
}

}  // namespace keyway::kubeload
