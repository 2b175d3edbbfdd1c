// SPDX-License-Identifier: Apache-2.0
//
// The event loop.
#include "sockets/io_thread.h"

#include <pthread.h>
#include <sys/epoll.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <ctime>
#include <utility>

#include "calls/account.h"
#include "calls/token_monitor.h"
#include "calls/watch_stream.h"
#include "http2/stream.h"
#include "keyway/prefetch.hpp"
#include "keyway/request_arrival.h"
#include "sockets/connection.h"
#include "sockets/listener.h"
#include "sockets/tls.h"

namespace keyway::api_etcd {
namespace {

constexpr uint64_t kTlsRefreshNs = 1'000'000'000;
constexpr size_t kReauthenticationsPerTurn = 32;
constexpr int kHandshakeStepsPerTurn = 16;
// Beside requests that are being served.
constexpr int kHandshakeStepsPerTurnYielding = 1;
constexpr uint64_t kServedLatelyNs = 20'000'000;
constexpr uint64_t kYieldNsMin = 100'000;
constexpr uint64_t kYieldNsMax = 5'000'000;
constexpr size_t kStepsPerTurn = 64;
constexpr int kStepIntervalMs = 10;
constexpr size_t kBatchesPerTurn = 1000;  // Of events, each of one watch: about a millisecond.
// With no more than so small a part in use, there is room for an answer of any size: see Share.
constexpr size_t kRoomPart = 4;

// To a serving thread: the TLS material has changed.
struct MaterialChanged final : Posted {
  static void Run(Posted* posted, IoThread* io) {
    const std::unique_ptr<MaterialChanged> self(static_cast<MaterialChanged*>(posted));
    io->QueueReauthentications();
  }
};

uint64_t GetThreadCpuNs() {
  timespec used = {};
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
  return static_cast<uint64_t>(used.tv_sec) * 1'000'000'000 + static_cast<uint64_t>(used.tv_nsec);
}

// What is needed to answer a call, in two steps: the second one reads what the first has brought.
void PrefetchCall(const Call& call) {
  constexpr size_t kResultBytes = 128;  // As a rule they lie behind the reply.
  Prefetch(&call, sizeof call);
  Prefetch(call.reply, sizeof(kw_reply) + kResultBytes);
  Prefetch(call.maybe_owner, sizeof(Stream));
  Prefetch(call.account, sizeof(Account));
}
void PrefetchRecord(const Call& call) {
  constexpr size_t kBytesMax = 512;  // The processor sees by itself how it goes on.
  if (call.reply == nullptr || call.reply->result_count == 0) return;
  const kw_op_result& result = call.reply->results[0];
  if (result.record_count != 0) Prefetch(result.records[0].ptr, std::min(result.records[0].len, kBytesMax));
}

}  // namespace

void Call::Done(kw_request* self, int32_t code, const kw_error* error, kw_reply* reply) {
  auto* const call = static_cast<Call*>(self->ctx);
  call->code = code;
  call->reply = reply;
  if (error != nullptr) {
    call->detail = error->detail;
    call->text.assign(error->text, strnlen(error->text, sizeof error->text));
  }
  call->io->Post(call);
}

IoThread::IoThread(Server* server, uint32_t index, bool is_for_handshakes)
    : server_(server),
      index_(index),
      is_for_handshakes_(is_for_handshakes),
      held_records_(server, server->bytes.CellOf(index)) {
  watch_sink_.self = this;
  watch_sink_.deliver = &IoThread::DeliverThunk;
  read_buffer_.resize(16 << 10);
}

IoThread::~IoThread() {
  // A socket that was dealt to this thread after it had finished.
  stop_phase_ = 2;
  DrainPosted();
  // Whoever handed over the last one may not have looked yet whether the loop sleeps.
  while (handed_over_count_.load(std::memory_order_acquire) != taken_count_) {
    std::this_thread::yield();
  }
  for (Call* call : free_calls_) delete call;
}

int32_t IoThread::Start(kw_error* error) {
  if (!poller_.Open())
    return Fail(error, KW_INTERNAL, "cannot create the event loop: ", std::strerror(errno));
  now_ns_ = server_->clock.MonoNs();
  timers_.Start(now_ns_);
  for (Listener* listener : listeners_) poller_.Add(listener->fd(), EPOLLIN, listener);
  thread_ = std::thread([this] { Run(); });
  return KW_OK;
}

void IoThread::RequestStop() {
  stop_requested_.store(true, std::memory_order_seq_cst);
  poller_.Wake();
}
void IoThread::Join() {
  if (thread_.joinable()) thread_.join();
}

void IoThread::Post(Posted* posted) {
  if (posted_.Push(posted) && is_asleep_.load(std::memory_order_seq_cst)) poller_.Wake();
  handed_over_count_.fetch_add(1, std::memory_order_release);
}
void IoThread::Deliver(kw_delivery* delivery) {
  if (deliveries_.Push(delivery) && is_asleep_.load(std::memory_order_seq_cst)) poller_.Wake();
  handed_over_count_.fetch_add(1, std::memory_order_release);
}
void IoThread::DeliverThunk(void* self, kw_delivery* delivery) {
  static_cast<IoThread*>(self)->Deliver(delivery);
}

void IoThread::AddListener(Listener* listener) { listeners_.push_back(listener); }

void IoThread::Adopt(std::unique_ptr<Connection> connection) {
  Connection* const raw = connection.get();
  if (is_stopping() || !raw->Start()) {
    if (raw->is_dirty) std::erase(output_.dirty, raw);
    if (!is_for_handshakes_) server_->placement.Release(index_);
    return;
  }
  connections_.emplace(raw, std::move(connection));
  if (!raw->is_in_handshake()) {
    if (raw->has_certificate() && raw->generation() != server_->tls->generation()) QueueReauthentication(raw);
    return;
  }
  // The oldest one is the least likely to be of somebody who means it.
  if (handshakes_.size() >= server_->options.handshake_slots) handshakes_.front()->Evict();
  raw->handshake_slot = handshakes_.insert(handshakes_.end(), raw);
  raw->has_handshake_slot = true;
}
void IoThread::Retire(Connection* connection) {
  FreeHandshakeSlot(connection);
  retired_.push_back(connection);
}
void IoThread::FreeHandshakeSlot(Connection* connection) {
  if (!std::exchange(connection->has_handshake_slot, false)) return;
  handshakes_.erase(connection->handshake_slot);
}

IoThread* IoThread::NextServingThread() {
  return server_->io_threads[server_->placement.Place(now_ns_)];
}

void IoThread::QueueReauthentication(Connection* connection) {
  if (std::exchange(connection->is_to_reauthenticate, true)) return;
  to_reauthenticate_.push_back(connection);
}
void IoThread::QueueReauthentications() {
  const uint64_t generation = server_->tls->generation();
  for (const auto& [connection, owner] : connections_) {
    if (connection->has_certificate() && connection->generation() != generation) {
      QueueReauthentication(connection);
    }
  }
}
void IoThread::PostIdentitiesChanged() {
  auto* const changed = new Posted();
  changed->run = [](Posted* posted, IoThread* io) {
    delete posted;
    io->RecheckIdentities();
  };
  Post(changed);
}
void IoThread::RecheckIdentities() {
  for (TokenMonitor* monitor : server_->identity_changes.monitors[index_]) monitor->OnIdentitiesChanged();
  for (const auto& [connection, owner] : connections_) {
    if (connection->caller().kind == KW_CALLER_EXTERNAL) QueueReauthentication(connection);
  }
}
void IoThread::StepReauthentications() {
  for (size_t i = 0; i < kReauthenticationsPerTurn && !to_reauthenticate_.empty(); ++i) {
    Connection* const connection = to_reauthenticate_.back();
    to_reauthenticate_.pop_back();
    connection->is_to_reauthenticate = false;
    connection->Reauthenticate();
  }
}
void IoThread::MarkDirty(Connection* connection) {
  if (connection->is_dirty) return;
  connection->is_dirty = true;
  output_.dirty.push_back(connection);
}

Call* IoThread::NewCall(Account* account, CallOwner* owner, Rpc rpc) {
  Call* call = nullptr;
  if (free_calls_.empty()) {
    call = new Call();
    call->io = this;
    call->run = &IoThread::RunCall;
  } else {
    call = free_calls_.back();
    free_calls_.pop_back();
    if (!free_calls_.empty()) Prefetch(free_calls_.back(), sizeof(Call));
  }
  call->account = account;
  call->maybe_owner = owner;
  call->rpc = rpc;
  call->arrived_ns = now_ns_;
  return call;
}
void IoThread::FreeCall(Call* call) {
  if (call->reply != nullptr) call->reply->release(call->reply);
  call->reply = nullptr;
  call->maybe_owner = nullptr;
  call->account->Settle(call);
  if (free_calls_.size() >= kFreeCallsMax) {
    delete call;
    return;
  }
  call->input.Reset(kBufferKeepBytes);
  call->arena.Reset();
  call->code = KW_OK;
  call->detail = 0;
  call->text.clear();
  call->op = {};
  call->input_bytes = call->answer_bytes = 0;
  call->is_submitted = false;
  free_calls_.push_back(call);
}
void IoThread::Submit(Call* call) {
  ++outstanding_;
  RecordArrival(&call->request, call->arrived_ns);
  batch_.push_back(&call->request);
}
void IoThread::RunCall(Posted* posted, IoThread* io) {
  auto* const call = static_cast<Call*>(posted);
  --io->outstanding_;
  if (!call->account->Accept(call)) return;
  if (call->maybe_owner != nullptr) call->maybe_owner->OnCallDone(call);
  io->FreeCall(call);
}

void IoThread::StepLater(Connection* connection) {
  if (std::exchange(connection->is_to_step, true)) return;
  waiting_.push_back(connection);
}
void IoThread::StepWaiting() {
  for (size_t left = std::min(waiting_.size(), kStepsPerTurn); left != 0; --left) {
    Connection* const connection = waiting_.front();
    waiting_.pop_front();
    connection->is_to_step = false;
    if (connection->Step()) StepLater(connection);
  }
}

std::list<Stream*>& IoThread::QueueOf(const Stream& stream) {
  return stream.method()->rpc == Rpc::kWatch ? watches_.to_handle : to_handle_;
}
bool IoThread::MayHandle(Stream* stream) {
  if (std::exchange(maybe_handling_, nullptr) == stream) return true;
  if (stream->message_place.has_value()) return false;
  std::list<Stream*>& queue = QueueOf(*stream);
  const bool is_free = handled_bytes_ < kHandledBytesPerTurn && !HasMessagesToHandle();
  if (is_free && (&queue == &to_handle_ || MayOpenWatch())) return true;
  stream->message_place = queue.insert(queue.end(), stream);
  return false;
}
void IoThread::LeaveMessages(Stream* stream) {
  if (stream->message_place.has_value()) QueueOf(*stream).erase(*stream->message_place);
  stream->message_place.reset();
}
// The two queues take turns.
void IoThread::StepMessages() {
  while (HasMessagesToHandle() && handled_bytes_ < kHandledBytesPerTurn) {
    watches_.was_last = HasWatchMessagesToHandle() && (!watches_.was_last || to_handle_.empty());
    Stream* const stream = (watches_.was_last ? watches_.to_handle : to_handle_).front();
    LeaveMessages(stream);
    maybe_handling_ = stream;
    stream->Resume();
    maybe_handling_ = nullptr;
  }
}

void IoThread::CloseIdle() {
  std::vector<Connection*> idle;
  for (const auto& [connection, owner] : connections_) {
    const uint64_t since_ns = connection->idle_since_ns();
    const bool is_idle = since_ns != 0 && since_ns + kIdleConnectionNs < now_ns_;
    if (is_idle && connection->has_last_place()) idle.push_back(connection);
  }
  const size_t count = std::min(idle.size(), kIdleConnectionsPerStep);
  std::partial_sort(idle.begin(), idle.begin() + static_cast<ptrdiff_t>(count), idle.end(),
                    [](Connection* a, Connection* b) { return a->idle_since_ns() < b->idle_since_ns(); });
  for (size_t i = 0; i < count; ++i) idle[i]->Drain();
}

void IoThread::MakeRoom() {
  constexpr uint64_t kIntervalNs = 1'000'000'000;
  struct Wish final : Posted {
    static void Run(Posted* posted, IoThread* io) {
      const std::unique_ptr<Wish> self(static_cast<Wish*>(posted));
      io->CloseUnread();
    }
  };
  uint64_t after_ns = server_->room_after_ns.load(std::memory_order_relaxed);
  if (now_ns_ < after_ns || server_->bytes.used() < server_->bytes.total() / kRoomPart) return;
  if (!server_->room_after_ns.compare_exchange_strong(after_ns, now_ns_ + kIntervalNs)) return;
  for (IoThread* thread : server_->io_threads) {
    auto* const wish = new Wish();
    wish->run = &Wish::Run;
    thread->Post(wish);
  }
}

// Those who hold the most go first.
void IoThread::CloseUnread() {
  std::vector<Connection*> unread;
  for (const auto& [connection, owner] : connections_) {
    const Account& account = connection->account();
    if (account.has_unread() && account.unread_since_ns() + kUnreadConnectionNs < now_ns_) {
      unread.push_back(connection);
    }
  }
  const auto held = [](Connection* connection) { return connection->account().answers().held(); };
  std::sort(unread.begin(), unread.end(), [&](Connection* a, Connection* b) { return held(a) > held(b); });
  const size_t used = server_->bytes.used();
  size_t excess = used - std::min(used, server_->bytes.total() / kRoomPart);
  size_t closed = 0;
  for (; closed < unread.size() && excess != 0; ++closed) {
    excess -= std::min(excess, held(unread[closed]));
    unread[closed]->Close();
  }
  if (closed != 0) server_->log.Warn("clients_do_not_read", {{"connections_closed", closed}});
}

uint64_t IoThread::AddWatchStream(WatchStream* stream) {
  const uint64_t serial = watches_.next_serial++;
  watches_.streams.emplace(serial, stream);
  return serial;
}
void IoThread::RemoveWatchStream(uint64_t serial) { watches_.streams.erase(serial); }
WatchStream* IoThread::FindWatchStream(uint64_t serial) {
  const auto found = watches_.streams.find(serial);
  return found == watches_.streams.end() ? nullptr : found->second;
}

void IoThread::DrainPosted() {
  Posted* posted = posted_.TakeAll();
  while (posted != nullptr) {
    Posted* const next = posted->next;
    Posted* const after_next = next == nullptr ? nullptr : next->next;
    if (after_next != nullptr && after_next->run == &RunCall) PrefetchCall(*static_cast<Call*>(after_next));
    if (next != nullptr && next->run == &RunCall) PrefetchRecord(*static_cast<Call*>(next));
    ++taken_count_;
    posted->run(posted, this);
    posted = next;
  }
}
void IoThread::DrainDeliveries() {
  if (undelivered_ == nullptr) undelivered_ = deliveries_.TakeAll();
  for (size_t left = kBatchesPerTurn; undelivered_ != nullptr && left != 0;) {
    kw_delivery* const delivery = undelivered_;
    const size_t count = std::min(left, delivery->batch_count - delivered_batches_);
    WatchStream::Dispatch(this, *delivery, delivered_batches_, count);
    delivered_batches_ += count;
    left -= count;
    if (delivered_batches_ != delivery->batch_count) return;
    delivered_batches_ = 0;
    undelivered_ = delivery->next;
    ++taken_count_;
    delivery->release(delivery);
  }
}

void IoThread::SubmitBatch() {
  // What was left again within the turn is never begun.
  if (std::exchange(was_left_, false))
    std::erase_if(batch_, [this](kw_request* request) {
      auto* const call = static_cast<Call*>(request->ctx);
      if (call->maybe_owner != nullptr) return false;
      --outstanding_;
      FreeCall(call);
      return true;
    });
  if (batch_.empty()) return;
  // Handshakes do not yield to a backup.
  const bool is_backup = batch_.size() == 1 && batch_[0]->kind == KW_REQ_SNAPSHOT;
  if (!is_backup) submitted_at_ns_.store(now_ns_, std::memory_order_relaxed);
  server_->kernel->submit(server_->host, batch_.data(), batch_.size());
  for (kw_request* request : batch_) {
    auto* const call = static_cast<Call*>(request->ctx);
    call->account->ShrinkIfDelayed(call);
  }
  batch_.clear();
}

void IoThread::FlushDirty() {
  // A connection that did not get everything out marks itself again, for the next turn.
  output_.flushing.swap(output_.dirty);
  // The written bytes count as time too, so that large responses end the slice sooner than many small ones.
  constexpr uint64_t kNsPerByte = 5;
  ServeByRank(
      output_.flushing, [](Connection* connection) { return connection->account().load().GetRank(); },
      [this] { return server_->clock.MonoNs() + kNsPerByte * loads_.total_bytes; },
      [](Connection* connection) {
        connection->is_dirty = false;
        connection->Flush();
      },
      [this](Connection* connection) { output_.dirty.push_back(connection); });
  output_.flushing.clear();
}

void IoThread::DestroyRetired() {
  // Destroying one may submit nothing and retire nothing else, but keep the loop simple.
  while (!retired_.empty()) {
    Connection* const connection = retired_.back();
    retired_.pop_back();
    if (connection->is_dirty) std::erase(output_.dirty, connection);
    if (connection->is_to_reauthenticate) std::erase(to_reauthenticate_, connection);
    if (connection->is_to_step) std::erase(waiting_, connection);
    connections_.erase(connection);
    if (!is_for_handshakes_) server_->placement.Release(index_);
  }
}

void IoThread::PollOnce() {
  constexpr int kEventsMax = 256;
  epoll_event events[kEventsMax];
  int timeout_ms = timers_.NextMs(now_ns_);
  if (!waiting_.empty() && (timeout_ms < 0 || timeout_ms > kStepIntervalMs)) timeout_ms = kStepIntervalMs;
  const bool has_more =
      !output_.dirty.empty() || !to_reauthenticate_.empty() || HasMessagesToHandle() || undelivered_ != nullptr;
  if (has_more || !batch_.empty()) timeout_ms = 0;
  if (timeout_ms != 0) {
    is_asleep_.store(true, std::memory_order_seq_cst);
    if (!posted_.empty() || !deliveries_.empty() ||
        stop_requested_.load(std::memory_order_seq_cst) != (stop_phase_ != 0)) {
      timeout_ms = 0;
    }
  }
  messages_.Tell(server_->metrics);
  const std::span<epoll_event> ready = poller_.Wait(timeout_ms, events);
  is_asleep_.store(false, std::memory_order_relaxed);
  now_ns_ = server_->clock.MonoNs();
  handled_bytes_ = packed_bytes_ = 0;
  metrics_text_.plain.clear();
  metrics_text_.packed.clear();
  if (is_for_handshakes_) {
    handshake_steps_left_ = OthersAreServed() ? kHandshakeStepsPerTurnYielding : kHandshakeStepsPerTurn;
  } else {
    server_->placement.Sample(index_, now_ns_, GetThreadCpuNs);
  }
  HandleEvents(ready);
}

// Sockets are level-triggered, so epoll reports a postponed connection again in the next turn.
void IoThread::HandleEvents(std::span<epoll_event> ready) {
  const auto pollable_of = [](const epoll_event& event) { return static_cast<Pollable*>(event.data.ptr); };
  const auto serve = [&](const epoll_event& event) { pollable_of(event)->OnEvents(event.events); };
  size_t count = 0;
  for (const epoll_event event : ready) {
    if (pollable_of(event) == nullptr) continue;
    if (pollable_of(event)->load() == nullptr) {
      serve(event);
    } else {
      ready[count++] = event;
    }
  }
  ServeByRank(
      ready.first(count), [&](const epoll_event& event) { return pollable_of(event)->load()->GetRank(); },
      [this] { return server_->clock.MonoNs(); }, serve, [](const epoll_event&) {});
}

void IoThread::StepStop() {
  if (stop_phase_ == 0 && stop_requested_.load(std::memory_order_seq_cst)) {
    stop_phase_ = 1;
    stop_deadline_ns_ = now_ns_ + server_->options.availability.shutdown_grace_ns;
    for (Listener* listener : listeners_) listener->Close();
    for (const auto& [connection, owner] : connections_) connection->Drain();
  }
  if (stop_phase_ == 1 && (connections_.empty() || now_ns_ >= stop_deadline_ns_)) {
    stop_phase_ = 2;
    for (const auto& [connection, owner] : connections_) connection->Close();
  }
  if (stop_phase_ == 2 && outstanding_ != 0 && now_ns_ >= stop_deadline_ns_ + kKernelGraceNs) {
    is_abandoned_ = true;
    server_->log.Error("kernel_does_not_answer", {{"requests_and_watches", outstanding_}});
  }
}

bool IoThread::IsFinished() const {
  if (stop_phase_ != 2 || !connections_.empty()) return false;
  if (is_abandoned_) return true;
  return outstanding_ == 0 && posted_.empty() && undelivered_ == nullptr && deliveries_.empty();
}

// Asks for new TLS material, now and every second.
void IoThread::RefreshTls() {
  kw_error error = NoError();
  const uint64_t generation = server_->tls->generation();
  if (server_->tls->Refresh(&error) != KW_OK) {
    server_->log.Error("tls_refresh_failed", {{"reason", std::string_view(error.text)}});
  }
  if (server_->tls->generation() != generation) {
    for (IoThread* thread : server_->io_threads) {
      auto* const changed = new MaterialChanged();
      changed->run = &MaterialChanged::Run;
      thread->Post(changed);
    }
  }
  tls_timer_.io = this;
  tls_timer_.fire = [](TimerWheel::Timer* timer) { static_cast<LoopTimer*>(timer)->io->RefreshTls(); };
  timers_.Set(&tls_timer_, now_ns_ + kTlsRefreshNs);
}

bool IoThread::HasServedSince(uint64_t at_ns) const {
  const std::vector<IoThread*>& threads = server_->io_threads;
  return std::any_of(threads.begin(), threads.end(),
                     [at_ns](const IoThread* thread) { return thread->submitted_at_ns() > at_ns; });
}

bool IoThread::OthersAreServed() const {
  return HasServedSince(now_ns_ - std::min(now_ns_, kServedLatelyNs));
}

// Handshakes get at most a third of a processor while requests are served: a turn is short, and after it the
// thread rests twice as long. Whoever waits for the processor meanwhile waits for one step at most.
void IoThread::YieldToServing() {
  if (!OthersAreServed()) return;
  const uint64_t worked_ns = server_->clock.MonoNs() - now_ns_;
  const timespec rest = {0, static_cast<long>(std::clamp(2 * worked_ns, kYieldNsMin, kYieldNsMax))};
  nanosleep(&rest, nullptr);
}

void IoThread::Run() {
  pthread_setname_np(pthread_self(),
                     is_for_handshakes_ ? "api-etcd/tls" : ("api-etcd/" + std::to_string(index_)).c_str());
  // Wakes the loop while it drains, so that the deadline is seen.
  TimerWheel::Timer stop_tick;
  stop_tick.fire = [](TimerWheel::Timer*) {};
  if (is_for_handshakes_) RefreshTls();
  while (!IsFinished()) {
    PollOnce();
    DrainPosted();
    DrainDeliveries();
    timers_.Advance(now_ns_);
    if (!to_reauthenticate_.empty()) StepReauthentications();
    if (!waiting_.empty()) StepWaiting();
    StepMessages();
    StepStop();
    if (stop_phase_ != 0 && !stop_tick.is_set()) timers_.Set(&stop_tick, now_ns_ + 10'000'000);
    SubmitBatch();
    FlushDirty();
    DestroyRetired();
    if (is_for_handshakes_ && stop_phase_ == 0) YieldToServing();
  }
}

}  // namespace keyway::api_etcd
