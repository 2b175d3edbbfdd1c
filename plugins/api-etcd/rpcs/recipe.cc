// SPDX-License-Identifier: Apache-2.0
//
// The steps.
#include "rpcs/recipe.h"

#include <algorithm>
#include <utility>

#include "sockets/connection.h"
#include "codec/decode.h"
#include "rpcs/rpc_unary.h"

namespace keyway::api_etcd {
namespace {

constexpr size_t kUnreadAnswersMax = 64 << 10;
constexpr uint64_t kDeleteTimeoutNs = 10'000'000'000;
constexpr uint64_t kRangeRetryNs = 500'000'000;
constexpr int64_t kLeaseTtlS = 60;  // As etcd's.

template <typename Message>
std::function<void(std::string_view)> Parsed(std::function<void(const Message&)> then) {
  return [then = std::move(then)](std::string_view bytes) {
    Message message;
    (void)message.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
    then(message);
  };
}

// Nobody waits for the answer.
struct Farewell final : CallOwner {
  void OnCallDone(Call*) override {}
};

}  // namespace

etcdserverpb::RangeRequest RangeOfPrefix(const std::string& prefix,
                                         etcdserverpb::RangeRequest::SortOrder order) {
  etcdserverpb::RangeRequest range;
  range.set_key(prefix);
  std::string end = prefix;
  ++end.back();  // It ends with a slash.
  range.set_range_end(end);
  range.set_sort_target(etcdserverpb::RangeRequest::CREATE);
  range.set_sort_order(order);
  range.set_limit(1);
  return range;
}

etcdserverpb::TxnRequest IfCreatedAt(const std::string& key, int64_t revision) {
  etcdserverpb::TxnRequest txn;
  etcdserverpb::Compare* const compare = txn.add_compare();
  compare->set_target(etcdserverpb::Compare::CREATE);
  compare->set_key(key);
  compare->set_create_revision(revision);
  return txn;
}

// ---- the client -----------------------------------------------------------------------------------

void Recipe::OnMessage(kw_slice message) {
  if (std::exchange(has_request_, true)) return;
  if (!Start(View(message))) stream_->Refuse(MalformedRequest());
}

void Recipe::OnHalfClose() {
  if (!has_request_) stream_->Refuse(NoRequest(*stream_));
}

void Recipe::OnConsumed() {
  if (call_ != nullptr && stream_->body().pending_bytes() < kUnreadAnswersMax) call_->Resume();
}

void Recipe::Stop() {
  stream_->io()->timers().Clear(&retry_timer_);
  call_.reset();
  if (own_revision_ != 0) DeleteOwnKey();
}

void Recipe::Send(const google::protobuf::MessageLite& response) {
  const size_t bytes = response.ByteSizeLong();
  if (!stream_->CheckLength(bytes)) return;
  (void)response.SerializeToArray(stream_->BeginMessage(bytes), static_cast<int>(bytes));
  stream_->EndMessage();
  stream_->Send();
  if (call_ != nullptr && stream_->body().pending_bytes() >= kUnreadAnswersMax) call_->Pause();
}

void Recipe::Answer(const google::protobuf::MessageLite& response) {
  KeepOwnKey();
  Send(response);
  stream_->FinishOk();
}

// ---- steps ----------------------------------------------------------------------------------------

void Recipe::Ask(std::string_view path, const google::protobuf::MessageLite& request,
                 std::function<void(std::string_view)> then) {
  then_ = std::move(then);
  is_step_a_write_ = path != MethodOf(Rpc::kRange).path && path != MethodOf(Rpc::kWatch).path;
  const std::string bytes = request.SerializeAsString();
  const bool is_waiting = own_revision_ != 0 || stream_->method()->rpc == Rpc::kObserve;
  repeatable_range_ = is_waiting && path == MethodOf(Rpc::kRange).path ? bytes : "";
  StartCall(path, bytes);
}

void Recipe::StartCall(std::string_view path, const std::string& request) {
  call_ = std::make_unique<LocalCall>(&stream_->session()->connection()->local_client(), path,
                                      stream_->metadata(), this, stream_->token_user());
  call_->Send(request);
  call_->EndSending();
}

void Recipe::OnLocalMessage(std::string_view message) {
  if (on_message_ == nullptr) {
    response_ = message;
    return;
  }
  const auto on_message = std::move(on_message_);
  on_message_ = nullptr;
  if (on_message(message)) {
    on_message_ = on_message;
  } else if (!stream_->is_finished()) {
    call_.reset();
    std::exchange(then_, nullptr)({});
  }
}

// etcd's services ask through its own client, whose errors have lost their code.
void Recipe::OnLocalStatus(const Status& status) {
  call_.reset();
  // On a healthy member, this code means that a policy gave no decision. A waiter keeps its place meanwhile.
  IoThread* const io = stream_->io();
  if (status.code == KW_UNAVAILABLE && !repeatable_range_.empty() &&
      io->server().impairment() == KW_IMPAIRED_NONE) {
    retry_timer_.recipe = this;
    retry_timer_.fire = [](TimerWheel::Timer* fired) {
      Recipe* const self = static_cast<RetryTimer*>(fired)->recipe;
      self->StartCall(MethodOf(Rpc::kRange).path, self->repeatable_range_);
    };
    return io->timers().Set(&retry_timer_, io->now_ns() + kRangeRetryNs);
  }
  if (status.code != KW_OK) return Fail(status.text);
  if (std::exchange(on_message_, nullptr) != nullptr) return Fail("lost watcher waiting for delete");
  const std::string response = std::move(response_);
  std::exchange(then_, nullptr)(response);
}

void Recipe::Txn(const etcdserverpb::TxnRequest& request, TxnThen then) {
  Ask(MethodOf(Rpc::kTxn).path, request, Parsed(std::move(then)));
}

void Recipe::Range(const etcdserverpb::RangeRequest& request, RangeThen then) {
  Ask(MethodOf(Rpc::kRange).path, request, Parsed(std::move(then)));
}

void Recipe::Delete(std::string_view key,
                    std::function<void(const etcdserverpb::DeleteRangeResponse&)> then) {
  etcdserverpb::DeleteRangeRequest request;
  request.set_key(std::string(key));
  Ask(MethodOf(Rpc::kDeleteRange).path, request, Parsed(std::move(then)));
}

void Recipe::WithLease(int64_t lease, std::function<void(int64_t)> then) {
  if (lease != 0) return then(lease);
  etcdserverpb::LeaseGrantRequest request;
  request.set_ttl(kLeaseTtlS);
  Ask(MethodOf(Rpc::kLeaseGrant).path, request,
      Parsed<etcdserverpb::LeaseGrantResponse>(
          [then = std::move(then)](const etcdserverpb::LeaseGrantResponse& response) {
            then(response.id());
          }));
}

void Recipe::Watch(const etcdserverpb::RangeRequest& range, int64_t revision, OnEvent on_event,
                   std::function<void()> then) {
  etcdserverpb::WatchRequest create;
  create.mutable_create_request()->set_key(range.key());
  create.mutable_create_request()->set_range_end(range.range_end());
  create.mutable_create_request()->set_start_revision(revision);
  Ask(MethodOf(Rpc::kWatch).path, create, [then = std::move(then)](std::string_view) { then(); });
  on_message_ = [this, on_event = std::move(on_event)](std::string_view bytes) {
    etcdserverpb::WatchResponse response;
    (void)response.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
    if (!response.canceled()) {
      return std::all_of(response.events().begin(), response.events().end(),
                         [&](const mvccpb::Event& event) { return on_event(response.header(), event); });
    }
    const Status compacted = FromDetail(KW_DETAIL_COMPACTED);
    Fail(response.compact_revision() != 0 ? compacted.text : response.cancel_reason());
    return false;
  };
}

void Recipe::WaitUntilGone(const std::string& prefix, int64_t revision, std::function<void()> then) {
  etcdserverpb::RangeRequest newest = RangeOfPrefix(prefix, etcdserverpb::RangeRequest::DESCEND);
  newest.set_max_create_revision(revision);
  Range(newest, [=, this](const etcdserverpb::RangeResponse& found) {
    if (found.kvs().empty()) return then();
    etcdserverpb::RangeRequest awaited;
    awaited.set_key(found.kvs(0).key());
    const auto goes_on = [](const etcdserverpb::ResponseHeader&, const mvccpb::Event& event) {
      return event.type() != mvccpb::Event::DELETE;
    };
    Watch(awaited, found.header().revision(), goes_on, [=, this] { WaitUntilGone(prefix, revision, then); });
  });
}

// ---- the own key ----------------------------------------------------------------------------------

void Recipe::SetOwnKey(const std::string& key, int64_t revision) {
  own_key_ = key;
  own_revision_ = revision;
}

// The connection may be about to end: this one request outlives it.
void Recipe::DeleteOwnKey() {
  static Farewell farewell;
  IoThread* const io = stream_->io();
  etcdserverpb::TxnRequest txn = IfCreatedAt(own_key_, std::exchange(own_revision_, 0));
  txn.add_success()->mutable_request_delete_range()->set_key(own_key_);
  Call* const call = io->NewCall(&stream_->session()->account(), &farewell, Rpc::kTxn);
  kw_txn_request* const request = call->Init(&call->txn, KW_REQ_TXN, io->now_ns() + kDeleteTimeoutNs);
  request->req.flags = KW_REQ_CLEANUP;
  call->input.Append(txn.SerializeAsString());
  TxnInfo info;
  DecodeTxn(call->input.slice(), &call->arena, &request->txn, &info);
  stream_->Submit(call);
}

}  // namespace keyway::api_etcd
