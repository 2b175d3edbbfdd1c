// SPDX-License-Identifier: Apache-2.0
#include "rpcs/rpc_failover.h"

#include <algorithm>
#include <cstddef>
#include <cstring>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "calls/identity_question.h"
#include "codec/messages.h"
#include "etcd/failover.pb.h"
#include "http2/http2_session.h"
#include "rpcs/rpc_auth.h"
#include "rpcs/rpc_unary.h"
#include "sockets/io_thread.h"

namespace keyway::api_etcd {
namespace {

void FillFailoverResponse(const kw_reply& reply, keywaypb::FailoverResponse* out) {
  const kw_failover_info& info = *reply.failover;
  const std::span reachable(info.reachable, info.reachable_count);
  for (size_t i = 0; i < reply.member_count; ++i) {
    keywaypb::FailoverMember* const member = out->add_members();
    FillMember(reply.members[i], member->mutable_member());
    member->set_site(std::string(View(reply.member_sites[i].site)));
    member->set_is_reachable(std::ranges::find(reachable, reply.members[i].id) != reachable.end());
  }
  out->set_leader(info.leader);
  out->set_last_term(info.last_term);
  out->set_last_index(info.last_index);
  out->set_epoch(info.epoch);
  out->set_fork_revision(info.fork_revision);
  out->set_compact_revision(info.compact_revision);
  out->set_is_fenced(info.is_fenced != 0);
  out->set_has_data(info.has_data != 0);
  out->set_awaits_space(info.awaits_space != 0);
  out->set_primary_site(std::string(View(reply.primary_site)));
}

// `times` describes the member's revision and its newest note, which may be ahead of the store after a crash.
void FillFailoverTimes(const kw_revision_times& times, keywaypb::FailoverResponse* out) {
  if (times.entry_count == 0) return;
  const bool has_newest = times.revision <= out->header().revision();
  out->set_revision_time_us(times.entries[0].latest_us);
  out->set_complete_until_us(std::max(times.entries[0].earliest_us, has_newest ? times.current_until_us : 0));
}

// Returns false if a record is damaged.
bool FillFailoverEvents(const kw_snapshot& page, keywaypb::FailoverResponse* out) {
  for (const kw_snapshot_record& record : std::span(page.records, page.record_count)) {
    mvccpb::Event* const event = out->add_events();
    if (!Parse(record.record, event->mutable_kv())) return false;
    if (event->kv().version() == 0) event->set_type(mvccpb::Event::DELETE);
  }
  return true;
}

// Checks the password if there is one, makes the request, and then looks up the time of the member's revision.
class FailoverHandler final : public StreamHandler, public CallOwner, public IdentityQuestion::Owner {
 public:
  explicit FailoverHandler(Stream* stream) : stream_(stream) {}
  ~FailoverHandler() override { Stop(); }
  FailoverHandler(const FailoverHandler&) = delete;
  FailoverHandler& operator=(const FailoverHandler&) = delete;

  void OnMessage(kw_slice message) override {
    if (std::exchange(has_request_, true)) return;
    if (!Parse(message, &request_)) return stream_->Refuse(MalformedRequest());
    if (request_.password().empty()) return stream_->Submit(MakeFailoverCall());
    InitUser(NewCall(), KW_REQ_USER_SECRET, request_.name());
    SubmitLocalLookup();
  }
  void OnHalfClose() override {
    if (!has_request_) stream_->Refuse(NoRequest(*stream_));
  }
  void Stop() override {
    if (maybe_call_ != nullptr) stream_->session()->account().Leave(std::exchange(maybe_call_, nullptr));
    if (maybe_question_ != nullptr) std::exchange(maybe_question_, nullptr)->Leave();
  }

  void OnCallDone(Call* call) override {
    maybe_call_ = nullptr;
    if (call->request.kind == KW_REQ_REVISION_TIMES) {
      const kw_revision_times* const times = call->code == KW_OK ? call->reply->times : nullptr;
      if (times != nullptr) FillFailoverTimes(*times, &response_);
      return Send(stream_, response_);
    }
    if (call->code != KW_OK) return stream_->Finish(call->status());
    if (call->request.kind == KW_REQ_FAILOVER) return TakeReply(*call->reply);
    if (call->reply->auth->is_enabled == 0) return stream_->Submit(MakeFailoverCall());
    maybe_question_ = new IdentityQuestion(stream_->io(), this);
    maybe_question_->Authenticate(KW_EVIDENCE_PASSWORD, request_.name(), request_.password(),
                                  stream_->session()->connection()->address(),
                                  std::exchange(call->reply, nullptr));
  }

  void OnIdentity(const IdentityQuestion& question) override {
    maybe_question_ = nullptr;
    Status status = question.status();
    if (status.code == KW_UNAUTHENTICATED) status = FromDetail(KW_DETAIL_AUTH_FAILED);
    if (status.code != KW_OK) {
      stream_->TellLogin(question.primary(), status);
      return stream_->Finish(status);
    }
    const kw_client& client = question.client();
    const bool is_external = client.kind == KW_CALLER_EXTERNAL;
    stream_->TellLogin({client.name, strnlen(client.name, client.len)}, status, is_external);
    Call* const call = MakeFailoverCall();
    call->request.caller = {.kind = client.kind,
                            .name = call->Keep({client.name, client.len}),
                            .address = call->Keep(stream_->session()->connection()->address())};
    stream_->session()->account().Submit(call);
  }

 private:
  Call* NewCall() {
    return maybe_call_ = stream_->io()->NewCall(&stream_->session()->account(), this, Rpc::kFailover);
  }

  Call* MakeFailoverCall() {
    Call* const call = NewCall();
    kw_failover_request* const request = call->Init(&call->failover, KW_REQ_FAILOVER, stream_->deadline_ns());
    request->action = static_cast<uint64_t>(request_.action());
    request->revision = request_.revision();
    request->voter_count = static_cast<size_t>(request_.voters_size());
    auto* const voters = call->arena.Array<uint64_t>(request->voter_count);
    std::ranges::copy(request_.voters(), voters);
    request->voters = voters;
    return call;
  }

  void SubmitLocalLookup() {
    maybe_call_->request.flags = KW_REQ_SERIALIZABLE;
    maybe_call_->request.deadline_ns = stream_->deadline_ns();
    maybe_call_->request.caller.kind = KW_CALLER_INTERNAL;
    stream_->session()->account().Submit(maybe_call_);
  }

  void TakeReply(const kw_reply& reply) {
    if (reply.failover == nullptr)
      return stream_->Finish({KW_UNIMPLEMENTED, "this node does not support failovers"});
    FillHeader(stream_->io()->server(), reply, response_.mutable_header());
    FillFailoverResponse(reply, &response_);
    if (reply.snapshot != nullptr && !FillFailoverEvents(*reply.snapshot, &response_)) {
      return stream_->Finish(
          {KW_DATA_LOSS, "a record of this member is damaged. Stop it, and use the other members"});
    }
    if (request_.action() != keywaypb::FailoverRequest::STATUS || !response_.has_data()) {
      return Send(stream_, response_);
    }
    Call* const call = NewCall();
    kw_times_request* const request = call->Init(&call->times, KW_REQ_REVISION_TIMES);
    auto* const revision = call->arena.Array<int64_t>(1);
    *revision = reply.revision;
    request->revisions = revision;
    request->revision_count = 1;
    request->time_us = INT64_MAX;
    SubmitLocalLookup();
  }

  Stream* const stream_;
  bool has_request_ = false;
  keywaypb::FailoverRequest request_;
  keywaypb::FailoverResponse response_;
  Call* maybe_call_ = nullptr;
  IdentityQuestion* maybe_question_ = nullptr;
};

}  // namespace

std::unique_ptr<StreamHandler> MakeFailoverHandler(Stream* stream) {
  return std::make_unique<FailoverHandler>(stream);
}

}  // namespace keyway::api_etcd
