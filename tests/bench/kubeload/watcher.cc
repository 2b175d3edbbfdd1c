// SPDX-License-Identifier: Apache-2.0
#include "watcher.h"

#include <algorithm>
#include <optional>

#include "messages.h"

namespace keyway::kubeload {
namespace {

constexpr std::string_view kWatchPath = "/etcdserverpb.Watch/Watch";

std::string EncodeWatch(std::string_view prefix, int64_t start_revision) {
  std::string create = EncodeRange(prefix, PrefixEnd(prefix));
  PutInteger(&create, 3, start_revision);
  PutInteger(&create, 4, 1);  // progress_notify
  PutInteger(&create, 6, 1);  // prev_kv
  return EncodeField(1, create);
}

}  // namespace

Watcher::Watcher(Model* model, Connection* connection, Kind kind, uint32_t quiet_watches)
    : model_(model),
      kind_(kind),
      stream_(model->client.Start(connection, kWatchPath, EncodeWatch(PrefixOf(kind), model->revision + 1),
                                  true)),
      uncreated_(1 + quiet_watches),
      revision_(model->revision) {
  for (const ObjectState& state : model->states[kind]) mod_revisions_.push_back(state.mod_revision);
  stream_->on_bytes = [this](std::string* bytes) { ReadMessages(bytes); };
  stream_->on_close = [model](Client::Rpc* rpc) { model->client.FailCall(*rpc); };
  for (uint32_t i = 0; i < quiet_watches; ++i) {
    model->client.Send(stream_,
                       EncodeWatch(std::string("/registry/quiet-").append(std::to_string(i)).append("/"), 0));
  }
}

void Watcher::AwaitRevision(int64_t revision, uint64_t planned_ns) {
  reads_.push_back({revision, planned_ns});
  FinishReads();
}

void Watcher::RequestProgress() {
  if (!reads_.empty()) model_->client.Send(stream_, EncodeField(3, ""));
}

void Watcher::FinishReads() {
  std::erase_if(reads_, [&](const WaitingRead& read) {
    if (read.revision > revision_) return false;
    model_->measured.consistent_read.Add(MicrosecondsSince(read.planned_ns));
    return true;
  });
}

void Watcher::ReadMessages(std::string* bytes) {
  std::string_view rest = *bytes;
  while (rest.size() >= kGrpcPrefixBytes) {
    const size_t size = DecodeMessageSize(rest);
    if (rest.size() < kGrpcPrefixBytes + size) break;
    HandleResponse(rest.substr(kGrpcPrefixBytes, size));
    rest.remove_prefix(kGrpcPrefixBytes + size);
  }
  bytes->erase(0, bytes->size() - rest.size());
}

void Watcher::HandleResponse(std::string_view message) {
  constexpr uint32_t kWatchId = 2, kCreated = 3, kCanceled = 4, kEvents = 11;
  constexpr uint64_t kAllWatches = ~uint64_t{0};
  model_->measured.watch_bytes += message.size();
  bool is_progress = true;
  for (Fields fields(message); fields.Next();) {
    const uint32_t field = fields.field();
    if (field == kCreated) --uncreated_;
    if (field == kCanceled) model_->client.Fail(Outcome::kNotSustained, "the server canceled a watch");
    // The first watch has the ID 0, which the wire form leaves out. Progress of a quiet watch says nothing about it.
    if (field == kCreated || field == kEvents || (field == kWatchId && fields.integer() != kAllWatches))
      is_progress = false;
    if (field != kEvents) continue;
    if (const std::string_view fault = CheckEvent(fields.bytes()); !fault.empty()) {
      model_->client.Fail(Outcome::kWrongResult,
                          std::string("the watch on ").append(PrefixOf(kind_)).append(" after revision ") +
                              std::to_string(revision_).append(" received ").append(fault));
    }
  }
  if (is_progress) revision_ = std::max(revision_, ReplyRevision(message));
  FinishReads();
}

std::string_view Watcher::CheckEvent(std::string_view event) {
  bool is_delete = false;
  KeyValue record, previous;
  for (Fields fields(event); fields.Next();) {
    if (fields.field() == 1) is_delete = fields.integer() == 1;
    if (fields.field() == 2) record = DecodeKeyValue(fields.bytes());
    if (fields.field() == 3) previous = DecodeKeyValue(fields.bytes());
  }
  const Objects& objects = model_->objects;
  const std::optional<uint64_t> number = objects.ParseKey(kind_, record.key);
  if (!number || *number >= mod_revisions_.size()) return "a key that was never written";
  if (record.mod_revision <= revision_) return "a repeated or reordered event";
  if (previous.mod_revision != mod_revisions_[*number])
    return "a missing prev_kv, or one that shows a lost event";
  if (previous.mod_revision != 0 && !objects.CheckValue(kind_, *number, previous.version, previous.value)) {
    return "a wrong previous value";
  }
  const std::optional<uint64_t> planned_ns =
      is_delete ? model_->states[kind_][*number].delete_planned_ns
                : objects.CheckValue(kind_, *number, previous.version + 1, record.value);
  if (!planned_ns) return "a wrong value";
  revision_ = record.mod_revision;
  mod_revisions_[*number] = is_delete ? 0 : revision_;
  received_.Add(*number, revision_);
  const uint64_t lag_us = MicrosecondsSince(*planned_ns);
  model_->measured.watch_lag.Add(lag_us);
  model_->timeline.NoteWatchLag(lag_us);
  return {};
}

}  // namespace keyway::kubeload
