// SPDX-License-Identifier: Apache-2.0
//
// Admission to the kernel, and what becomes of answers without room.
#include "calls/account.h"

#include <algorithm>
#include <numeric>
#include <utility>

#include "keyway/admission.hpp"
#include "sockets/io_thread.h"
#include "keyway/cancel.h"
#include "keyway/slice.hpp"
#include "options.h"
#include "rpcs/large_range.h"

namespace keyway::api_etcd {
namespace {

// Of the first read of a connection, of which nothing is known; and what is the least that counts.
constexpr size_t kOneKeyBytesFirst = 256 << 10;
constexpr size_t kManyKeysBytesFirst = 1 << 20;
constexpr size_t kManyKeysPart = 8;  // Of the budget, while there is plenty.
constexpr size_t kOneKeyBytesMin = 4 << 10;
constexpr size_t kManyKeysBytesMin = 64 << 10;
// Slow readers, however many, leave so much of the memory for what others write.
constexpr size_t kAnswersLeavePart = 4;
// A read whose answer was longer than expected is asked for again with so many times the room.
constexpr size_t kLongerTimes = 4;
// How many that have no room are passed by others behind them.
constexpr int kPassedMax = 8;
// This many urgent calls of a connection need no free place.
constexpr size_t kUrgentCallsAlways = 16;
// The headroom for small responses is this fraction of the budget. It is always larger than the output buffer.
constexpr size_t kHeadroomPart = 64;
constexpr size_t kHeadroomBytesMin = 2 * kOutputBytesSoft;

bool HasOnly(const kw_op* ops, size_t count, uint32_t kind) {
  return std::all_of(ops, ops + count, [kind](const kw_op& op) { return op.kind == kind; });
}

size_t ResultsBytes(const kw_op_result* results, size_t count) {
  size_t bytes = 0;
  for (const kw_op_result* result = results; result != results + count; ++result) {
    for (size_t i = 0; i < result->record_count; ++i) bytes += result->records[i].len;
    bytes += ResultsBytes(result->nested, result->nested_count);
  }
  return bytes;
}

size_t TextsBytes(const kw_slice* texts, size_t count) {
  return std::accumulate(texts, texts + count, count * sizeof(kw_slice),
                         [](size_t bytes, const kw_slice& text) { return bytes + text.len; });
}

size_t ReplyBytes(const kw_reply& reply) {
  size_t bytes = ResultsBytes(reply.results, reply.result_count) + reply.alarm_count * sizeof(kw_alarm);
  if (const kw_lease_info* const lease = reply.lease; lease != nullptr) {
    bytes += TextsBytes(lease->keys, lease->key_count) + lease->id_count * sizeof(int64_t);
  }
  if (const kw_auth_info* const auth = reply.auth; auth != nullptr) {
    bytes += TextsBytes(auth->names, auth->name_count);
    for (size_t i = 0; i < auth->permission_count; ++i) {
      bytes += sizeof(kw_permission) + auth->permissions[i].key.len + auth->permissions[i].end.len;
    }
  }
  if (const kw_listing* const listing = reply.listing; listing != nullptr) {
    bytes += listing->next.len;
    for (size_t i = 0; i < listing->entry_count; ++i)
      bytes += sizeof(kw_key_entry) + listing->entries[i].key.len;
  }
  if (reply.times != nullptr) bytes += reply.times->entry_count * sizeof(kw_revision_time);
  if (reply.reload != nullptr) {
    const kw_reload_info& reload = *reply.reload;
    bytes += TextsBytes(reload.applied, reload.applied_count) +
             TextsBytes(reload.needs_restart, reload.needs_restart_count) +
             TextsBytes(reload.warnings, reload.warning_count);
  }
  for (size_t i = 0; i < reply.rule_count; ++i) {
    bytes += sizeof(kw_rule) + reply.rules[i].name.len + reply.rules[i].value.len;
  }
  for (size_t i = 0; i < reply.quota_count; ++i) {
    const kw_quota& quota = reply.quotas[i];
    bytes += sizeof quota + quota.usage.prefix.len;
    for (size_t j = 0; j < quota.child_count; ++j) bytes += sizeof(kw_prefix_usage) + quota.children[j].prefix.len;
  }
  for (size_t i = 0; i < reply.member_count; ++i) {
    if (reply.reports != nullptr) bytes += reply.reports[i].json.len;
    const kw_member& member = reply.members[i];
    bytes += sizeof member + member.name.len + TextsBytes(member.peer_urls, member.peer_url_count) +
             TextsBytes(member.client_urls, member.client_url_count);
  }
  return bytes;
}

}  // namespace

Account::Account(IoThread* io, Connection* connection, std::string address)
    : io_(io),
      maybe_connection_(connection),
      address_(std::move(address)),
      load_(&io->loads(), address_),
      requests_(&io->server().bytes, io->server().bytes.CellOf(io->index())),
      answers_(&io->server().bytes, io->server().bytes.CellOf(io->index()), kAnswersLeavePart),
      places_(&io->server().places, io->server().places.CellOf(io->index())),
      expected_bytes_{0, kOneKeyBytesFirst, kManyKeysBytesFirst} {
  io->server().clients.Add(user_, GetHost());
}

void Account::NoteCaller(const kw_caller& caller) {
  const std::string_view user = ExtractUserName(caller);
  if (user.empty() || user == user_ || maybe_connection_ == nullptr) return;
  io_->server().clients.Remove(user_, GetHost());
  user_ = user;
  io_->server().clients.Add(user_, GetHost());
}

void Account::Close() {
  io_->server().clients.Remove(user_, GetHost());
  maybe_connection_ = nullptr;
  for (const WaitQueue* queue : {&waiting_urgent_, &waiting_small_, &waiting_large_}) {
    while (queue->first != nullptr) {  // Those that outlive their connection, like the end of a lock.
      Call* const call = queue->first;
      StopWaiting(call);
      Start(call);
    }
  }
  DestroyIfOver();
}

void Account::DestroyIfOver() {
  if (maybe_connection_ == nullptr && places_.held() == 0) delete this;
}

void Account::RemovePlace() {
  places_.Remove(1);
  DestroyIfOver();
}

Status Account::AddStreamBytes(size_t bytes) {
  Server& server = io_->server();
  const bool is_memory_short = server.is_short_of_memory();
  if (server.streams.TryAdd(GetHost(), stream_bytes_, bytes, is_memory_short)) {
    stream_bytes_ += bytes;
    return {};
  }
  server.metrics.streams_refused.Add();
  if (server.streams.ShouldWarn(io_->now_ns())) server.log.Warn("too_many_streams", {{"address", address_}});
  return {KW_RESOURCE_EXHAUSTED,
          "too many open watches and streams from " + GetHost() +
              (is_memory_short ? ": the member is near its memory limit. Close some, or give the member more memory."
                               : ": they have used up this address's share of the member's memory. Close some, or "
                                 "raise stream_memory_bytes.")};
}

void Account::RemoveStreamBytes(size_t bytes) {
  stream_bytes_ -= bytes;
  io_->server().streams.Remove(GetHost(), bytes);
}

void Account::CountUnread(Unread* counted, Unread now) {
  if (now.own == counted->own && now.shared == counted->shared) return;
  answers_.Replace(counted->own, now.own);
  answers_.ReplaceShared(counted->shared, now.shared);
  LowerHeadroomBase();
  const bool had_unread = has_unread();
  const size_t before = counted->bytes();
  unread_bytes_ += now.bytes() - before;
  if (now.bytes() < before) taken_bytes_ += before - now.bytes();
  if (!had_unread || taken_bytes_ >= kTakenBytesMin) {
    unread_since_ns_ = io_->now_ns();
    taken_bytes_ = 0;
  }
  *counted = now;
}

// ---- what a request may cost, from the request itself ---------------------------------------------------

Account::Size Account::SizeOf(const Call& call) {
  const auto of_range = [](const kw_range& range) {
    if ((range.flags & KW_RANGE_COUNT_ONLY) != 0) return Size::kSmall;
    // To find the first by value takes the others, too.
    const bool has_one = range.limit == 1 && range.sort_target != KW_SORT_VALUE;
    return range.end.len == 0 || has_one ? Size::kOneKey : Size::kManyKeys;
  };
  const auto of_op = [&](const kw_op& op) {
    if (op.kind == KW_OP_RANGE) return of_range(*op.range);
    if (op.kind == KW_OP_PUT) return (op.flags & KW_PUT_PREV_KV) != 0 ? Size::kOneKey : Size::kSmall;
    if (op.kind != KW_OP_DELETE) return Size::kManyKeys;
    if ((op.flags & KW_DELETE_PREV_KV) == 0) return Size::kSmall;
    return op.end.len == 0 ? Size::kOneKey : Size::kManyKeys;
  };
  switch (call.request.kind) {
    case KW_REQ_RANGE:
      return of_range(call.range.range);
    case KW_REQ_TXN: {
      const kw_txn& txn = call.txn.txn;
      Size size = Size::kSmall;
      size_t with_records = 0;
      const auto add = [&](const kw_op& op) {
        const Size one = of_op(op);
        if (one != Size::kSmall) ++with_records;
        size = std::max(size, one);
      };
      std::for_each(txn.then_ops, txn.then_ops + txn.then_count, add);
      std::for_each(txn.else_ops, txn.else_ops + txn.else_count, add);
      return with_records > 2 ? Size::kManyKeys : size;
    }
    case KW_REQ_LEASE_TIME_TO_LIVE:
      return (call.lease.lease_flags & KW_LEASE_WITH_KEYS) != 0 ? Size::kManyKeys : Size::kSmall;
    default:
      return MethodOf(call.rpc).answer;
  }
}

bool Account::IsRepeatable(const Call& call) {
  if (call.request.kind != KW_REQ_TXN) return call.answer_size != Size::kSmall;  // These are reads.
  const kw_txn& txn = call.txn.txn;
  return HasOnly(txn.then_ops, txn.then_count, KW_OP_RANGE) &&
         HasOnly(txn.else_ops, txn.else_count, KW_OP_RANGE);
}

// Whether it reads a range and tells little of it, so that no room for its answer bounds how many there are. The kernel
// goes on with all of them in turn, whoever has asked.
bool Account::IsScan(const Call& call) {
  if (call.answer_size == Size::kManyKeys) return false;
  if (call.request.kind == KW_REQ_RANGE) return call.range.range.end.len != 0;
  if (call.request.kind != KW_REQ_TXN || !IsRepeatable(call)) return false;
  const kw_txn& txn = call.txn.txn;
  const auto is_of_range = [](const kw_op& op) { return op.range->end.len != 0; };
  return std::any_of(txn.cmps, txn.cmps + txn.cmp_count,
                     [](const kw_cmp& cmp) { return cmp.end.len != 0; }) ||
         std::any_of(txn.then_ops, txn.then_ops + txn.then_count, is_of_range) ||
         std::any_of(txn.else_ops, txn.else_ops + txn.else_count, is_of_range);
}

bool Account::IsUrgent(const Call& call) {
  if (call.places != 1) return false;
  switch (call.request.kind) {
    case KW_REQ_RANGE:
    case KW_REQ_TXN:
    case KW_REQ_LEASE_GRANT:
    case KW_REQ_LEASE_REVOKE:
    case KW_REQ_LEASE_TIME_TO_LIVE:
    case KW_REQ_LIST_KEYS:
    case KW_REQ_FIND_KEYS:
      return call.request.caller.kind == KW_CALLER_INTERNAL || (call.request.flags & KW_REQ_CLEANUP) != 0;
    default:
      return true;
  }
}

// A hash reads the whole store, and the keys of a lease may be all there are: the kernel collects them to the end, as it
// does what a role may do.
// However many are asked for, some places are left for the connection's other requests.
size_t Account::PlacesOf(const Call& call) {
  const uint16_t kind = call.request.kind;
  if (kind == KW_REQ_HASH_KV || kind == KW_REQ_HASH) return kCallsPerConnectionMax / 4 + 1;
  const bool has_bound = kind == KW_REQ_RANGE || kind == KW_REQ_TXN;  // See SetReplyMax().
  return call.answer_size == Size::kManyKeys && !has_bound ? kCallsPerConnectionMax / 16 + 1 : 1;
}

// So that one that is read is not collected in the kernel beyond what is kept free for it.
void Account::SetReplyMax(kw_request* request, size_t bytes) {
  if (request->kind == KW_REQ_RANGE) reinterpret_cast<kw_range_request*>(request)->reply_bytes_max = bytes;
  if (request->kind == KW_REQ_TXN) reinterpret_cast<kw_txn_request*>(request)->reply_bytes_max = bytes;
}

size_t Account::Expect(Size size) const {
  const size_t expected = expected_bytes_[static_cast<size_t>(size)];
  if (size != Size::kManyKeys) return expected;
  const size_t plenty = io_->server().bytes.total() / kManyKeysPart;
  return expected < plenty && answers_.HasRoomFor(4 * plenty) ? plenty : expected;
}

size_t Account::GetResponseBytesMax(const Call& call) const {
  constexpr size_t kChunkedPart = 4, kPartWhileShort = 4;
  const Server& server = io_->server();
  size_t bytes = __atomic_load_n(&server.options.memory.max_response_bytes, __ATOMIC_RELAXED);
  if (CanBeChunked(call)) bytes /= kChunkedPart;
  if (server.is_short_of_memory()) bytes /= kPartWhileShort;
  return std::min(bytes, kAnswerBytesMax);
}

// ---- the way of a call ------------------------------------------------------------------------------------

bool Account::HasRoomFor(const Call& call) const {
  if (call.is_scan && scans_ >= kScansPerConnectionMax) return false;
  const bool has_place = places_.held() + call.places <= kCallsPerConnectionMax && places_.HasRoomFor(call.places);
  if (!has_place && !(IsUrgent(call) && urgent_calls_ < kUrgentCallsAlways)) return false;
  return call.answer_bytes == 0 || MayHold(call.answer_bytes);
}

bool Account::HasHeadroom() const {
  const Budget& budget = io_->server().bytes;
  const size_t headroom = std::max(budget.total() / kHeadroomPart, kHeadroomBytesMin);
  return headroom_base_ > kSmallResponseBytesMax && answers_.held() <= headroom_base_ + headroom &&
         budget.used() < 2 * budget.total();
}

void Account::Submit(Call* call) {
  const kw_caller& caller = call->request.caller;
  if (caller.kind != KW_CALLER_INTERNAL) {
    load_.SetUser(View(caller.name));
    NoteCaller(caller);
  }
  load_.AddRequest();
  call->answer_size = SizeOf(*call);
  call->places = PlacesOf(*call);
  call->is_scan = IsScan(*call);
  call->answer_bytes = Expect(call->answer_size);
  if (call->answer_size == Size::kManyKeys && MayShrink(*call)) {
    call->answer_bytes = std::min(call->answer_bytes, GetResponseBytesMax(*call));
  }
  // After a large response the next one is expected to be large too. Rather than wait for that much memory, a read
  // first tries whether its response is small.
  if (call->answer_bytes > kSmallResponseBytesMax && IsRepeatable(*call) && !MayHold(call->answer_bytes)) {
    call->answer_bytes = kManyKeysBytesFirst;
  }
  if (HasRoomFor(*call)) {
    Start(call);
  } else {
    Wait(call);
  }
}

void Account::Start(Call* call) {
  places_.Add(call->places);
  scans_ += call->is_scan ? 1 : 0;
  urgent_calls_ += IsUrgent(*call) ? 1 : 0;
  answers_.Add(call->answer_bytes);
  if (call->answer_bytes > kSmallResponseBytesMax) SetHeadroomBase(answers_.held());
  // One record is there at once, or it is not.
  SetReplyMax(&call->request, call->answer_size == Size::kManyKeys ? call->answer_bytes : 0);
  if (MayShrink(*call)) call->request.flags |= KW_REQ_REPEATABLE;
  call->is_submitted = true;
  io_->Submit(call);
}

bool Account::MayShrink(const Call& call) {
  if (call.answer_size == Size::kSmall) return false;
  return call.request.kind == KW_REQ_RANGE || (call.request.kind == KW_REQ_TXN && IsRepeatable(call));
}

// A rate-limited client would otherwise hold the memory that the lists of other clients need.
void Account::ShrinkIfDelayed(Call* call) {
  if (!MayShrink(*call)) return;
  const size_t bytes = call->request.kind == KW_REQ_RANGE ? call->range.reply_bytes_max : call->txn.reply_bytes_max;
  if (bytes == 0 || bytes >= call->answer_bytes) return;
  answers_.Remove(std::exchange(call->answer_bytes, bytes) - bytes);
  LowerHeadroomBase();
}

void Account::Wait(Call* call) {
  call->is_waiting = true;
  call->next_waiting = nullptr;
  WaitQueue& queue = QueueOf(*call);
  call->previous_waiting = queue.last;
  (queue.last == nullptr ? queue.first : queue.last->next_waiting) = call;
  queue.last = call;
  io_->StepLater(maybe_connection_);
}

void Account::StopWaiting(Call* call) {
  WaitQueue& queue = QueueOf(*call);
  call->is_waiting = false;
  (call->previous_waiting == nullptr ? queue.first : call->previous_waiting->next_waiting) =
      call->next_waiting;
  (call->next_waiting == nullptr ? queue.last : call->next_waiting->previous_waiting) =
      call->previous_waiting;
}

void Account::Step() {
  // Large calls go first, because a steady flow of small ones would otherwise take the memory that they wait for.
  for (const WaitQueue* queue : {&waiting_urgent_, &waiting_large_, &waiting_small_}) {
    int passed = 0;
    for (Call* call = queue->first; call != nullptr && passed < kPassedMax;) {
      Call* const next = call->next_waiting;
      if (HasRoomFor(*call)) {
        StopWaiting(call);
        Start(call);
      } else {
        ++passed;
      }
      call = next;
    }
  }
}

void Account::Leave(Call* call) {
  call->maybe_owner = nullptr;
  if (!call->is_waiting) {  // Of the kernel, or of the batch that is about to go there.
    kw_cancel(&call->request);
    return io_->OnLeft();
  }
  StopWaiting(call);
  io_->FreeCall(call);
}

bool Account::Accept(Call* call) {
  const size_t expected = std::exchange(call->answer_bytes, 0);
  answers_.Remove(expected);
  LowerHeadroomBase();
  const Size size = call->answer_size;
  if (call->maybe_owner == nullptr) return true;
  if (call->detail == KW_DETAIL_REPLY_TOO_LARGE && size != Size::kSmall) return AcceptTooLarge(call, expected);
  if (call->reply == nullptr) return true;
  const size_t bytes = ReplyBytes(*call->reply);
  if (size != Size::kSmall) Learn(size, bytes);
  if (size == Size::kSmall && bytes <= kOneKeyBytesMin) return true;
  // A write cannot be asked for again: it has the room that was kept for it, whatever others have taken since.
  // So has a large read, or the small responses in the headroom could make it start over for ever.
  const bool is_large = bytes > kSmallResponseBytesMax;
  if (MayHold(bytes) || ((is_large || !IsRepeatable(*call)) && bytes <= expected + kOneKeyBytesMin)) {
    if (is_large) SetHeadroomBase(answers_.held() + bytes);
    return true;
  }
  call->reply->release(call->reply);
  call->reply = nullptr;
  if (!IsRepeatable(*call)) {
    call->code = KW_RESOURCE_EXHAUSTED;
    call->text =
        "the request was applied, but its response of " + std::to_string(bytes) +
        " bytes was dropped: the connection's buffer is full of unread responses. Read them, or raise "
        "client_buffer_bytes.";
    return true;
  }
  AskAgain(call, bytes);
  return false;
}

bool Account::AcceptTooLarge(Call* call, size_t expected_bytes) {
  const size_t bytes_max = GetResponseBytesMax(*call);
  if (expected_bytes < bytes_max) {
    const size_t learned = expected_bytes_[static_cast<size_t>(call->answer_size)];
    AskAgain(call, std::min(std::max(expected_bytes * kLongerTimes, learned), bytes_max));
    return false;
  }
  if (CanBeChunked(*call) || bytes_max == kAnswerBytesMax) return true;
  call->code = KW_RESOURCE_EXHAUSTED;
  call->detail = 0;
  call->text = "the response needs more than " + std::to_string(bytes_max >> 20) + " MiB of memory" +
               (io_->server().is_short_of_memory() ? ", and the member is near its memory limit" : "") +
               ". Set a limit, read the range in key order and outside a transaction, or raise max_response_bytes.";
  return true;
}

void Account::RemovePlaces(const Call& call) {
  places_.Remove(call.places);
  scans_ -= call.is_scan ? 1 : 0;
  urgent_calls_ -= IsUrgent(call) ? 1 : 0;
}

void Account::AskAgain(Call* call, size_t answer_bytes) {
  RemovePlaces(*call);
  call->is_submitted = false;
  call->request.flags |= KW_REQ_REPEATED;
  call->answer_bytes = answer_bytes;
  call->code = KW_OK;
  call->detail = 0;
  call->text.clear();
  Wait(call);
}

void Account::Settle(Call* call) {
  requests_.Remove(call->input_bytes);
  if (!call->is_submitted) return;
  answers_.Remove(call->answer_bytes);
  LowerHeadroomBase();
  RemovePlaces(*call);
  DestroyIfOver();
}

// Up at once, down by halves: one large answer among small ones is remembered for a moment.
void Account::Learn(Size size, size_t bytes) {
  const size_t least = size == Size::kOneKey ? kOneKeyBytesMin : kManyKeysBytesMin;
  size_t& expected = expected_bytes_[static_cast<size_t>(size)];
  // The next page of a list is about as long. With no margin, every other page would be given up and read again.
  const size_t with_margin =
      bytes > kSmallResponseBytesMax ? std::min(bytes + bytes / 8, kAnswerBytesMax) : bytes;
  expected = std::max({with_margin, expected / 2, least});
}

}  // namespace keyway::api_etcd
