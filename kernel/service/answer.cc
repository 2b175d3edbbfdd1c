// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/answer.h"

#include <algorithm>
#include <cstring>
#include <new>

#include "kernel/base/check.h"

namespace keyway::core {

// ---- Answer ----------------------------------------------------------------------------------------------

kw_request* Answer::Close() {
  KW_CHECK(request_ != nullptr);
  table_->Remove(request_);
  --table_->size_;
  return std::exchange(request_, nullptr);
}

ReplyPtr Answer::NewReply() const { return table_->NewReply(); }

Host& Answer::host() const { return *table_->self_->host; }

void Answer::Ok(ReplyPtr reply) {
  const State& state = *table_->state_;
  table_->self_->PublishRevision(state.mvcc->revision());
  // A client that has this response and then reads /metrics must see the effect of its request.
  const CoreMetrics& metrics = table_->self_->metrics;
  Set(metrics.revision, state.mvcc->revision());
  Set(metrics.compact_revision, state.mvcc->compact_revision());
  Set(metrics.keys, static_cast<int64_t>(state.mvcc->key_count()));
  Set(metrics.puts, static_cast<int64_t>(state.puts));
  Set(metrics.put_bytes, static_cast<int64_t>(state.put_bytes));
  table_->trails_->End(OpenRequests::LinksOf(request_).trail, *request_, {}, reply.get());
  kw_request* request = Close();
  request->done(request, KW_OK, nullptr, reply.release());
}

void Answer::Fail(Outcome outcome, std::string_view text) {
  table_->trails_->End(OpenRequests::LinksOf(request_).trail, *request_, outcome, nullptr);
  Refuse(Close(), outcome, text);
}

void Answer::StopWaiting() {
  table_->Remove(request_);
  OpenRequests::LinksOf(request_).since_ms = 0;
  table_->Append(request_, &table_->working_);
}

void Answer::WaitAgain() {
  table_->Remove(request_);
  OpenRequests::LinksOf(request_).since_ms = table_->Now();
  table_->Append(request_, &table_->waiting_);
}

void Refuse(kw_request* request, Outcome outcome, std::string_view text) {
  KW_CHECK(!outcome.ok());
  if (outcome == kLeft && text.empty()) text = "context deadline exceeded";
  kw_error error{};
  error.size = sizeof error;
  error.code = outcome.code;
  error.detail = outcome.detail;
  const size_t length = std::min(text.size(), sizeof(error.text) - 1);
  if (length != 0) std::memcpy(error.text, text.data(), length);
  request->done(request, outcome.code, &error, nullptr);
}

// ---- OpenRequests ----------------------------------------------------------------------------------------

Answer OpenRequests::Open(kw_request* request) {
  static_assert(sizeof(Links) <= sizeof(request->kernel));
  const uint32_t trail = trails_->Begin(*request, request->kernel[kSubmittedAt]);
  Links* const links = new (static_cast<void*>(request->kernel)) Links{};
  links->since_ms = Now();
  links->trail = trail;
  Append(request, &waiting_);
  ++size_;
  Answer answer;
  answer.request_ = request;
  answer.table_ = this;
  LinksOf(request).holder = &answer;
  return answer;
}

uint64_t OpenRequests::Now() const { return std::max<uint64_t>(self_->now_ms(), 1); }

void OpenRequests::Append(kw_request* request, List* list) {
  Links& links = LinksOf(request);
  links.previous = std::exchange(list->last, request);
  links.next = nullptr;
  (links.previous == nullptr ? list->first : LinksOf(links.previous).next) = request;
}

void OpenRequests::Remove(kw_request* request) {
  const Links& links = LinksOf(request);
  List& list = links.since_ms == 0 ? working_ : waiting_;
  (links.previous == nullptr ? list.first : LinksOf(links.previous).next) = links.next;
  (links.next == nullptr ? list.last : LinksOf(links.next).previous) = links.previous;
}

ReplyPtr OpenRequests::NewReply() const {
  ReplyPtr reply(Reply::New());
  reply->cluster_id = self_->identity.cluster_id;
  reply->member_id = self_->identity.member_id;
  reply->raft_term = raft_ == nullptr ? 0 : raft_->term();
  reply->revision = state_->mvcc->revision();
  return reply;
}

size_t OpenRequests::Expire(uint64_t limit_ms,
                            const std::function<Outcome(const kw_request&, uint64_t since_ms)>& outcome_of) {
  size_t count = 0;
  has_overdue_ = false;
  for (; waiting_.first != nullptr; ++count) {
    const Links& links = LinksOf(waiting_.first);
    if (links.since_ms + limit_ms > self_->now_ms()) break;
    has_overdue_ = count == self_->config.steps.requests_per_turn();
    if (has_overdue_) break;
    const Outcome outcome = outcome_of(*waiting_.first, links.since_ms);
    outcome.ok() ? links.holder->WaitAgain() : links.holder->Fail(outcome);
  }
  return count;
}

void OpenRequests::OfferWaiting(const std::function<void(Answer*)>& visit) {
  for (kw_request* request = waiting_.first; request != nullptr;) {
    const Links& links = LinksOf(request);
    request = links.next;
    visit(links.holder);
  }
}

void OpenRequests::FailAll(Outcome outcome) {
  for (List* list : {&waiting_, &working_}) {
    while (list->first != nullptr) LinksOf(list->first).holder->Fail(outcome);
  }
}

}  // namespace keyway::core
