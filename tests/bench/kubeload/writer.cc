// SPDX-License-Identifier: Apache-2.0
#include "writer.h"

#include <algorithm>
#include <string>

#include "messages.h"

namespace keyway::kubeload {

void Writer::Write(const Change& change) {
  const uint64_t object_id = change.number * kKindCount + change.kind;
  std::deque<Change>& queue = queues_[object_id];
  queue.push_back(change);
  if (queue.size() == 1) Send(object_id);
}

void Writer::Send(uint64_t object_id) {
  const Change& change = queues_[object_id].front();
  ObjectState& state = model_->states[change.kind][change.number];
  Objects& objects = model_->objects;
  const std::string key = objects.MakeKey(change.kind, change.number);
  if (change.action == Action::kDelete) state.delete_planned_ns = change.planned_ns;
  const std::string operation =
      change.action == Action::kDelete
          ? EncodeDeleteOp(key)
          : EncodePutOp(key,
                        objects.MakeValue(change.kind, change.number, state.version + 1, change.planned_ns));
  const int64_t expected = state.mod_revision - (change.action == Action::kStalePut ? 1 : 0);
  model_->client.Call(change.connection, kTxnPath, EncodeGuardedTxn(key, expected, operation),
                      [this, object_id](std::string_view reply) { Finish(object_id, reply); });
}

void Writer::Finish(uint64_t object_id, std::string_view reply) {
  std::deque<Change>& queue = queues_[object_id];
  Change& change = queue.front();
  if (TxnSucceeded(reply) == (change.action == Action::kStalePut)) {
    return model_->client.Fail(
        Outcome::kWrongResult,
        "a comparison on " + model_->objects.MakeKey(change.kind, change.number) + " had the wrong result");
  }
  if (change.action == Action::kStalePut) {
    change.action = Action::kPut;
    return Send(object_id);
  }
  ObjectState& state = model_->states[change.kind][change.number];
  state.mod_revision = ReplyRevision(reply);
  ++state.version;
  model_->acknowledged[change.kind].Add(change.number, state.mod_revision);
  RecordWrite(change.planned_ns, reply);
  queue.pop_front();
  if (!queue.empty()) return Send(object_id);
  queues_.erase(object_id);
}

void Writer::CreateEvent(Connection* connection, uint64_t number, uint64_t lease, uint64_t planned_ns) {
  const std::string key = model_->objects.MakeKey(kEvent, number);
  const std::string put = EncodePutOp(key, model_->objects.MakeValue(kEvent, number, 1, planned_ns), lease);
  model_->client.Call(connection, kTxnPath, EncodeGuardedTxn(key, 0, put),
                      [this, planned_ns](std::string_view reply) {
                        if (!TxnSucceeded(reply))
                          model_->client.Fail(Outcome::kWrongResult, "a new event existed already");
                        RecordWrite(planned_ns, reply);
                      });
}

void Writer::RecordWrite(uint64_t planned_ns, std::string_view reply) {
  Measurements& measured = model_->measured;
  const uint64_t now_ns = NowNs(), latency_us = (now_ns - planned_ns) / 1000;
  model_->NoteRevision(ReplyRevision(reply));
  measured.write.Add(latency_us);
  if (latency_us >= kWriteLimitUs) ++measured.slow_writes;
  if (measured.last_write_ns != 0)
    measured.longest_gap_ns = std::max(measured.longest_gap_ns, now_ns - measured.last_write_ns);
  measured.last_write_ns = now_ns;
}

}  // namespace keyway::kubeload
