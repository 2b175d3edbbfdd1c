// SPDX-License-Identifier: Apache-2.0
#include "rewind/change_watch.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "rewind/key_pages.h"

namespace keyway::ctl {
namespace {

// A server ignores a progress request while the watch is opening or lagging, so the request is repeated.
constexpr std::chrono::milliseconds kDeletionProgressInterval{20};
constexpr int64_t kProgressResponseWatchId = -1;

}  // namespace

ChangeWatch::ChangeWatch(Client* client, const std::string& prefix, int64_t revision, bool includes_puts)
    : client_(client) {
  const etcdserverpb::RangeRequest range = MakePrefixRange(prefix);
  create_.set_key(range.key());
  create_.set_range_end(range.range_end());
  create_.set_start_revision(revision);
  if (!includes_puts) create_.add_filters(etcdserverpb::WatchCreateRequest::NOPUT);
}

ChangeWatch::ChangeWatch(Client* client, const std::string& key, int64_t revision,
                         std::function<void(const mvccpb::Event&)> visit)
    : client_(client), visit_(std::move(visit)) {
  create_.set_key(key);
  create_.set_start_revision(revision);
}

int ChangeWatch::CatchUp(int64_t revision, int64_t own_revision) {
  if (create_.start_revision() > revision) return kOk;
  etcdserverpb::WatchRequest request;
  const bool is_new_stream = stream_ == nullptr;
  if (is_new_stream) {
    stream_ = client_->Start(kWatch);
    *request.mutable_create_request() = create_;
    stream_->Send(request, false);
  }
  request.mutable_progress_request();
  stream_->Send(request, false);
  const Deadline deadline = client_->Timeout();
  while (create_.start_revision() <= revision) {
    const Deadline now = std::chrono::steady_clock::now();
    if (const int code = client_->SleepUntil(now); code != kOk)
      return code;  // This only checks for a signal.
    if (now >= deadline) return Abandon({RpcStatus::kDeadlineExceeded, ""});
    etcdserverpb::WatchResponse response;
    if (!stream_->Receive(&response, now + kDeletionProgressInterval)) {
      if (stream_->has_ended()) {
        client_->KeepEndOf(*stream_);
        return Abandon(client_->status());
      }
      stream_->Send(request, false);
    } else if (response.compact_revision() != 0) {
      compact_revision_ = response.compact_revision();
      return Abandon({RpcStatus::kFailedPrecondition, "the history since the preview has been compacted"});
    } else if (response.canceled()) {
      // A member also cancels a running watch when it stops. Only the refusal of a new watch is final.
      return Abandon({is_new_stream ? RpcStatus::kFailedPrecondition : RpcStatus::kUnavailable,
                      "cannot watch for concurrent changes: " + response.cancel_reason()});
    } else {
      Record(response, own_revision);
    }
  }
  return kOk;
}

int64_t ChangeWatch::FindLastDeletion(const std::string& key) const {
  const auto found = changes_.find(key);
  return found == changes_.end() || !found->second.is_deletion ? 0 : found->second.revision;
}

void ChangeWatch::Record(const etcdserverpb::WatchResponse& response, int64_t own_revision) {
  const bool is_progress = !response.created() && response.watch_id() == kProgressResponseWatchId;
  int64_t complete_revision = is_progress ? response.header().revision() : 0;
  for (const mvccpb::Event& event : response.events()) {
    complete_revision = event.kv().mod_revision();
    if (complete_revision == own_revision) continue;
    if (visit_) {
      visit_(event);
      continue;
    }
    changes_[event.kv().key()] = {complete_revision, event.kv().lease(),
                                  event.type() == mvccpb::Event::DELETE};
  }
  create_.set_start_revision(std::max(create_.start_revision(), complete_revision + 1));
}

int ChangeWatch::Abandon(const RpcStatus& status) {
  stream_ = nullptr;
  return client_->Keep(status);
}

}  // namespace keyway::ctl
