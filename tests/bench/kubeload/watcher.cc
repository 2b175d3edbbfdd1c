// SPDX-License-Identifier: Apache-2.0
#include "watcher.h"

#include <algorithm>
#include <optional>
#include <utility>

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

void Watcher::Start() {
  CancelCacheCheck();
  if (stream_ != nullptr) model_->client.Cancel(std::exchange(stream_, nullptr));
  is_listed_ = is_watching_ = false;
  reads_.clear();
  lister_.Start(0, [this, acknowledged = model_->revision](Listing listing) {
    if (listing.revision < acknowledged) model_->client.Fail(Outcome::kWrongResult, "a list was stale");
    is_listed_ = true;
    revision_ = listed_revision_ = listing.revision;
    mod_revisions_ = std::move(listing.mod_revisions);
    OpenWatch();
  });
}

void Watcher::OpenWatch() {
  stream_ =
      model_->client.Start(resource_.channel, kWatchPath, EncodeWatch(resource_.prefix, revision_ + 1), true);
  stream_->on_bytes = [this](std::string* bytes) { ReadMessages(bytes); };
  stream_->on_close = [this](Client::Rpc*) {
    stream_ = nullptr;
    is_watching_ = false;
    model_->client.RetryLater([this] {
      if (is_listed_ && stream_ == nullptr) OpenWatch();
    });
  };
}

void Watcher::ReadConsistently(uint64_t planned_ns) {
  if (!is_listed_) return;  // An API server rejects these reads while its cache starts.
  const std::string_view absent_key =
      std::string_view(resource_.prefix).substr(0, resource_.prefix.size() - 1);
  model_->client.Call(resource_.channel, kRangePath, EncodeRange(absent_key),
                      [this, planned_ns, acknowledged = model_->revision](std::string_view reply) {
                        if (ReplyRevision(reply) < acknowledged)
                          model_->client.Fail(Outcome::kWrongResult, "a linearizable read was stale");
                        reads_.push_back({ReplyRevision(reply), planned_ns});
                        FinishReads();
                      });
}

void Watcher::RequestProgress() {
  if (is_watching_) model_->client.Send(stream_, EncodeField(3, ""));
}

void Watcher::StartCacheCheck(uint64_t planned_ns) {
  if (lister_.is_running()) return;
  check_planned_ns_ = planned_ns;
  model_->timeline.StartList(planned_ns);
  lister_.Start(revision_, [this, planned_ns](const Listing&) {
    check_planned_ns_.reset();
    const uint64_t latency_us = MicrosecondsSince(planned_ns);
    model_->measured.list.Add(latency_us);
    model_->timeline.FinishList(planned_ns, latency_us);
  });
}

void Watcher::CancelCacheCheck() {
  if (!check_planned_ns_) return;
  model_->timeline.FinishList(*check_planned_ns_, MicrosecondsSince(*check_planned_ns_));
  check_planned_ns_.reset();
  lister_.Cancel();
}

// Each event names its predecessor, so an object whose last change is right has had all of its events.
uint64_t Watcher::CountDifferences() const {
  if (!resource_.kind) return 0;
  const std::vector<ObjectState>& states = model_->states[*resource_.kind];
  uint64_t differences = 0;
  for (size_t number = 0; number < states.size(); ++number) {
    const ObjectState& state = states[number];
    const int64_t cached = mod_revisions_[number];
    bool is_same = cached == state.mod_revision;
    if (state.delete_planned_ns != 0 && state.mod_revision == 0) {
      is_same = cached <= 0;
    } else if (state.delete_planned_ns != 0) {
      is_same = cached == (state.mod_revision <= listed_revision_ ? 0 : -state.mod_revision);
    }
    if (!is_same) ++differences;
  }
  return differences;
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
  while (is_listed_ && rest.size() >= kGrpcPrefixBytes) {
    const size_t size = DecodeMessageSize(rest);
    if (rest.size() < kGrpcPrefixBytes + size) break;
    HandleResponse(rest.substr(kGrpcPrefixBytes, size));
    rest.remove_prefix(kGrpcPrefixBytes + size);
  }
  bytes->erase(0, bytes->size() - rest.size());
}

void Watcher::HandleResponse(std::string_view message) {
  constexpr uint32_t kCreated = 3, kCanceled = 4, kEvents = 11;
  model_->measured.watch_bytes += message.size();
  bool is_progress = true;
  for (Fields fields(message); is_listed_ && fields.Next();) {
    const uint32_t field = fields.field();
    if (field == kCreated) is_watching_ = true;
    if (field == kCanceled) {
      model_->client.CountFailure("the server canceled the watch on " + resource_.prefix);
      return Start();
    }
    if (field == kCreated || field == kEvents) is_progress = false;
    if (field != kEvents) continue;
    if (const std::string_view fault = CheckEvent(fields.bytes()); !fault.empty()) {
      model_->client.Fail(Outcome::kWrongResult,
                          std::string("the watch on ").append(resource_.prefix).append(" after revision ") +
                              std::to_string(revision_).append(" received ").append(fault));
    }
  }
  if (is_progress) revision_ = std::max(revision_, ReplyRevision(message));
  FinishReads();
}

// An API server lists again after such an event. The event is right only if a compaction has removed the previous value.
void Watcher::HandleMissingPrevious(const KeyValue& record) {
  const std::string reason = "the watch on " + resource_.prefix + " received an event without prev_kv";
  std::string request = EncodeRange(record.key);
  PutInteger(&request, 4, record.mod_revision - 1);
  model_->client.Call(resource_.channel, kRangePath, request, [this, reason](std::string_view) {
    model_->client.Fail(Outcome::kWrongResult, reason);
  });
  model_->client.CountFailure(reason);
  Start();
}

std::string_view Watcher::CheckEvent(std::string_view event) {
  if (!resource_.kind) return "a key that was never written";
  const Kind kind = *resource_.kind;
  bool is_delete = false;
  KeyValue record, previous;
  for (Fields fields(event); fields.Next();) {
    if (fields.field() == 1) is_delete = fields.integer() == 1;
    if (fields.field() == 2) record = DecodeKeyValue(fields.bytes());
    if (fields.field() == 3) previous = DecodeKeyValue(fields.bytes());
  }
  const Objects& objects = model_->objects;
  const std::optional<uint64_t> number = objects.ParseKey(kind, record.key);
  if (!number || *number >= mod_revisions_.size()) return "a key that was never written";
  if (record.mod_revision <= revision_) return "a repeated or reordered event";
  if (previous.mod_revision == 0 && mod_revisions_[*number] > 0) {
    HandleMissingPrevious(record);
    return {};
  }
  if (previous.mod_revision != std::max<int64_t>(mod_revisions_[*number], 0))
    return "a prev_kv that shows a lost event";
  if (previous.mod_revision != 0 && !objects.CheckValue(kind, *number, previous.version, previous.value)) {
    return "a wrong previous value";
  }
  const std::optional<uint64_t> planned_ns =
      is_delete ? model_->states[kind][*number].delete_planned_ns
                : objects.CheckValue(kind, *number, previous.version + 1, record.value);
  if (!planned_ns) return "a wrong value";
  if (*planned_ns == 0) return "an unexpected change";
  revision_ = record.mod_revision;
  mod_revisions_[*number] = is_delete ? -revision_ : revision_;
  const uint64_t lag_us = MicrosecondsSince(*planned_ns);
  model_->measured.watch_lag.Add(lag_us);
  model_->timeline.NoteWatchLag(lag_us);
  return {};
}

}  // namespace keyway::kubeload
