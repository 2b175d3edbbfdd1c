// SPDX-License-Identifier: Apache-2.0
//
// Watches: creation, cancellation, progress, events.
#include "calls/watch_stream.h"

#include <algorithm>

#include "etcd/rpc.pb.h"
#include "http2/http2_session.h"
#include "keyway/prefetch.hpp"
#include "rpcs/rpc_unary.h"

namespace keyway::api_etcd {
namespace {

// Of small amounts of credit: a call for each event would cost more than the event. A poor watch has no other.
constexpr uint64_t kCreditDelayNs = 1'000'000'000;
constexpr uint64_t kPoorCreditDelayNs = 50'000'000;
constexpr size_t kLookAhead = 8;          // Batches of a delivery.
constexpr size_t kWatchesPerStep = 4096;  // A millisecond or two. A timer goes on with the rest.
constexpr uint64_t kCatchUpDelayNs = 100'000'000;
// Of a stream with many watches, of which each has a credit of its own.
constexpr size_t kUnreadBytesMax = 16 << 20;
// The context of a group's progress: the stream, and the low bits of its generation when it asked.
constexpr uint64_t kGenerationBits = 24, kGenerationMask = (1 << kGenerationBits) - 1;
constexpr std::string_view kDuplicateId = "mvcc: duplicate watch ID provided on the WatchStream";
constexpr std::string_view kEmptyRange = "mvcc: watcher range is empty";
constexpr std::string_view kCompacted = "etcdserver: mvcc: required revision has been compacted";

bool IsCompactedBatch(const kw_watch_batch& batch) {
  return batch.detail != KW_DETAIL_STOPPED &&
         (batch.compact_revision != 0 || batch.detail == KW_DETAIL_COMPACTED);
}

// Returns whether events of at most `bytes` are copied into their stream. Large records stay with the kernel instead.
bool IsFlat(size_t bytes, const kw_event* const* events, size_t count, bool has_prev) {
  if (bytes < EventSink::kHeldBytesMin) return true;
  return bytes <= kFlatResponseBytesMax && !HasLargeRecord(events, count, has_prev);
}

// A revision may be larger than the whole buffer, and then has to wait until clients have read the previous such one.
bool MustAwaitOthers(const Budget& budget, uint64_t batch_bytes) {
  return batch_bytes > budget.total() / 2 && budget.used() >= budget.total();
}

}  // namespace

WatchStream::WatchStream(Stream* stream)
    : stream_(stream), io_(stream->io()), serial_(io_->AddWatchStream(this)) {
  const auto prepare = [this](StreamTimer* timer, void (*fire)(TimerWheel::Timer*)) {
    timer->stream = this;
    timer->fire = fire;
  };
  prepare(&progress_timer_, [](TimerWheel::Timer* timer) { Of(timer)->OnProgressTick(); });
  prepare(&credit_timer_, [](TimerWheel::Timer* timer) { Of(timer)->ReturnCredits(); });
  prepare(&ask_progress_timer_, [](TimerWheel::Timer* timer) { Of(timer)->RequestProgress(); });
  prepare(&owed_progress_timer_, [](TimerWheel::Timer* timer) { Of(timer)->RequestOwedProgress(); });
  prepare(&catch_up_timer_, [](TimerWheel::Timer* timer) {
    Of(timer)->catching_up_bytes_ = 0;  // Whatever became of it.
    Of(timer)->CatchUp();
  });
  io_->server().metrics.watch_streams.Add();
  // A client without another endpoint gets its watches back, because a compaction would cancel those that wait to resume.
  is_redirectable_ =
      !io_->server().refusals.redirects.KeepsReturning(stream->DescribeAttempt({}), io_->now_ns());
}

void WatchStream::Stop() {
  if (is_stopped_) return;
  is_stopped_ = true;
  for (StreamTimer* timer :
       {&progress_timer_, &credit_timer_, &catch_up_timer_, &ask_progress_timer_, &owed_progress_timer_}) {
    io_->timers().Clear(timer);
  }
  for (const auto& [id, watch] : watches_) LetGo(watch);
  watches_.clear();
  for (Watch* const watch : opening_) LetGo(watch);
  opening_.clear();
  io_->RemoveWatchStream(serial_);
  io_->server().metrics.watch_streams.Subtract();
}

// ---- from the client ------------------------------------------------------------------------------

void WatchStream::OnMessage(kw_slice message) {
  etcdserverpb::WatchRequest request;
  if (!request.ParseFromArray(message.ptr, static_cast<int>(message.len))) {
    return stream_->Refuse(MalformedMessage());
  }
  switch (request.request_union_case()) {
    case etcdserverpb::WatchRequest::kCreateRequest:
      return Create(request.create_request());
    case etcdserverpb::WatchRequest::kCancelRequest:
      return Cancel(request.cancel_request().watch_id());
    case etcdserverpb::WatchRequest::kProgressRequest:
      ++progress_requests_.unanswered_count;
      return RequestProgress();
    case etcdserverpb::WatchRequest::REQUEST_UNION_NOT_SET:
      return;  // Of a newer client.
  }
}

void WatchStream::Create(const etcdserverpb::WatchCreateRequest& request) {
  const std::string_view key =
      request.key().empty() ? std::string_view("\0", 1) : std::string_view(request.key());
  const std::string_view end = request.range_end();
  const bool is_open_ended = end.size() == 1 && end[0] == '\0';
  if (request.start_revision() < 0) return RefuseInOrder(kCompacted);
  if (!end.empty() && !is_open_ended && end <= key) return RefuseInOrder(kEmptyRange);
  if (request.watch_id() != 0 && watches_.contains(request.watch_id())) return RefuseInOrder(kDuplicateId);
  if (watches_.size() + opening_.size() >= kWatchesPerStreamMax) {
    return stream_->Finish({KW_RESOURCE_EXHAUSTED, "too many watches on one stream: the limit is " +
                                                       std::to_string(kWatchesPerStreamMax)});
  }
  const Status status = stream_->session()->account().AddStreamBytes(Watch::CostOf(key, end));
  if (status.code != KW_OK) return stream_->Finish(status);
  Open(request, key);
}

void WatchStream::RefuseInOrder(std::string_view reason) {
  if (opening_.empty()) return Refuse(reason);
  deferred_ = Deferred{.refusal = reason};
}

void WatchStream::RunDeferred() {
  if (!opening_.empty() || !deferred_.has_value() || is_stopped_) return;
  const Deferred deferred = *std::exchange(deferred_, std::nullopt);
  if (deferred.refusal.empty()) {
    Cancel(deferred.cancel_id);
  } else {
    Refuse(deferred.refusal);
  }
  stream_->Resume();
}

void WatchStream::Refuse(std::string_view reason) {
  const EncodedHeader header = CurrentHeader();
  WatchResponse response;
  response.header = &header;
  response.watch_id = -1;
  response.is_created = true;
  response.is_canceled = true;
  response.cancel_reason = Slice(reason);
  SendAnswer(response);
}

void WatchStream::Open(const etcdserverpb::WatchCreateRequest& request, std::string_view key) {
  auto* const watch = new Watch();
  watch->maybe_stream = this;
  watch->id = request.watch_id();
  watch->key = key;
  watch->end = request.range_end();
  watch->is_fragmented = request.fragment();
  watch->wants_progress = request.progress_notify();
  if (request.prev_kv()) watch->flags |= KW_WATCH_PREV_KV;
  for (const int filter : request.filters()) {
    if (filter == etcdserverpb::WatchCreateRequest::NOPUT) watch->flags |= KW_WATCH_NO_PUT;
    if (filter == etcdserverpb::WatchCreateRequest::NODELETE) watch->flags |= KW_WATCH_NO_DELETE;
  }
  opening_.insert(watch);
  ++generation_;
  Ask(watch, request.start_revision());
}

void WatchStream::Register(Watch* watch) {
  if (watch->id == 0) {
    while (watches_.contains(next_id_)) ++next_id_;
    watch->id = next_id_++;
  }
  watches_.emplace(watch->id, watch);
  tick_.has_work |= watch->wants_progress;
  if (watch->wants_progress && !progress_timer_.is_set()) {
    const uint64_t interval_ns = io_->server().options.watch_progress_notify_interval_ns;
    // Up to a tenth later, so that streams do not all tick at once.
    const uint64_t jitter_ns = interval_ns / 10 * ((serial_ * 2654435761u >> 8) % 256) / 256;
    io_->timers().Set(&progress_timer_, io_->now_ns() + interval_ns + jitter_ns);
  }
}

void WatchStream::Ask(Watch* watch, int64_t start_revision) {
  Server& server = io_->server();
  watch->credit_bytes = server.options.watch_buffer_bytes;
  kw_watch open = {};
  open.size = sizeof open;
  open.flags = watch->flags;
  watch->is_redirectable = is_redirectable_ && stream_->is_redirectable();
  if (watch->is_redirectable) open.flags |= KW_WATCH_REDIRECTABLE;
  if (stream_->accepts_closed()) open.flags |= KW_WATCH_ACCEPTS_CLOSED;
  if (watch->wants_progress) open.flags |= KW_WATCH_FOLLOWS_PROGRESS;
  open.caller = stream_->caller();
  stream_->session()->account().NoteCaller(open.caller);
  open.key = Slice(watch->key);
  open.end = Slice(watch->end);
  open.start_revision = watch->next_revision = start_revision;
  open.credit_bytes = watch->is_poor ? 1 : watch->credit_bytes;  // One revision comes whatever it costs.
  open.sink = io_->watch_sink();
  open.ctx = watch;
  io_->AddOutstanding();
  io_->AddOpeningWatch();
  watch->is_opening = true;
  watch->kernel_id = server.kernel->watch_open(server.host, &open);
}

void WatchStream::Cancel(int64_t id) {
  const auto found = watches_.find(id);
  if (found == watches_.end()) {
    if (!opening_.empty()) deferred_ = Deferred{.cancel_id = id};
    return;
  }
  Watch* const watch = found->second;
  const EncodedHeader header = CurrentHeader();
  WatchResponse response;
  response.header = &header;
  response.watch_id = id;
  response.is_canceled = true;
  SendAnswer(response);
  Drop(watch);
}

// Whoever asks again and again is answered once for all that came meanwhile: the kernel looks at each watch.
void WatchStream::RequestProgress() {
  const size_t watch_count = watches_.size() + opening_.size();
  if (watch_count == 0 || not_open_count_ != 0) return;  // Not in sync: no answer, as with etcd.
  if (io_->now_ns() < progress_requests_.next_ns) {
    if (!ask_progress_timer_.is_set()) io_->timers().Set(&ask_progress_timer_, progress_requests_.next_ns);
    return;
  }
  progress_requests_.next_ns = io_->now_ns() + watch_count * kProgressNsPerWatch;
  std::vector<uint64_t> ids;
  ids.reserve(watch_count);
  for (const auto& [id, watch] : watches_) ids.push_back(watch->kernel_id);
  for (const Watch* watch : opening_) ids.push_back(watch->kernel_id);
  // By number, since the stream may be gone when the answer comes.
  const uint64_t context = serial_ << kGenerationBits | (generation_ & kGenerationMask);
  io_->server().kernel->watch_progress(io_->server().host, io_->watch_sink(), ids.data(), ids.size(),
                                       reinterpret_cast<void*>(context));
}

// The stream was in sync when its client asked, and the answer is of no use any more. Until there is another one.
void WatchStream::RequestOwedProgress() {
  if (watches_.empty() && opening_.empty()) return;
  io_->timers().Set(&owed_progress_timer_, io_->now_ns() + kCatchUpDelayNs);
  RequestProgress();
}

void WatchStream::Drop(Watch* watch) {
  watches_.erase(watch->id);
  LetGo(watch);
}
// The watch is none of the stream's any more; it is destroyed with the kernel's last batch.
void WatchStream::LetGo(Watch* watch) {
  if (watch->phase != Phase::kOpen) --not_open_count_;
  Account& account = stream_->session()->account();
  account.RemoveStreamBytes(watch->bytes());
  if (watch->phase == Phase::kBehind || watch->phase == Phase::kCompacted) {
    delete watch;
    return;
  }
  watch->maybe_stream = nullptr;
  std::string().swap(watch->key);  // The kernel has its own.
  std::string().swap(watch->end);
  watch->maybe_account = &account;
  account.AddPlace();
  if (watch->phase == Phase::kOpen) {
    io_->server().kernel->watch_close(io_->server().host, watch->kernel_id);
  }
}
void WatchStream::Destroy(IoThread* io, Watch* watch) {
  if (watch->maybe_account != nullptr) watch->maybe_account->RemovePlace();
  delete watch;
  io->RemoveOutstanding();
}
// The kernel has ended it.
void WatchStream::Remove(Watch* watch) {
  if (watch->is_created) watches_.erase(watch->id);
  if (watch->phase != Phase::kOpen) --not_open_count_;
  stream_->session()->account().RemoveStreamBytes(watch->bytes());
  Destroy(io_, watch);
}

// ---- without room ---------------------------------------------------------------------------------

void WatchStream::FallBehind(Watch* watch, const kw_watch_batch& batch) {
  watch->phase = Phase::kLeaving;
  watch->next_revision = batch.events[0]->mod_revision;
  watch->missed_bytes = batch.credit_bytes;
  ++not_open_count_;
  ++generation_;
  io_->server().kernel->watch_close(io_->server().host, watch->kernel_id);
}

void WatchStream::OnLeft(Watch* watch) {
  watch->phase = Phase::kBehind;
  io_->RemoveOutstanding();
  behind_.push_back(watch->id);
  CatchUp();
}

void WatchStream::Reopen(Watch* watch, int64_t revision) {
  if (watch->phase == Phase::kOpen) {
    watch->next_revision = std::max(watch->next_revision, revision + 1);
    ++not_open_count_;
    ++generation_;
  }
  OnLeft(watch);
}

void WatchStream::CatchUp() {
  if (stream_->body().pending_bytes() > kCatchUpUnreadBytes) return;  // OnConsumed() comes here again.
  Account& account = stream_->session()->account();
  for (bool may_open = true; !behind_.empty() && may_open; behind_.pop_front()) {  // One in any case.
    const auto found = watches_.find(behind_.front());
    if (found == watches_.end() || found->second->phase != Phase::kBehind) continue;
    Watch* const watch = found->second;
    const uint64_t bytes = catching_up_bytes_ + watch->missed_bytes;
    const bool has_room = (catching_up_bytes_ == 0 || bytes <= kCatchUpBytes) && account.MayHoldEvents(bytes);
    // Who reads goes on whatever the others hold, a revision at a time.
    watch->is_poor = !has_room && catching_up_bytes_ == 0 && account.answers().HasRoomForOne();
    if (MustAwaitOthers(io_->server().bytes, watch->missed_bytes) || (!has_room && !watch->is_poor)) {
      io_->MakeRoom();
      break;
    }
    catching_up_bytes_ = bytes;
    watch->phase = Phase::kOpen;
    --not_open_count_;
    Ask(watch, watch->next_revision);
    may_open = io_->MayOpenWatch();
  }
  if (!behind_.empty() && !catch_up_timer_.is_set()) {
    io_->timers().Set(&catch_up_timer_, io_->now_ns() + kCatchUpDelayNs);
  }
}

// ---- from the kernel ------------------------------------------------------------------------------

void WatchStream::Dispatch(IoThread* io, const kw_delivery& delivery, size_t first, size_t count) {
  io->shared_events().Clear();
  for (size_t i = first; i < first + count; ++i) {
    const kw_watch_batch& batch = delivery.batches[i];
    if (i + kLookAhead < delivery.batch_count)
      Prefetch(delivery.batches[i + kLookAhead].watch_ctx, sizeof(Watch));
    if (batch.kind == KW_WATCH_GROUP_PROGRESS) {
      const auto context = reinterpret_cast<uintptr_t>(batch.watch_ctx);
      WatchStream* const stream = io->FindWatchStream(context >> kGenerationBits);
      if (stream == nullptr) continue;
      stream->OnGroupProgress(context & kGenerationMask,
                              EncodedHeader(delivery, batch.revision, io->server().leader_id()));
      continue;
    }
    auto* const watch = static_cast<Watch*>(batch.watch_ctx);
    if (std::exchange(watch->is_opening, false)) io->RemoveOpeningWatch();
    if (watch->maybe_stream != nullptr && !watch->is_created) {
      watch->maybe_stream->OnFirstBatch(watch, delivery, batch);
    } else if (watch->maybe_stream != nullptr) {
      watch->maybe_stream->OnBatch(watch, delivery, batch);
    } else if (batch.kind == KW_WATCH_CANCELED) {
      Destroy(io, watch);
    }
  }
}

void WatchStream::OnFirstBatch(Watch* watch, const kw_delivery& delivery, const kw_watch_batch& batch) {
  opening_.erase(watch);
  const bool has_ended = batch.kind == KW_WATCH_CANCELED;
  if (has_ended && !IsCompactedBatch(batch)) {
    OnBatch(watch, delivery, batch);
  } else if (watch->id != 0 && watches_.contains(watch->id)) {
    if (has_ended) {
      Remove(watch);
    } else {
      LetGo(watch);
    }
    Refuse(kDuplicateId);
  } else {
    Register(watch);
    OnBatch(watch, delivery, batch);
  }
  RunDeferred();
}

void WatchStream::OnBatch(Watch* watch, const kw_delivery& delivery, const kw_watch_batch& batch) {
  if (watch->phase == Phase::kLeaving) {
    if (batch.kind != KW_WATCH_CANCELED) return;
    if (batch.code == KW_OK && batch.compact_revision == 0) return OnLeft(watch);
  }
  if (batch.kind == KW_WATCH_EVENTS) {
    catching_up_bytes_ -= std::min(catching_up_bytes_, std::exchange(watch->missed_bytes, 0));
    const size_t unread_bytes_max = std::max(kUnreadBytesMax, 2 * io_->server().options.watch_buffer_bytes);
    const bool has_room = stream_->body().pending_bytes() < unread_bytes_max &&
                          (stream_->session()->account().MayHoldEvents(batch.credit_bytes) || watch->is_poor);
    if (!has_room) return FallBehind(watch, batch);
    // Records that are held for another watch already take no more memory.
    const kw_event& last = *batch.events[batch.event_count - 1];
    if (MustAwaitOthers(io_->server().bytes, batch.credit_bytes) &&
        !io_->held_records().Contains(watch->has_prev() && last.prev.len != 0 ? last.prev : last.record)) {
      return FallBehind(watch, batch);
    }
  }
  last_revision_ = std::max(last_revision_, batch.revision);
  if (batch.kind == KW_WATCH_EVENTS) return SendEvents(watch, delivery, batch);
  const EncodedHeader header(delivery, batch.revision, io_->server().leader_id());
  switch (batch.kind) {
    case KW_WATCH_CREATED:
      return SendCreated(watch, header);
    case KW_WATCH_PROGRESS: {
      WatchResponse response;
      response.header = &header;
      response.watch_id = watch->id;
      SendAnswer(response);
      return;
    }
    case KW_WATCH_CANCELED:
      return OnCanceled(watch, header, batch);
    default:
      return;
  }
}

void WatchStream::OnGroupProgress(uint64_t generation, const EncodedHeader& header) {
  if (progress_requests_.unanswered_count == 0) return io_->timers().Clear(&owed_progress_timer_);
  // Its client takes the answer for all watches. The kernel has looked at none that is newer than the question, and knows
  // nothing of events that one which has left still lacks.
  if (generation != (generation_ & kGenerationMask)) return RequestOwedProgress();
  io_->timers().Clear(&owed_progress_timer_);
  --progress_requests_.unanswered_count;
  WatchResponse response;
  response.header = &header;
  response.watch_id = -1;
  SendAnswer(response);
}

void WatchStream::SendCreated(Watch* watch, const EncodedHeader& header) {
  if (watch->is_created) return;
  watch->is_created = true;
  WatchResponse response;
  response.header = &header;
  response.watch_id = watch->id;
  response.is_created = true;
  SendAnswer(response);
}

void WatchStream::OnCanceled(Watch* watch, const EncodedHeader& header, const kw_watch_batch& batch) {
  if (batch.detail == KW_DETAIL_STOPPED) {
    // Since the watch was opened, its token may have expired, or the member may have lost the leader that it requires.
    if (watch->is_created && watch->is_redirectable && !stream_->is_redirectable())
      return Reopen(watch, batch.revision);
    // Not the watch but this node ends. Clients go on elsewhere if the stream ends, and only then.
    Remove(watch);
    io_->server().refusals.redirects.RecordRefusal(stream_->DescribeAttempt({}), io_->now_ns());
    return stream_->Finish(FromDetail(KW_DETAIL_STOPPED));
  }
  WatchResponse response;
  response.header = &header;
  response.is_canceled = true;
  std::string reason;
  const bool is_compacted = IsCompactedBatch(batch);
  const bool was_created = watch->is_created;
  if (is_compacted) {
    SendCreated(watch, header);
    response.compact_revision = batch.compact_revision;
  } else if (batch.code != KW_OK) {
    std::string_view text;
    if (batch.detail == KW_DETAIL_NOT_ADMITTED) {
      text = "the watch is blocked. Ask an administrator to check `keywayctl limit list` and the admission plugins";
    }
    const Status status = ToStatus(batch.code, batch.detail, text);
    reason = status.text;
    if (!watch->is_created && batch.detail != KW_DETAIL_WATCH_EMPTY_RANGE) {
      reason = "rpc error: code = " + std::string(CodeName(status.code)) + " desc = " + status.text;
    }
  }
  response.is_created = !watch->is_created;
  response.watch_id = watch->is_created ? watch->id : -1;
  response.cancel_reason = Slice(reason);
  SendAnswer(response);
  if (!is_compacted) return Remove(watch);
  if (watch->phase == Phase::kOpen) ++not_open_count_;
  watch->phase = Phase::kCompacted;
  io_->RemoveOutstanding();
  // Patroni 3 and etcd3gw ignore the cancellation. After a restore or a recovery of etcd, the broken connection wakes them.
  if (was_created && stream_->is_half_closed && stream_->is_of_gateway() && watches_.size() == 1 && opening_.empty()) stream_->FinishOk();
}

void WatchStream::SendEvents(Watch* watch, const kw_delivery& delivery, const kw_watch_batch& batch) {
  // The credit is more than the events take on the wire.
  if (IsFlat(batch.credit_bytes, batch.events, batch.event_count, watch->has_prev())) {
    WatchResponse response;
    response.header = &io_->shared_events().HeaderOf(delivery, batch.revision, io_->server().leader_id());
    response.watch_id = watch->id;
    response.events = batch.events;
    response.event_count = batch.event_count;
    response.has_prev = watch->has_prev();
    response.encoded_events = io_->shared_events().Of(response);
    SendResponse(response);
  } else {
    SendRevisions(*watch, delivery, batch);
  }
  watch->is_fresh = true;
  watch->next_revision = batch.revision + 1;
  sent_.push_back({stream_->body().appended_bytes(), watch->id, watch->kernel_id, batch.credit_bytes});
}

// The events of a batch, in responses of whole revisions and of at most kWatchResponseBytes, unless one
// revision alone is larger. A header never names a revision up to which events are still to come.
void WatchStream::SendRevisions(const Watch& watch, const kw_delivery& delivery,
                                const kw_watch_batch& batch) {
  WatchResponse response;
  response.watch_id = watch.id;
  response.has_prev = watch.has_prev();
  const kw_event* const* const end = batch.events + batch.event_count;
  for (response.events = batch.events; response.events != end; response.events += response.event_count) {
    if (stream_->is_finished()) return;
    response.event_count = 0;
    size_t bytes = 0;
    for (const kw_event* const* next = response.events; next != end;) {
      const int64_t revision = (*next)->mod_revision;
      for (; next != end && (*next)->mod_revision == revision; ++next) {
        bytes += BytesFieldBytes(11, EventBytes(**next, watch.has_prev()));
      }
      if (response.event_count != 0 && bytes > kWatchResponseBytes) break;
      response.event_count = static_cast<size_t>(next - response.events);
    }
    const kw_event* const* const last = response.events + response.event_count - 1;
    const EncodedHeader header(delivery, last + 1 == end ? batch.revision : (*last)->mod_revision,
                               io_->server().leader_id());
    response.header = &header;
    SendFragments(watch, response);
  }
}

// As etcd: if the watch asks for it, a response that is too large is sent in as many fragments as it takes,
// each below the limit unless a single event is larger.
void WatchStream::SendFragments(const Watch& watch, WatchResponse response) {
  const size_t bytes_max = io_->server().options.receive_bytes_max();
  if (!watch.is_fragmented || response.event_count < 2 || WatchResponseBytes(response) < bytes_max) {
    return SendResponse(response);
  }
  const kw_event* const* const end = response.events + response.event_count;
  for (; response.events != end; response.events += response.event_count) {
    response.event_count = 0;
    response.is_fragment = true;
    size_t bytes = WatchResponseBytes(response);
    for (const kw_event* const* next = response.events; next != end; ++next) {
      bytes += BytesFieldBytes(11, EventBytes(**next, watch.has_prev()));
      if (response.event_count != 0 && bytes >= bytes_max) break;
      ++response.event_count;
    }
    response.is_fragment = response.events + response.event_count != end;
    SendResponse(response);
  }
}

void WatchStream::SendResponse(const WatchResponse& response) {
  const size_t bytes = WatchResponseBytes(response);
  if (!stream_->CheckLength(bytes)) return;
  if (IsFlat(bytes, response.events, response.event_count, response.has_prev) || stream_->Compresses(bytes)) {
    FlatSink sink(stream_->BeginMessage(bytes));
    EncodeWatchResponse(sink, response);
    stream_->EndMessage();
  } else {
    stream_->BeginPieces(bytes);
    EventSink sink(&stream_->body(), &io_->held_records());
    EncodeWatchResponse(sink, response);
  }
  stream_->Send();
}

void WatchStream::SendAnswer(const WatchResponse& response) {
  SendResponse(response);
  ++answer_count_;
  answers_end_ = stream_->body().appended_bytes();
}

// The newest revision known here, but never one below what this stream was told.
EncodedHeader WatchStream::CurrentHeader() const {
  const Server& server = io_->server();
  return EncodedHeader(server.cluster_id(), server.member_id(), std::max(server.revision(), last_revision_),
                       server.raft_term(), server.leader_id());
}

// ---- progress and credit --------------------------------------------------------------------------

void WatchStream::OnProgressTick() {
  Server& server = io_->server();
  size_t left = kWatchesPerStep;
  for (auto at = watches_.lower_bound(tick_.from_id); at != watches_.end(); ++at) {
    Watch* const watch = at->second;
    tick_.from_id = watch->id;
    if (left-- == 0) return io_->timers().Set(&progress_timer_, io_->now_ns());
    if (!watch->wants_progress) continue;
    tick_.has_work = true;
    if (!watch->is_fresh && watch->is_created && watch->phase == Phase::kOpen) {
      server.kernel->watch_progress(server.host, io_->watch_sink(), &watch->kernel_id, 1, nullptr);
    }
    watch->is_fresh = false;
  }
  tick_.from_id = INT64_MIN;
  if (!std::exchange(tick_.has_work, false)) return;
  io_->timers().Set(&progress_timer_, io_->now_ns() + server.options.watch_progress_notify_interval_ns);
}

void WatchStream::OnConsumed() {
  const uint64_t position = stream_->body().consumed_bytes();
  uint64_t delay_ns = kCreditDelayNs;
  while (!sent_.empty() && sent_.front().end <= position) {
    const Sent sent = sent_.front();
    sent_.pop_front();
    const auto found = watches_.find(sent.watch_id);
    if (found == watches_.end() || found->second->kernel_id != sent.kernel_id) continue;
    Watch* const watch = found->second;
    if (watch->is_poor && stream_->session()->account().MayHoldEvents(watch->credit_bytes)) {
      watch->is_poor = false;
      watch->returnable_bytes += watch->credit_bytes - 1;
    }
    if (!std::exchange(watch->is_listed, true)) returnable_.push_back(watch->id);
    watch->returnable_bytes += sent.credit_bytes;
    if (watch->is_poor) delay_ns = kPoorCreditDelayNs;
    if (watch->returnable_bytes < watch->credit_bytes / 8) continue;
    io_->server().kernel->watch_credit(io_->server().host, watch->kernel_id, watch->returnable_bytes);
    watch->returnable_bytes = 0;
  }
  const uint64_t due_ns = io_->now_ns() + delay_ns;
  if (!returnable_.empty() && (!credit_timer_.is_set() || credit_timer_.at_ns > due_ns)) {
    io_->timers().Set(&credit_timer_, due_ns);
  }
  if (!behind_.empty()) CatchUp();
  if (answer_count_ != 0 && answers_end_ <= position) {
    const bool was_full = !WantsMessages();
    answer_count_ = 0;
    if (was_full) stream_->Resume();
  }
}

void WatchStream::ReturnCredits() {
  for (size_t left = kWatchesPerStep; !returnable_.empty(); returnable_.pop_front()) {
    if (left-- == 0) return io_->timers().Set(&credit_timer_, io_->now_ns());
    const auto found = watches_.find(returnable_.front());
    if (found == watches_.end()) continue;
    Watch* const watch = found->second;
    watch->is_listed = false;
    const uint64_t bytes = std::exchange(watch->returnable_bytes, 0);
    if (bytes != 0) io_->server().kernel->watch_credit(io_->server().host, watch->kernel_id, bytes);
  }
}

}  // namespace keyway::api_etcd
