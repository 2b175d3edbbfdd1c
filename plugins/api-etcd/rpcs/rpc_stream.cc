// SPDX-License-Identifier: Apache-2.0
//
// RangeStream, LeaseKeepAlive, Health.Watch.
#include "rpcs/rpc_stream.h"

#include <algorithm>
#include <utility>

#include "codec/encode.h"
#include "etcd/health.pb.h"
#include "http2/http2_session.h"
#include "sockets/io_thread.h"
#include "keyway/record.h"
#include "rpcs/recipe.h"
#include "rpcs/reflection.h"
#include "rpcs/rpc_auth.h"
#include "rpcs/rpc_failover.h"
#include "rpcs/rpc_session.h"
#include "rpcs/rpc_snapshot.h"
#include "rpcs/rpc_unary.h"
#include "calls/watch_stream.h"

namespace keyway::api_etcd {

std::unique_ptr<StreamHandler> MakeStreamHandler(Stream* stream) {
  switch (stream->method()->rpc) {
    case Rpc::kRange:
    case Rpc::kPut:
    case Rpc::kDeleteRange:
    case Rpc::kTxn:
    case Rpc::kHealthCheck:
    case Rpc::kHealthList:
#define KW_UNARY_(name, ...) case Rpc::k##name:
      KW_COLD_RPCS(KW_UNARY_)
#undef KW_UNARY_
      return nullptr;
    case Rpc::kRangeStream:
      return std::make_unique<RangeStreamHandler>(stream);
    case Rpc::kWatch:
      return std::make_unique<WatchStream>(stream);
    case Rpc::kLeaseKeepAlive:
      return std::make_unique<KeepAliveHandler>(stream);
    case Rpc::kSnapshot:
      return std::make_unique<SnapshotHandler>(stream);
    case Rpc::kHealthWatch:
      return std::make_unique<HealthWatchHandler>(stream);
    case Rpc::kAuthenticate:
    case Rpc::kUserAdd:
    case Rpc::kUserChangePassword:
      return MakePasswordHandler(stream);
    case Rpc::kFailover:
      return MakeFailoverHandler(stream);
    case Rpc::kLogOut:
      return MakeLogoutHandler(stream);
    case Rpc::kListOwnClosedPrefixes:
      return MakeOwnClosedPrefixesHandler(stream);
    case Rpc::kLock:
    case Rpc::kUnlock:
    case Rpc::kCampaign:
    case Rpc::kProclaim:
    case Rpc::kLeader:
    case Rpc::kObserve:
    case Rpc::kResign:
      return MakeRecipe(stream);
    case Rpc::kReflection:
    case Rpc::kReflectionAlpha:
      return std::make_unique<ReflectionHandler>(stream);
  }
  return nullptr;
}

// ---- replies in chunks ----------------------------------------------------------------------------

void ChunkedReply::OnMessage(kw_slice message) {
  if (!std::exchange(has_request_, true)) Start(message);
}

void ChunkedReply::OnHalfClose() {
  if (!has_request_) stream_->Refuse(NoRequest(*stream_));
}

void ChunkedReply::OnConsumed() {
  if (!wants_next_ || stream_->body().pending_bytes() > unsent_bytes_max_) return;
  wants_next_ = false;
  Ask();
}

void ChunkedReply::Stop() {
  if (maybe_call_ != nullptr) stream_->session()->account().Leave(maybe_call_);
  maybe_call_ = nullptr;
  wants_next_ = false;
}

void ChunkedReply::Submit(Call* call) {
  maybe_call_ = call;
  stream_->Submit(call);
}

bool ChunkedReply::Accept(const Call& call) {
  maybe_call_ = nullptr;
  if (call.code != KW_OK) stream_->Finish(call.status());
  return call.code == KW_OK;
}

void ChunkedReply::SendAndGoOn() {
  stream_->Send();
  wants_next_ = true;
  OnConsumed();
}

// ---- RangeStream ----------------------------------------------------------------------------------

// A client that stops reading holds the read-ahead and one chunk. So both grow only with the bytes that the client has
// taken, and only while memory is plentiful. Otherwise a few stalled streams would block the lists of all clients.
void RangeStreamHandler::PlanNextChunk(size_t chunk_bytes) {
  constexpr size_t kChunkPart = 32;  // Of the budget.
  constexpr size_t kPlentyPart = 4;  // Memory is plentiful while no more than this part of the budget is used.
  const Server& server = stream_->io()->server();
  const size_t budget_bytes = server.bytes.total();
  const size_t bytes_max =
      std::min({kChunkBytesMax, 2 * server.options.request_bytes_max(), budget_bytes / kChunkPart});
  const bool is_plentiful = server.bytes.used() <= budget_bytes / kPlentyPart;
  const size_t earned_bytes = is_plentiful ? stream_->body().consumed_bytes() : 0;
  set_unsent_bytes_max(std::min(std::max(earned_bytes, kReadAheadBytesMin), bytes_max));
  const size_t wanted_bytes = std::min(std::max(earned_bytes, 2 * kReadAheadBytesMin), bytes_max);
  const size_t fitting_keys = static_cast<size_t>(chunk_keys_) * wanted_bytes / (chunk_bytes + 1);
  chunk_keys_ =
      std::clamp<int64_t>(static_cast<int64_t>(fitting_keys), 1, std::min(2 * chunk_keys_, kChunkKeysMax));
}

namespace {

// Only such a range can continue behind the last key of a chunk. Any other is read at once, and sent in several messages.
bool IsInKeyOrder(const kw_range& range) { return range.sort_target == KW_SORT_KEY; }

Status CheckStreamedRange(const kw_range& range) {
  if (range.key.len == 0) return FromDetail(KW_DETAIL_EMPTY_KEY);
  if (range.sort_order > KW_ORDER_DESCEND || range.sort_target > KW_SORT_VALUE) {
    return FromDetail(KW_DETAIL_INVALID_SORT_OPTION);
  }
  const bool is_default_order = range.sort_order == KW_ORDER_NONE ||
                                (range.sort_order == KW_ORDER_ASCEND && range.sort_target == KW_SORT_KEY);
  if (!is_default_order) {
    return {KW_UNIMPLEMENTED, "RangeStream does not support custom sort orders"};
  }
  if (range.mod_min != 0 || range.mod_max != 0 || range.create_min != 0 || range.create_max != 0) {
    return {KW_UNIMPLEMENTED, "RangeStream does not support revision filters"};
  }
  return {};
}

}  // namespace

void RangeStreamHandler::Start(kw_slice message) {
  RangeInfo info;
  kw_range range = {};
  if (DecodeRange(message, &range, &info) != Decoded::kOk) {
    return stream_->Refuse(MalformedMessage());
  }
  const Status status = CheckStreamedRange(range);
  if (status.code != KW_OK) return stream_->Refuse(status);
  ReadChunks(range, info.is_serializable);
}

void RangeStreamHandler::ReadChunks(const kw_range& range, bool is_serializable) {
  range_ = range;
  key_ = View(range.key);
  end_ = View(range.end);
  is_serializable_ = is_serializable;
  if (range_.revision < 0) range_.revision = 0;
  range_.sort_order = KW_ORDER_NONE;
  chunk_keys_ = kFirstChunkKeys;
  sent_keys_ = 0;
  is_first_ = true;
  Ask();
}

void RangeStreamHandler::Ask() {
  IoThread* const io = stream_->io();
  Call* const call = io->NewCall(&stream_->session()->account(), this, Rpc::kRangeStream);
  kw_range_request* const request = call->Init(&call->range, KW_REQ_RANGE, stream_->deadline_ns());
  request->range = range_;
  request->range.key = call->Keep(key_);
  request->range.end = call->Keep(end_);
  if (is_serializable_) request->req.flags |= KW_REQ_SERIALIZABLE;
  const bool is_count_only = (range_.flags & KW_RANGE_COUNT_ONLY) != 0;
  if (!is_count_only && !end_.empty() && IsInKeyOrder(range_)) {
    request->range.limit = chunk_keys_;
    if (range_.limit != 0) {
      request->range.limit = std::min(chunk_keys_, range_.limit - sent_keys_);
    }
  }
  if (!is_first_) request->range.flags |= KW_RANGE_NO_COUNT;
  Submit(call);
}

void RangeStreamHandler::OnCallDone(Call* call) {
  if (call->detail == KW_DETAIL_REPLY_TOO_LARGE && chunk_keys_ > 1 && IsInKeyOrder(range_)) {
    // The values have become much larger.
    chunk_keys_ = std::max<int64_t>(chunk_keys_ / 8, 1);
    return Ask();
  }
  if (!Accept(*call)) return;
  const kw_reply* const reply = call->reply;
  if (reply == nullptr || reply->result_count == 0) {
    return stream_->Finish({KW_INTERNAL, "internal error: the kernel's reply contains no result"});
  }
  const kw_op_result& result = reply->results[0];
  if (is_first_) {
    is_first_ = false;
    summary_ = {reply->cluster_id, reply->member_id, reply->raft_term, reply->revision, result.count};
    if (range_.revision == 0) range_.revision = reply->revision;
    // What follows reads a revision that this member has.
    is_serializable_ = true;
  }
  sent_keys_ += static_cast<int64_t>(result.record_count);
  const bool has_more = (result.flags & KW_RESULT_MORE) != 0 && result.record_count != 0;
  const bool is_last = !has_more || !IsInKeyOrder(range_) || (range_.limit != 0 && sent_keys_ >= range_.limit);
  if (!is_last) {
    kw_record last;
    kw_read_record(result.records[result.record_count - 1], &last);
    key_ = View(last.key);
    key_.push_back('\0');
  }
  OnChunk(call, is_last);
}

void RangeStreamHandler::OnChunk(Call* call, bool is_last) {
  SendChunk(call, is_last);
  if (is_last) return stream_->FinishOk();
  SendAndGoOn();
}

void RangeStreamHandler::SendChunk(Call* call, bool is_last) {
  const kw_op_result& chunk = call->reply->results[0];
  const kw_slice* const end = chunk.records + chunk.record_count;
  size_t chunk_bytes = 0;
  bool needs_reply = false;
  kw_op_result part = chunk;
  do {
    size_t bytes = 0;
    for (part.record_count = 0; part.records + part.record_count != end; ++part.record_count) {
      const size_t record_bytes = BytesFieldBytes(2, part.records[part.record_count].len);
      if (bytes != 0 && bytes + record_bytes > kMessageBytesMax) break;
      bytes += record_bytes;
    }
    needs_reply |= SendMessage(part, is_last && part.records + part.record_count == end);
    part.records += part.record_count;
    chunk_bytes += bytes;
  } while (part.records != end && !stream_->is_finished());
  if (needs_reply) stream_->body().Hold(std::exchange(call->reply, nullptr));
  PlanNextChunk(chunk_bytes);
}

bool RangeStreamHandler::SendMessage(kw_op_result part, bool is_last) {
  part.count = is_last ? summary_.key_count : 0;
  if (!is_last) part.flags &= ~uint32_t{KW_RESULT_MORE};
  const EncodedHeader header(summary_.cluster_id, summary_.member_id, summary_.revision, summary_.raft_term,
                             stream_->io()->server().leader_id());
  const EncodedHeader* const maybe_header = is_last ? &header : nullptr;
  const size_t inner_bytes = RangeResponseBytes(maybe_header, part);
  const size_t bytes = BytesFieldBytes(1, inner_bytes);
  if (!stream_->CheckLength(bytes)) return false;
  const auto encode = [&](auto& sink) {
    sink.Head(1, inner_bytes);
    EncodeRangeResponse(sink, maybe_header, part);
  };
  if (bytes <= kFlatResponseBytesMax || stream_->Compresses(bytes)) {
    FlatSink sink(stream_->BeginMessage(bytes));
    encode(sink);
    stream_->EndMessage();
    return false;
  }
  stream_->BeginPieces(bytes);
  BodySink sink(&stream_->body());
  encode(sink);
  return true;
}

// ---- LeaseKeepAlive -------------------------------------------------------------------------------

void KeepAliveHandler::OnMessage(kw_slice message) {
  WireReader reader(message);
  int64_t id = 0;
  while (reader.Next()) {
    if (reader.field() == 1) reader.Signed(&id);
  }
  if (!reader.ok()) return stream_->Refuse(MalformedMessage());
  IoThread* const io = stream_->io();
  Call* const call = io->NewCall(&stream_->session()->account(), this, Rpc::kLeaseKeepAlive);
  kw_lease_request* const request = call->Init(&call->lease, KW_REQ_LEASE_KEEP_ALIVE, stream_->deadline_ns());
  request->id = id;
  Renewal& renewal = renewals_.emplace_back();
  renewal.id = id;
  renewal.maybe_call = call;
  stream_->Submit(call);
}

bool KeepAliveHandler::WantsMessages() const {
  return renewals_.size() < kKeepAlivesInFlightMax && stream_->body().pending_bytes() < kBufferKeepBytes * 4;
}

void KeepAliveHandler::OnCallDone(Call* call) {
  const auto renewal = std::find_if(renewals_.begin(), renewals_.end(),
                                    [&](const Renewal& one) { return one.maybe_call == call; });
  if (renewal == renewals_.end()) return;
  renewal->maybe_call = nullptr;
  if (call->code != KW_OK && call->detail != KW_DETAIL_LEASE_NOT_FOUND) {
    renewal->status = call->status();
    // A client that can move must not wait behind the renewal of a long lease, which may stay on an impaired member.
    if (call->code == KW_UNAVAILABLE && stream_->is_redirectable()) return stream_->Finish(call->status());
  }
  if (call->reply != nullptr) {
    const kw_reply& reply = *call->reply;
    renewal->ttl_s = reply.lease == nullptr ? 0 : reply.lease->ttl_s;
    renewal->cluster_id = reply.cluster_id;
    renewal->member_id = reply.member_id;
    renewal->raft_term = reply.raft_term;
    renewal->revision = reply.revision;
  } else {
    const Server& server = stream_->io()->server();
    renewal->cluster_id = server.cluster_id();
    renewal->member_id = server.member_id();
    renewal->raft_term = server.raft_term();
    renewal->revision = server.revision();
  }
  while (!renewals_.empty() && renewals_.front().maybe_call == nullptr) {
    const Renewal front = renewals_.front();
    renewals_.pop_front();
    if (!Answer(front)) return;
  }
  stream_->Send();
  if (is_half_closed_ && renewals_.empty()) return stream_->FinishOk();
  if (WantsMessages()) stream_->Resume();
}

bool KeepAliveHandler::Answer(const Renewal& renewal) {
  if (renewal.status.code != KW_OK) {
    stream_->Finish(renewal.status);
    return false;
  }
  const EncodedHeader header(renewal.cluster_id, renewal.member_id, renewal.revision, renewal.raft_term,
                             stream_->io()->server().leader_id());
  const size_t bytes = header.field_bytes() + NumberFieldBytes(2, static_cast<uint64_t>(renewal.id)) +
                       NumberFieldBytes(3, static_cast<uint64_t>(renewal.ttl_s));
  FlatSink sink(stream_->BeginMessage(bytes));
  EncodeHeader(sink, &header);
  sink.Number(2, static_cast<uint64_t>(renewal.id));
  sink.Number(3, static_cast<uint64_t>(renewal.ttl_s));
  stream_->EndMessage();
  return true;
}

void KeepAliveHandler::OnConsumed() {
  if (WantsMessages()) stream_->Resume();
}

void KeepAliveHandler::OnHalfClose() {
  is_half_closed_ = true;
  if (renewals_.empty()) stream_->FinishOk();
}

void KeepAliveHandler::Stop() {
  for (Renewal& renewal : renewals_) {
    if (renewal.maybe_call != nullptr) stream_->session()->account().Leave(renewal.maybe_call);
  }
  renewals_.clear();
}

// ---- Health.Watch ---------------------------------------------------------------------------------

void HealthWatchHandler::OnMessage(kw_slice message) {
  if (has_request_) return;
  has_request_ = true;
  grpc::health::v1::HealthCheckRequest request;
  if (!request.ParseFromArray(message.ptr, static_cast<int>(message.len))) {
    return stream_->Refuse(MalformedMessage());
  }
  if (!request.service().empty()) return Send(grpc::health::v1::HealthCheckResponse::SERVICE_UNKNOWN);
  timer_.handler = this;
  timer_.fire = [](TimerWheel::Timer* fired) { static_cast<PollTimer*>(fired)->handler->SendIfChanged(); };
  SendIfChanged();
}

void HealthWatchHandler::Stop() { stream_->io()->timers().Clear(&timer_); }

void HealthWatchHandler::SendIfChanged() {
  constexpr uint64_t kPollNs = 250'000'000;
  IoThread* const io = stream_->io();
  io->timers().Set(&timer_, io->now_ns() + kPollNs);
  const int status = io->server().is_healthy()
                         ? grpc::health::v1::HealthCheckResponse::SERVING
                         : grpc::health::v1::HealthCheckResponse::NOT_SERVING;
  if (status != sent_status_ && stream_->HasRoom()) Send(status);
}

void HealthWatchHandler::Send(int status) {
  sent_status_ = status;
  grpc::health::v1::HealthCheckResponse response;
  response.set_status(static_cast<grpc::health::v1::HealthCheckResponse::ServingStatus>(status));
  const size_t bytes = response.ByteSizeLong();
  (void)response.SerializeToArray(stream_->BeginMessage(bytes), static_cast<int>(bytes));
  stream_->EndMessage();
  stream_->Send();
}

void HealthWatchHandler::OnHalfClose() {
  if (!has_request_) stream_->Refuse(NoRequest(*stream_));
}

}  // namespace keyway::api_etcd
