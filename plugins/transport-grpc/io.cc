// SPDX-License-Identifier: Apache-2.0
//
// The I/O thread: its life, its tables of connections, and what other threads hand to it.
#include "io.h"

#include <grpc/support/time.h>
#include <pthread.h>

#include <algorithm>
#include <set>
#include <utility>

#include "dialer.h"
#include "grpc_values.h"
#include "inbound.h"

namespace keyway::transport_grpc {
namespace {

constexpr size_t kQuotaBytes = 256u << 20;
constexpr int kStreamWindowBytes = 4 << 20;
constexpr uint64_t kTlsCheckNs = 1'000'000'000;

}  // namespace

Io::Io(const kw_host* host, const Options& options)
    : host_(host),
      options_(options),
      maybe_identity_(HostService<kw_identity>(host, KW_IDENTITY)),
      log_(host),
      clock_(host),
      tls_client_(host, maybe_identity_, "peer-client"),
      tls_server_(host, maybe_identity_, "peer-server"),
      quota_(grpc_resource_quota_create("keyway-transport")),
      queue_(std::make_unique<grpc::CompletionQueue>()),
      alarm_(std::make_unique<grpc::Alarm>()) {
  grpc_resource_quota_resize(quota_, kQuotaBytes);
  server_ = std::make_unique<Server>(this);
}

Io::~Io() {
  Stop();
  grpc_resource_quota_unref(quota_);
}

std::vector<grpc_arg> Io::CommonArguments() const {
  const int interval_ms = static_cast<int>(options_.keepalive_interval_ns / 1'000'000);
  std::vector<grpc_arg> args = {
      Number(GRPC_ARG_MAX_RECEIVE_MESSAGE_LENGTH, static_cast<int>(kMessageBytesMax)),
      Number(GRPC_ARG_MAX_SEND_MESSAGE_LENGTH, -1),
      // A host that vanished is noticed after five intervals.
      Number(GRPC_ARG_KEEPALIVE_TIME_MS, interval_ms),
      Number(GRPC_ARG_KEEPALIVE_TIMEOUT_MS, 4 * interval_ms),
      Number(GRPC_ARG_KEEPALIVE_PERMIT_WITHOUT_CALLS, 0),
      Number(GRPC_ARG_HTTP2_MAX_PINGS_WITHOUT_DATA, 0),
      Number(GRPC_ARG_HTTP2_STREAM_LOOKAHEAD_BYTES, kStreamWindowBytes),
      Number(GRPC_ARG_HTTP2_BDP_PROBE, 0),
      Number(GRPC_ARG_ENABLE_PER_MESSAGE_COMPRESSION, 0),
      Number(GRPC_ARG_ENABLE_PER_MESSAGE_DECOMPRESSION, 0),
      Number(GRPC_ARG_ENABLE_CENSUS, 0),
      Number(GRPC_ARG_ENABLE_CHANNELZ, 0),
  };
  grpc_arg quota = {};
  quota.type = GRPC_ARG_POINTER;
  quota.key = const_cast<char*>(GRPC_ARG_RESOURCE_QUOTA);
  quota.value.pointer.p = quota_;
  quota.value.pointer.vtable = grpc_resource_quota_arg_vtable();
  args.push_back(quota);
  return args;
}

bool Io::Listen(const std::vector<keyway::Url>& urls, std::string* error) {
  return server_->Listen(urls, error);
}

void Io::Run(uint64_t self_id, std::string token, const kw_transport_sink* sink) {
  self_id_ = self_id;
  token_ = std::move(token);
  sink_ = sink;
  last_arrival_ = now_ns();  // No number is one that an earlier process has given.
  thread_ = std::thread([this] { ThreadMain(); });
}

void Io::Stop() {
  if (queue_ == nullptr) return;
  if (thread_.joinable()) {
    {
      std::lock_guard lock(mutex_);
      must_stop_ = true;
      Wake();  // Under the lock: once [io] has seen the stop, it shuts the queue down.
    }
    thread_.join();
  } else {
    Drain();  // Never ran.
  }
  server_.reset();
  alarm_.reset();
  queue_.reset();
}

void Io::Wake() {
  if (!is_waking_.exchange(true))
    alarm_->Set(queue_.get(), gpr_inf_past(GPR_CLOCK_MONOTONIC), static_cast<Tag*>(&wake_tag_));
}

void Io::PostPeers(Plan plan) {
  {
    std::lock_guard lock(mutex_);
    posted_ = std::move(plan);
  }
  Wake();
}

void Io::ThreadMain() {
  pthread_setname_np(pthread_self(), "kw-grpc");
  server_->Run();
  while (!is_stopping_) {
    const uint64_t now = now_ns();
    if (now >= due_ns_) {
      due_ns_ = kNever;
      OnTime(now);
      retired_.clear();
    }
    Next(due_ns_);
    retired_.clear();
  }
  dialers_.clear();
  inbounds_.clear();
  retired_.clear();
  Drain();
}

// Handles one event. False: the queue is shut down and empty.
bool Io::Next(uint64_t until_ns) {
  gpr_timespec deadline = gpr_inf_future(GPR_CLOCK_MONOTONIC);
  if (until_ns != kNever) {
    const uint64_t now = now_ns();
    const uint64_t left = until_ns > now ? until_ns - now : 0;
    deadline = gpr_time_add(gpr_now(GPR_CLOCK_MONOTONIC),
                            gpr_time_from_nanos(static_cast<int64_t>(left), GPR_TIMESPAN));
  }
  const grpc_event event = grpc_completion_queue_next(queue(), deadline, nullptr);
  if (event.type == GRPC_OP_COMPLETE) {
    void* tag = nullptr;
    bool ok = event.success != 0;
    static_cast<grpc::internal::CompletionQueueTag*>(event.tag)->FinalizeResult(&tag, &ok);
    static_cast<Tag*>(tag)->Complete(ok);
  }
  return event.type != GRPC_QUEUE_SHUTDOWN;
}

// Ends what is left of gRPC's, once the tables are empty.
void Io::Drain() {
  server_->ShutDown();
  while (!server_->IsIdle() || stream_count_ > 0) Next(kNever);
  certificate_checks_.AwaitCompletions();
  grpc_completion_queue_shutdown(queue());
  while (Next(kNever)) {
  }
}

void Io::OnWake() {
  is_waking_.store(false);
  std::optional<Plan> plan;
  {
    std::lock_guard lock(mutex_);
    is_stopping_ = must_stop_;
    if (is_stopping_) return;
    plan.swap(posted_);
  }
  for (const auto& [id, dialer] : dialers_) dialer->Pump();
  if (plan.has_value()) ApplyPeers(std::move(*plan));
  certificate_checks_.DeliverResults();
}

void Io::ApplyPeers(Plan plan) {
  // Who was removed and named again since the last plan is another one.
  std::set<const Peer*> wanted;
  for (const auto& planned : plan.peers) wanted.insert(planned.peer.get());
  for (auto it = dialers_.begin(); it != dialers_.end();) {
    if (wanted.count(it->second->peer()) != 0) {
      ++it;
      continue;
    }
    EndInbounds(it->first);
    it = dialers_.erase(it);
  }
  const bool is_renamed = std::exchange(self_id_, plan.self_id) != plan.self_id;
  const bool is_first_plan = !knows_peers();
  expected_ = std::move(plan.expected);
  for (auto& planned : plan.peers) {
    auto& dialers = dialers_[planned.peer->id];
    if (is_renamed) dialers.Each([](Dialer& dialer) { dialer.Restart(); });
    dialers.SetUrls(std::move(planned.urls), [&] { return std::make_unique<Dialer>(this, planned.peer); });
  }
  for (auto it = inbounds_.begin(); it != inbounds_.end();) {
    Inbound* inbound = (it++)->first;  // It may end, and leave the table.
    is_first_plan ? inbound->CheckAgain() : inbound->CheckName();
  }
}

void Io::OnTime(uint64_t now) {
  if (now >= tls_check_ns_) {
    tls_check_ns_ = now + kTlsCheckNs;
    CheckMaterial();
  }
  NoteDeadline(tls_check_ns_);
  for (const auto& [id, dialers] : dialers_) dialers.Each([&](Dialer& dialer) { dialer.OnTime(now); });
  for (auto it = inbounds_.begin(); it != inbounds_.end();) {
    Inbound* inbound = (it++)->first;  // It may end, and leave the table.
    inbound->OnTime(now);
  }
}

void Io::WatchTls() {
  if (tls_check_ns_ != kNever) return;
  tls_check_ns_ = now_ns() + kTlsCheckNs;
  NoteDeadline(tls_check_ns_);
}

// Looks for new material. Connections stay, if their certificates are good by it.
void Io::CheckMaterial() {
  TlsRole* const roles[] = {&tls_client_, &tls_server_};
  bool has_moved[2] = {false, false};
  for (size_t i = 0; i < 2; ++i) {
    if (roles[i]->current() == nullptr) continue;  // Not used.
    std::string error;
    const std::shared_ptr<const Material> material = roles[i]->Refresh(&error);
    if (!error.empty() && error != tls_error_) log_.Warn("tls_material_refused", {{"reason", error}});
    if (!error.empty()) tls_error_ = error;
    const uint64_t old = std::exchange(tls_generations_[i], material->generation);
    has_moved[i] = old != material->generation;
  }
  if (has_moved[0]) {
    for (const auto& [id, dialers] : dialers_) dialers.Each([](Dialer& dialer) { dialer.CheckAgain(); });
  }
  for (auto it = inbounds_.begin(); has_moved[1] && it != inbounds_.end();) {
    Inbound* inbound = (it++)->first;
    inbound->CheckAgain();
  }
}

void Io::OnCall(Stream* stream, const Hello& hello) {
  const std::string address = PlainAddress(stream->Peer());
  if (hello.lane >= std::size(kPaths)) {
    NoteRejected(address, "call to an unknown gRPC service");
    stream->Refuse(GRPC_STATUS_UNIMPLEMENTED, "this port is for members of a Keyway cluster");
    return stream->Release();
  }
  if (stream_count_ > kStreamsMax) {
    NoteRejected(address, "too many connections");
    stream->Refuse(GRPC_STATUS_RESOURCE_EXHAUSTED, "too many connections");
    return stream->Release();
  }
  if (hello.lane == KW_LANE_BULK) {
    for (const auto& [inbound, owned] : inbounds_) {
      if (inbound->TakeBulk(stream, hello)) return;
    }
    stream->Refuse(GRPC_STATUS_FAILED_PRECONDITION, "the bulk stream has no matching control stream");
    return stream->Release();
  }
  auto inbound = std::make_unique<Inbound>(this, stream, address, ++last_arrival_);
  Inbound* const key = inbound.get();
  inbounds_[key] = std::move(inbound);
  key->Greet(hello);
  EvictStranger();
}

// The oldest goes. A peer is known as soon as both sides have dialled, another member has said at once who it
// is, and both dial again.
void Io::EvictStranger() {
  Inbound* oldest = nullptr;
  size_t count = 0;
  for (const auto& [inbound, owner] : inbounds_) {
    if (inbound->is_of_peer()) continue;
    ++count;
    if (oldest == nullptr || inbound->arrival() < oldest->arrival()) oldest = inbound;
  }
  if (count <= kStrangersMax + dialers_.size()) return;
  NoteRejected(oldest->address(), "too many sessions from senders that are not known members");
  OnInboundEnded(oldest, false);
}

bool Io::IsReachedElsewhere(const Dialer* dialer) const {
  return dialers_.at(dialer->peer()->id).IsOtherUp(dialer);
}

void Io::TakeOver(const Dialer* dialer) {
  std::unique_ptr<Dialer> old = dialers_.at(dialer->peer()->id).TakeOver(dialer);
  if (old == nullptr) return;
  old->CloseChannel();
  Retire(std::move(old));
}

void Io::OnGreeted(Inbound* inbound) {
  const auto dialer = dialers_.find(inbound->peer());
  if (dialer == dialers_.end()) return;
  dialer->second.Each([](Dialer& each) { each.OnInboundGreeted(); });
  if (dialer->second->number() != 0) inbound->TellMine(dialer->second->number());
}

void Io::TellMine(uint64_t peer, uint64_t number) {
  for (const auto& [inbound, owner] : inbounds_) {
    if (inbound->peer() == peer) inbound->TellMine(number);
  }
}

void Io::OnMine(uint64_t peer, uint64_t number) {
  for (const auto& [inbound, owner] : inbounds_) {
    if (inbound->peer() != peer || inbound->arrival() != number || inbound->is_of_peer()) continue;
    if (Inbound* old = FindInbound(peer); old != nullptr) {
      log_.Info("peer_replaced",
                {{"peer", Hex(peer)}, {"address", inbound->address()}, {"old", old->address()}});
      OnInboundEnded(old, false);
    }
    return inbound->Believe();
  }
}

// The one that is known to be of the peer; NULL if there is none.
Inbound* Io::FindInbound(uint64_t peer) const {
  for (const auto& [inbound, owner] : inbounds_) {
    if (inbound->is_of_peer() && inbound->peer() == peer) return inbound;
  }
  return nullptr;
}

void Io::EndInbounds(uint64_t peer) {
  for (auto it = inbounds_.begin(); it != inbounds_.end();) {
    Inbound* inbound = (it++)->first;  // It leaves the table.
    if (inbound->peer() == peer) OnInboundEnded(inbound, false);
  }
}

void Io::OnInboundEnded(Inbound* inbound, bool by_peer) {
  const auto found = inbounds_.find(inbound);
  if (found == inbounds_.end()) return;
  inbound->Close();
  Retire(std::move(found->second));
  inbounds_.erase(found);
  if (!by_peer || !inbound->is_of_peer()) return;
  const auto dialer = dialers_.find(inbound->peer());
  if (dialer != dialers_.end()) dialer->second->OnInboundLost();
}

Peer* Io::FindPeer(uint64_t id) const {
  const auto found = dialers_.find(id);
  return found == dialers_.end() ? nullptr : found->second->peer();
}

std::string Io::NameMismatch(uint64_t id, const PeerChain& shown, const std::string& address) const {
  if (shown.empty()) return "";
  if (tls::IsExemptFromNameCheck(options_.peer_name_check, shown.certificates.front().get(), address))
    return "";
  const auto dialer = dialers_.find(id);
  const bool is_peer = dialer != dialers_.end();
  if (!is_peer && expected_->empty()) return "";
  std::string hosts;
  for (const Url& url : is_peer ? dialer->second.urls() : *expected_) {
    if (url.is_unix && !url.is_tls) continue;
    const std::string host = FindCertificateHost(url);
    if (shown.IsFor(host)) return "";
    hosts += (hosts.empty() ? "" : ", ") + host;
  }
  return "name_mismatch: the certificate is for " + shown.Names() + ", but " +
         (is_peer ? "member " + Hex(id) + " is" : "the configured members are") + " at " +
         (hosts.empty() ? "no known host" : hosts);
}

void Io::NoteRejected(const std::string& address, const std::string& reason) {
  ++rejected_;
  if (!rejected_muffler_.Allow(now_ns())) return;
  log_.Warn("connection_rejected", {{"address", address},
                                    {"reason", reason},
                                    {"total", rejected_},
                                    {"suppressed", rejected_muffler_.TakeSuppressed()}});
}

uint64_t Io::Authenticate(const PeerChain& peer, const std::string& address, Authenticated done) {
  if (peer.empty() || maybe_identity_ == nullptr) {
    done("", "");
    return 0;
  }
  return certificate_checks_.Start(peer.LeafDer(), peer.RestDer(), address, std::move(done));
}

}  // namespace keyway::transport_grpc
