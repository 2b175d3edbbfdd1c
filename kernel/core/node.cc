// SPDX-License-Identifier: Apache-2.0
#include "kernel/core/node.h"

#include <pthread.h>

#include <algorithm>
#include <span>
#include <utility>

#include "absl/cleanup/cleanup.h"
#include "kernel/base/limits.h"
#include "kernel/base/thread_role.h"
#include "kernel/raft/wire.h"
#include "keyway/request_arrival.h"

namespace keyway::core {
namespace {

std::string_view AddressAndTraceOf(const kw_caller& caller) {
  return ToView({caller.address.ptr, caller.address.len + caller.trace_bytes});
}

Inbox::Topic ToTopic(std::optional<raft::MessageKind> kind) {
  return kind.has_value() ? static_cast<Inbox::Topic>(*kind) : Inbox::kNoTopic;
}

Inbox::Topic FindTopic(std::string_view frame) {
  Reader reader(frame);
  FrameHeader header;
  if (!DecodeFrameHeader(&reader, &header) || header.kind != FrameKind::kRaft) return Inbox::kNoTopic;
  return ToTopic(raft::PeekPlainKind(reader.Raw(reader.remaining())));
}

}  // namespace

std::unique_ptr<MemberHandle> MemberHandle::Create(CoreConfig config, CoreDeps deps, Clock* clock,
                                                   uint64_t (*thread_cpu_ns)(),
                                                   std::vector<std::string> listen_peer_urls) {
  return std::make_unique<Node>(std::move(config), std::move(deps), clock, thread_cpu_ns, std::move(listen_peer_urls));
}

Node::Node(CoreConfig config, CoreDeps deps, Clock* clock, uint64_t (*thread_cpu_ns)(),
           std::vector<std::string> listen_peer_urls)
    : listen_urls_(std::move(listen_peer_urls)),
      tick_ns_(config.tick_ms * 1'000'000ull),
      token_(config.cluster_token),
      deps_(deps),
      clock_(clock),
      log_writer_(deps.log_plugin, deps.log, [this](LogJob* job) { inbox_.Push(job); }),
      longest_turn_(deps.metrics, thread_cpu_ns),
      frames_([this](const IncomingFrames::Frame& frame) { OnFrame(frame); }) {
  threads_ = std::make_unique<Threads>(&inbox_, &log_writer_);
  deps_.executor = threads_.get();
  core_ = std::make_unique<Core>(std::move(config), deps_, &inbox_);
  core_->SetLoading(true);
  is_timed_.store(core_->WantsRequestTimes());
  sink_.size = sizeof sink_;
  sink_.self = this;
  sink_.frames = &Node::OnFrames;
  sink_.peer_state = &Node::OnPeerState;
}

Node::~Node() { Stop(); }

bool Node::Start(std::string* error) {
  // The caller stops the plugins after a failure, so no lane may call them any more.
  absl::Cleanup stop_lanes = [this] { threads_->Stop(); };
  if (!core_->Recover(error)) return false;
  std::vector<const char*> urls;
  for (const std::string& url : listen_urls_) urls.push_back(url.c_str());
  kw_error failure{};
  failure.size = sizeof failure;
  if (deps_.transport->listen(deps_.transport_plugin, core_->member_id(), token_.c_str(), urls.data(),
                              urls.size(), &sink_, &failure) != KW_OK) {
    *error = failure.text;
    return false;
  }
  std::move(stop_lanes).Cancel();
  running_.store(true);
  started_empty_ = core_->member_id() == 0;
  core_->SetLoading(false);
  tick_due_ns_ = clock_->MonoNs() + tick_ns_;
  thread_ = std::thread([this] { Run(); });
  return true;
}

void Node::Run() {
  pthread_setname_np(pthread_self(), "kw-core");
  thread_role = ThreadRole::kCore;
  core_->Begin(clock_->MonoNs());
  bool more = true;
  while (running_.load(std::memory_order_acquire)) {
    frames_.BeginTurn();
    if (frames_.is_waiting()) Post([this] { frames_.DeliverWaiting(); });
    if (!more) WaitForWork();
    const uint64_t begin_ns = clock_->MonoNs();
    if (begin_ns >= tick_due_ns_) {  // The tick follows the frames that have already arrived.
      tick_due_ns_ = UINT64_MAX;
      Post([this] { Tick(); });
    }
    more = core_->Turn(begin_ns);
    longest_turn_.Note(begin_ns, clock_->MonoNs());
    const bool is_timed = core_->WantsRequestTimes();
    if (is_timed != is_timed_.load(std::memory_order_relaxed)) is_timed_.store(is_timed);
    if (core_->failed() && !failed_.exchange(true, std::memory_order_release)) on_failure_();
    may_stop_.store(core_->may_stop(), std::memory_order_release);
    handed_over_.store(core_->handed_over(), std::memory_order_release);
  }
  core_->Finish();
}

void Node::WaitForWork() {
  const uint64_t work_due_ns = core_->due_ns(), now_ns = clock_->MonoNs();
  const uint64_t due_ns = work_due_ns == 0 ? tick_due_ns_ : std::min(work_due_ns, tick_due_ns_);
  if (now_ns >= due_ns) return;
  // A deferred message waits for the next tick at the longest.
  const bool may_defer = core_->raft() != nullptr && work_due_ns == 0;
  inbox_.WaitFor(due_ns - now_ns, may_defer ? ToTopic(core_->raft()->FindDeferrableKind()) : Inbox::kNoTopic);
}

// The transport measures all the time; what it has measured since the last look counts.
void Node::NoteRoundTrips() {
  for (const auto& [id, member] : core_->membership().members()) {
    kw_transport_stats stats{};
    if (deps_.transport->stats(deps_.transport_plugin, id, &stats) != KW_OK) continue;
    if (std::exchange(round_trips_ns_[id], stats.round_trip_ns) == stats.round_trip_ns) continue;
    deps_.metrics
        ->Histogram("etcd_network_peer_round_trip_time_seconds", "Round-trip time between members.",
                    {{"To", HexId(id)}})
        .ObserveNs(stats.round_trip_ns);
  }
}

void Node::Tick() {
  core_->Tick();
  NoteRoundTrips();
  tick_due_ns_ = clock_->MonoNs() + tick_ns_;
}

// ---- stop ----------------------------------------------------------------------------------------

void Node::HandOver(uint64_t timeout_ms) {
  if (!running_.load() || failed()) return;
  Post([this] { core_->BeginShutdown(); });
  const uint64_t deadline_ns = clock_->MonoNs() + timeout_ms * 1'000'000;
  // The core says when it is done; look every few milliseconds, since this happens once.
  while (clock_->MonoNs() < deadline_ns && !failed()) {
    Timer pause(clock_, [] {});
    pause.Start(2'000'000);
    pause.Wait();
    if (handed_over_.load(std::memory_order_acquire)) return;
  }
}

void Node::Stop() {
  if (!running_.exchange(false)) return;
  Post([] {});  // Wakes the core.
  thread_.join();
  threads_->Stop();  // Executes what is left, the last engine write among it.
  // Completions that came too late for the core, and requests: answered, freed.
  while (InboxNode* node = inbox_.Take()) {
    while (node != nullptr) {
      InboxNode* next = node->next;
      switch (static_cast<InboxKind>(node->kind)) {
        case InboxKind::kRequest: {
          auto* request =
              reinterpret_cast<kw_request*>(reinterpret_cast<char*>(node) - offsetof(kw_request, kernel));
          kw_error error{};
          error.size = sizeof error;
          error.code = KW_UNAVAILABLE;
          error.detail = KW_DETAIL_STOPPED;
          request->done(request, KW_UNAVAILABLE, &error, nullptr);
          break;
        }
        case InboxKind::kJob: {
          std::unique_ptr<Job> job(static_cast<Job*>(node));
          job->Complete();
          break;
        }
        case InboxKind::kCommand:
        case InboxKind::kClientCommand:
          delete static_cast<Command*>(node);
          break;
      }
      node = next;
    }
  }
}

// ---- what arrives --------------------------------------------------------------------------------

void Node::Submit(kw_request* const* requests, size_t count) {
  const uint64_t now_ns = is_timed_.load(std::memory_order_relaxed) ? clock_->MonoNs() : 0;
  InboxNode *first = nullptr, *last = nullptr;
  for (size_t i = 0; i < count; ++i) {
    static_assert(sizeof(InboxNode) <= kSubmittedAt * sizeof(requests[i]->kernel[0]));
    requests[i]->kernel[kSubmittedAt] = TakeArrival(requests[i], now_ns);
    auto* node = new (static_cast<void*>(requests[i]->kernel)) InboxNode;
    node->kind = static_cast<uint64_t>(InboxKind::kRequest);
    node->next = std::exchange(last, node);
    if (first == nullptr) first = node;
  }
  if (first != nullptr) inbox_.Push(first, last);
}

void Node::Refuse(kw_request* request, Outcome outcome, std::string text) {
  const uint64_t arrived_ns = TakeArrival(request, 0);
  std::ranges::fill(request->kernel, 0);
  request->kernel[kSubmittedAt] = arrived_ns;
  auto refuse = [this, request, outcome, text = std::move(text)] { core_->Refuse(request, outcome, text); };
  inbox_.Push(new Command(std::move(refuse), InboxKind::kClientCommand));
}

void Node::WatchOpen(uint64_t id, const kw_watch& watch) {
  std::string caller(ToView(watch.caller.name)), address(AddressAndTraceOf(watch.caller)),
      key(ToView(watch.key)), end(ToView(watch.end));
  // In order with requests: a watch from now on has the writes that are submitted after it.
  auto open = [this, id, copy = kw_watch(watch), caller = std::move(caller), address = std::move(address),
               key = std::move(key), end = std::move(end)]() mutable {
    copy.caller.name = ToSlice(caller);
    copy.caller.address.ptr = ToSlice(address).ptr;
    copy.key = ToSlice(key);
    copy.end = ToSlice(end);
    core_->OpenWatch(id, copy);
  };
  inbox_.Push(new Command(std::move(open), InboxKind::kClientCommand));
}

void Node::WatchCredit(uint64_t id, uint64_t bytes) {
  watch_calls_.Add([this, id, bytes] { core_->watches().Credit(id, bytes); });
}

void Node::WatchPause(uint64_t id) {
  watch_calls_.Add([this, id] { core_->watches().hub().WithholdCredit(id, kPausedWatchCredit); });
}

void Node::WatchProgress(const kw_watch_sink* sink, const uint64_t* ids, size_t count, void* ctx) {
  watch_calls_.Add([this, sink, ctx, list = std::vector<uint64_t>(ids, ids + count)] {
    core_->watches().Progress(sink, list.data(), list.size(), ctx);
  });
}

void Node::WatchClose(uint64_t id, Outcome outcome) {
  watch_calls_.Add([this, id, outcome] { core_->watches().Close(id, outcome); });
}

void Node::OnFrames(void* self, const kw_frame* frames, size_t count) {
  Node* node = static_cast<Node*>(self);
  std::vector<IncomingFrames::Frame> copies;
  copies.reserve(count);
  for (const kw_frame& frame : std::span(frames, count)) {
    const size_t bytes = frame.head.len + frame.body.len;
    std::atomic<uint64_t>& held = node->FrameBytesOf(frame.lane);
    if (held.fetch_add(bytes) + bytes > kInboxFrameBytesMax) {
      held.fetch_sub(bytes);
      continue;
    }
    std::string& copy = copies.emplace_back(IncomingFrames::Frame{frame.peer, frame.lane, {}}).bytes;
    copy.reserve(bytes);
    copy.append(ToView(frame.head));
    copy.append(ToView(frame.body));
  }
  if (copies.empty()) return;
  const Inbox::Topic topic = copies.size() == 1 ? FindTopic(copies.front().bytes) : Inbox::kNoTopic;
  auto deliver = [node, copies = std::move(copies)]() mutable {
    for (IncomingFrames::Frame& frame : copies) node->frames_.Add(std::move(frame));
  };
  node->inbox_.Push(new Command(std::move(deliver)), topic);
}

void Node::OnFrame(const IncomingFrames::Frame& frame) {
  if (frame.peer_state.has_value()) return core_->OnPeerState(frame.peer, *frame.peer_state);
  FrameBytesOf(frame.lane).fetch_sub(frame.bytes.size());
  core_->OnFrame(frame.peer, frame.bytes);
}

void Node::OnPeerState(void* self, uint64_t peer, uint32_t state, kw_slice) {
  Node* node = static_cast<Node*>(self);
  node->Post([node, peer, state] { node->frames_.AddPeerState(peer, state); });
}

}  // namespace keyway::core
