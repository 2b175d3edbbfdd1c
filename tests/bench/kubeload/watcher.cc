// SPDX-License-Identifier: Apache-2.0
#include "watcher.h"

#include <algorithm>
#include <limits>
#include <optional>
#include <utility>

#include "messages.h"

namespace keyway::kubeload {
namespace {

constexpr std::string_view kWatchPath = "/etcdserverpb.Watch/Watch";
constexpr uint64_t kProgressIntervalNs = 100'000'000;  // Kubernetes calls it progressRequestPeriod.
constexpr uint64_t kWaitNsMax = 3'000'000'000;         // Kubernetes calls it blockTimeout.
constexpr uint64_t kNever = std::numeric_limits<uint64_t>::max();

std::string EncodeWatch(const Resource& resource, int64_t start_revision) {
  std::string create = EncodeRange(resource.prefix, PrefixEnd(resource.prefix));
  PutInteger(&create, 3, start_revision);
  PutInteger(&create, 4, 1);                                         // progress_notify
  if (resource.release == Release::k136) PutInteger(&create, 6, 1);  // prev_kv
  return EncodeField(1, create);
}

}  // namespace

void Watcher::Start() {
  CancelCacheCheck();
  if (stream_ != nullptr) model_->client.Cancel(std::exchange(stream_, nullptr));
  is_listed_ = is_watching_ = false;
  ReleaseWaiters(kNever);
  lister_.Start(0, [this, acknowledged = model_->revision](Listing listing) {
    if (listing.revision < acknowledged) model_->client.Fail(Outcome::kWrongResult, "a list was stale");
    is_listed_ = true;
    revision_ = listed_revision_ = listing.revision;
    mod_revisions_ = std::move(listing.mod_revisions);
    versions_ = std::move(listing.versions);
    OpenWatch();
  });
}

void Watcher::OpenWatch() {
  stream_ = model_->client.Start(resource_.channel, kWatchPath, EncodeWatch(resource_, revision_ + 1), true);
  stream_->on_bytes = [this](std::string* bytes) { ReadMessages(bytes); };
  stream_->on_close = [this](Client::Rpc*) {
    stream_ = nullptr;
    is_watching_ = false;
    model_->client.RetryLater([this] {
      if (is_listed_ && stream_ == nullptr) OpenWatch();
    });
  };
}

void Watcher::ProbeRevision(std::function<void(int64_t revision)> on_revision) {
  const std::string_view absent_key =
      std::string_view(resource_.prefix).substr(0, resource_.prefix.size() - 1);
  model_->client.Call(
      resource_.channel, kRangePath, EncodeRange(absent_key),
      [this, on_revision = std::move(on_revision), acknowledged = model_->revision](std::string_view reply) {
        if (ReplyRevision(reply) < acknowledged)
          model_->client.Fail(Outcome::kWrongResult, "a linearizable read was stale");
        on_revision(ReplyRevision(reply));
      });
}

// The wait has no limit. An API server would list from the store after 3 s, which would let a slow server raise its load.
void Watcher::ReadConsistently(uint64_t planned_ns) {
  if (!is_listed_) return;  // An API server rejects these reads while its cache starts.
  ProbeRevision([this, planned_ns](int64_t revision) {
    AddWaiter({revision, kNever, [this, planned_ns](bool is_fresh) {
                 if (is_fresh) model_->measured.consistent_read.Add(MicrosecondsSince(planned_ns));
               }});
  });
}

void Watcher::GetObject(const Key& key, uint64_t planned_ns) {
  const auto finish = [this, key, planned_ns](bool is_cached) {
    if (is_cached) return model_->measured.read.Add(MicrosecondsSince(planned_ns));
    model_->client.Call(
        resource_.channel, kRangePath, EncodeRange(key.view()),
        [this, planned_ns](std::string_view) { model_->measured.read.Add(MicrosecondsSince(planned_ns)); });
  };
  if (resource_.release == Release::k136 || !is_listed_) return finish(false);
  ProbeRevision([this, finish](int64_t revision) { AwaitRevision(revision, finish); });
}

void Watcher::AwaitRevision(int64_t revision, OnWaited on_waited) {
  AddWaiter({revision, NowNs() + kWaitNsMax, std::move(on_waited)});
}

void Watcher::AddWaiter(Waiter waiter) {
  if (!is_listed_ || waiter.revision <= revision_) return waiter.on_waited(is_listed_);
  waiters_.push_back(std::move(waiter));
  RequestProgress(NowNs());
}

void Watcher::ReleaseWaiters(uint64_t now_ns) {
  const auto released = std::ranges::partition(waiters_, [&](const Waiter& waiter) {
    return waiter.revision > revision_ && waiter.deadline_ns > now_ns;
  });
  // The callbacks only send requests, so they cannot add a waiter meanwhile.
  for (const Waiter& waiter : released) waiter.on_waited(waiter.revision <= revision_);
  waiters_.erase(released.begin(), released.end());
}

void Watcher::RunTimers(uint64_t now_ns) {
  if (waiters_.empty()) return;
  ReleaseWaiters(now_ns);
  if (!waiters_.empty()) RequestProgress(now_ns);
}

void Watcher::RequestProgress(uint64_t now_ns) {
  if (!is_watching_ || now_ns < next_progress_ns_) return;
  next_progress_ns_ = now_ns + kProgressIntervalNs;
  model_->client.Send(stream_, EncodeField(3, ""));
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

// The versions of the events have no gap, so an object whose last change is right has had all of its events.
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
  if (!waiters_.empty()) ReleaseWaiters(NowNs());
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

std::string_view Watcher::CheckPrevious(Kind kind, uint64_t number, const KeyValue& previous) const {
  if (resource_.release == Release::k138) return previous.mod_revision == 0 ? "" : "an unrequested prev_kv";
  if (previous.mod_revision != std::max<int64_t>(mod_revisions_[number], 0))
    return "a prev_kv that shows a lost event";
  if (previous.mod_revision == 0 ||
      model_->objects.CheckValue(kind, number, previous.version, previous.value))
    return {};
  return "a wrong previous value";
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
  if (resource_.release == Release::k136 && previous.mod_revision == 0 && mod_revisions_[*number] > 0) {
    HandleMissingPrevious(record);
    return {};
  }
  if (const std::string_view fault = CheckPrevious(kind, *number, previous); !fault.empty()) return fault;
  const ObjectState& state = model_->states[kind][*number];
  if (is_delete && state.delete_planned_ns == 0) return "an unexpected change";
  // A delete has no version, but the writer sends it only after the object's last put was acknowledged.
  if (versions_[*number] != (is_delete ? state.version : record.version - 1))
    return "a version that shows a lost event";
  const std::optional<uint64_t> planned_ns =
      is_delete ? state.delete_planned_ns : objects.CheckValue(kind, *number, record.version, record.value);
  if (!planned_ns) return "a wrong value";
  if (*planned_ns == 0) return "an unexpected change";
  revision_ = record.mod_revision;
  mod_revisions_[*number] = is_delete ? -revision_ : revision_;
  versions_[*number] = is_delete ? 0 : static_cast<uint32_t>(record.version);
  const uint64_t lag_us = MicrosecondsSince(*planned_ns);
  model_->measured.watch_lag.Add(lag_us);
  model_->timeline.NoteWatchLag(lag_us);
  return {};
}

}  // namespace keyway::kubeload
