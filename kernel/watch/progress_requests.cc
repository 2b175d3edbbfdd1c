// SPDX-License-Identifier: Apache-2.0
#include "kernel/watch/progress_requests.h"

namespace keyway::watch {

void ProgressRequests::Add(const kw_watch_sink* sink, const uint64_t* ids, size_t count, void* ctx) {
  if (id_count_ + count > kIdsMax) return;
  id_count_ += count;
  requests_.push_back({sink, ctx, {ids, ids + count}});
}

bool ProgressRequests::Step(int64_t revision, size_t* work) {
  for (; !requests_.empty(); requests_.pop_front()) {
    const Request& request = requests_.front();
    if (!answered_revision_.has_value() && !CheckWatches(request, revision, work)) return false;
    if (answered_revision_.has_value() && !MoveResumePoints(request, work)) return false;
    id_count_ -= request.ids.size();
    ++serial_;
    next_ = found_ = 0;
    is_void_ = has_redirectable_ = false;
    answered_revision_.reset();
  }
  return true;
}

bool ProgressRequests::CheckWatches(const Request& request, int64_t revision, size_t* work) {
  for (; next_ < request.ids.size() && !is_void_; ++next_) {
    if (*work == 0) return false;
    --*work;
    Watch* watch = registry_->Find(request.ids[next_]);
    if (watch == nullptr || watch->progress == serial_) continue;
    // A future start: nothing may be said about revisions before it.
    const bool is_future = watch->next_revision > revision + 1;
    is_void_ = is_future || watch->lagging;
    watch->progress = serial_;
    ++found_;
    has_redirectable_ |= watch->is_redirectable;
  }
  if (is_void_ || found_ == 0) return true;
  Answer(request, revision);
  if (has_redirectable_) answered_revision_ = revision;
  next_ = 0;
  return true;
}

// Only an answer moves a client's position, so this cannot be done while the watches are checked.
bool ProgressRequests::MoveResumePoints(const Request& request, size_t* work) {
  for (; next_ < request.ids.size(); ++next_) {
    if (*work == 0) return false;
    --*work;
    Watch* watch = registry_->Find(request.ids[next_]);
    if (watch != nullptr && watch->progress == serial_) {
      watch->resume_point.MoveInto(*answered_revision_, *watch, *source_);
    }
  }
  return true;
}

void ProgressRequests::Answer(const Request& request, int64_t revision) {
  if (request.ids.size() == 1 && request.ctx == nullptr) {
    const Watch* watch = registry_->Find(request.ids[0]);
    outbox_->Add(watch->sink, KW_WATCH_PROGRESS, watch->ctx, revision);
  } else {
    outbox_->Add(outbox_->SinkOf(request.sink), KW_WATCH_GROUP_PROGRESS, request.ctx, revision);
  }
}

}  // namespace keyway::watch
