// SPDX-License-Identifier: Apache-2.0
//
// The I/O thread: its life, its tables of connections, and what other threads hand to it.
#include "io.h"

#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <set>
#include <utility>

#include "connection_probe.h"
#include "dialer.h"
#include "inbound.h"
#include "keyway/resolve.hpp"
#include "tls_socket/tls_socket.h"

namespace keyway::transport_tcp {
namespace {

bool HasClearTextUrl(const std::vector<Url>& urls) { return !std::ranges::all_of(urls, &Url::is_tls); }

}  // namespace

Io::Io(const kw_host* host, const kw_clock* clock, const Options& options)
    : host_(host),
      options_(options),
      maybe_identity_(static_cast<const kw_identity*>(host->get(host, KW_IDENTITY))),
      log_(host),
      loop_(host, clock),
      tls_client_(host, maybe_identity_, "peer-client"),
      tls_server_(host, maybe_identity_, "peer-server", &tls_socket::PreferAes128) {}

Io::~Io() { Stop(); }

void Io::MakeMetrics() {
  for (size_t i = 0; i < tls::kRefusalCount; ++i) {
    refusals_[i] = Counter(host_, "keyway_tls_refusals_total", "Connections refused for their certificate.",
                           {{"port", "peer"}, {"reason", tls::kRefusalNames[i]}});
  }
  evictions_ = Counter(host_, "keyway_tls_handshakes_evicted_total",
                       "Unfinished TLS handshakes that were closed to admit newer ones.", {{"port", "peer"}});
  clear_text_peers_ = Gauge(host_, "keyway_tls_peer_exemptions",
                            "Members with which clear text is allowed despite an https:// URL or port.");
}

bool Io::Open(std::string* error) {
  MakeMetrics();
  if (!loop_.Open()) {
    *error = "epoll: out of file descriptors";
    return false;
  }
  return true;
}

int Io::dead_after_ms() const {
  return static_cast<int>(
      std::clamp<uint64_t>(options_.keepalive_interval_ns * 5 / 1'000'000, 1000, 300'000));
}

bool Io::Listen(const std::vector<Url>& urls, std::string* error) {
  const auto resolve = [this](const Url& url, std::string* why) {
    return ResolveHost(url.host, url.port, why, options_.name_servers.c_str());
  };
  std::vector<ListenAddress> plan;
  if (!PlanListeners(urls, resolve, &plan, error)) return false;
  for (const ListenAddress& planned : plan) {
    if (OpenListeners(planned, error) || planned.is_optional) continue;
    *error = "cannot listen on " + planned.url.text + ": " + *error;
    return false;
  }
  return plan.empty() || !listeners_.empty();
}

bool Io::OpenListeners(const ListenAddress& planned, std::string* error) {
  const Url& url = planned.url;
  if (url.is_tls) {
    // Told now, rather than at the first connection.
    if (NewTlsSession(&tls_server_, "", error) == nullptr) return false;
    uses_tls_ = true;
  }
  std::vector<Address> addresses = {planned.address};
  if (planned.is_wildcard) NumericAddress(Url{.host = "::", .port = url.port}, &addresses.emplace_back());
  for (const Address& address : addresses) {
    const int fd = OpenListener(address, error);
    if (fd >= 0) {
      listeners_.push_back(std::make_unique<Listener>(this, fd, url.is_tls, url.is_unix ? url.host : ""));
      continue;
    }
    // On a machine without IPv6, a wildcard listener has IPv4 only.
    if (planned.is_wildcard && address.storage.ss_family == AF_INET6 && fd != -EADDRINUSE) continue;
    *error = address.ToString() + ": " + *error;
    return false;
  }
  return true;
}

void Io::Run(uint64_t self_id, ClusterToken token, const kw_transport_sink* sink) {
  self_id_ = self_id;
  token_ = std::move(token);
  sink_ = sink;
  last_arrival_ = loop_.ReadClock();  // No number is one that an earlier process has given.
  // Certificates are checked against the peers' hosts, so TLS connections stay in the backlog until ApplyPeers().
  for (const auto& listener : listeners_) {
    if (!listener->is_tls()) listener->Start();
  }
  thread_ = std::thread([this] { ThreadMain(); });
}

void Io::Stop() {
  if (thread_.joinable()) {
    {
      std::lock_guard lock(mutex_);
      stopping_ = true;
    }
    loop_.Wake();
    thread_.join();
  }
  listeners_.clear();
  certificate_checks_.AwaitCompletions();
}

void Io::PostPeers(Plan plan) {
  {
    std::lock_guard lock(mutex_);
    posted_ = std::move(plan);
  }
  loop_.Wake();
}

void Io::ThreadMain() {
  pthread_setname_np(pthread_self(), "kw-tcp");
  RefreshTls(loop_.now_ns());
  while (true) {
    handshake_steps_left_ = kHandshakeStepsPerTurn;
    if (loop_.Poll()) OnTime();
    {
      std::lock_guard lock(mutex_);
      if (stopping_) break;
    }
    TakePosts();
  }
  probes_.clear();
  dialers_.clear();
  inbounds_.clear();
}

void Io::TakePosts() {
  std::optional<Plan> plan;
  {
    std::lock_guard lock(mutex_);
    plan.swap(posted_);
  }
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
    probes_.erase(it->first);
    it = dialers_.erase(it);
  }
  const bool is_renamed = std::exchange(self_id_, plan.self_id) != plan.self_id;
  for (const auto& listener : listeners_) {
    if (listener->is_tls() && !expected_.has_value()) listener->Start();
  }
  expected_ = std::move(plan.expected);
  const bool lacks_certificates = LacksCertificates();
  uint64_t exemptions = 0;
  for (auto& planned : plan.peers) {
    // A member that has both kinds of URL is dialed at the one that is meant for clear text.
    const bool is_downgraded = lacks_certificates && !HasClearTextUrl(planned.urls);
    const bool is_exempt = is_downgraded || (HasOnlyTlsPorts() && HasClearTextUrl(planned.urls));
    if (is_exempt && !planned.urls.empty() && planned.peer->id < KW_PEER_ALIAS_MIN) ++exemptions;
    if (is_downgraded) {
      for (Url& url : planned.urls) url.is_tls = false;
    }
    auto& dialers = dialers_[planned.peer->id];
    if (is_renamed) dialers.Each([](Dialer& dialer) { dialer.Restart(); });
    for (const Url& url : planned.urls) uses_tls_ |= url.is_tls;
    dialers.SetUrls(std::move(planned.urls), [&] { return std::make_unique<Dialer>(this, planned.peer); });
    if (planned.peer->id < KW_PEER_ALIAS_MIN && self_id_ != 0 && !probes_.contains(planned.peer->id))
      probes_[planned.peer->id] = std::make_unique<ConnectionProbe>(this, planned.peer);
  }
  clear_text_peers_.Set(exemptions);
  RefreshTls(loop_.now_ns());
  // A member that is known only now, or has other addresses, may have shown a certificate of another.
  for (auto it = inbounds_.begin(); it != inbounds_.end();) {
    Inbound* inbound = (it++)->first;
    if (inbound->is_greeted()) inbound->CheckName();
  }
}

// A member that has ever had certificates, or that has a TLS port, never falls back to clear text.
bool Io::LacksCertificates() const {
  const auto is_tls = [](const std::unique_ptr<Listener>& listener) { return listener->is_tls(); };
  std::string ignored;
  return tls_client_.generation() == 0 && std::ranges::none_of(listeners_, is_tls) &&
         !tls_client_.HasMaterial(&ignored);
}

bool Io::MayUseClearText(uint64_t sender) const {
  if (const auto dialer = dialers_.find(sender); dialer != dialers_.end()) {
    return sender < KW_PEER_ALIAS_MIN && HasClearTextUrl(dialer->second.urls());
  }
  return self_id_ == 0 && expected_.has_value() && HasClearTextUrl(*expected_);
}

bool Io::HasClearTextPeers() const {
  return MayUseClearText(0) ||
         std::ranges::any_of(dialers_, [this](const auto& item) { return MayUseClearText(item.first); });
}

bool Io::HasOnlyTlsPorts() const {
  return !listeners_.empty() && std::ranges::all_of(listeners_, &Listener::is_tls);
}

void Io::NoteClearText(uint64_t peer) const {
  log_.Write(KW_LOG_WARN, "peer_not_encrypted",
             {{"peer", Hex(peer)},
              {"remedy", "give every member a peer certificate, and an https:// URL with `keywayctl member update`"}});
}

void Io::OnTime() {
  const uint64_t now = loop_.now_ns();
  RefreshTls(now);
  for (const auto& listener : listeners_) listener->OnTime(now);
  for (const auto& [id, dialers] : dialers_) dialers.Each([&](Dialer& dialer) { dialer.OnTime(now); });
  for (const auto& [id, probe] : probes_) {
    probe->OnTime(now);
    probe->ProbeIfDue(*dialers_.at(id).operator->(), probes_.size(), now);
  }
  for (auto it = inbounds_.begin(); it != inbounds_.end();) {
    Inbound* inbound = (it++)->first;  // It may end, and leave the table.
    inbound->OnTime(now);
  }
}

void Io::OnAccepted(int fd, bool is_tls) {
  const std::string address = PeerAddress(fd);
  tls::SessionPtr ssl;
  std::string error;
  // The oldest of those that have not greeted is the least likely to be a member.
  if (half_open_ >= kHalfOpenMax) EvictHalfOpen();
  if (is_tls) ssl = NewTlsSession(&tls_server_, "", &error);
  if (is_tls && ssl == nullptr) {
    NoteRejected(address, error);
    close(fd);
    return;
  }
  TuneSocket(fd, dead_after_ms());
  auto inbound =
      std::make_unique<Inbound>(this, std::make_unique<Stream>(fd, std::move(ssl)), address, ++last_arrival_);
  Inbound* key = inbound.get();
  loop_.Add(fd, EPOLLIN | EPOLLRDHUP, key);
  inbounds_[key] = std::move(inbound);
  ++half_open_;
}

bool Io::IsReachedElsewhere(const Dialer* dialer) const {
  return dialers_.at(dialer->peer()->id).IsOtherUp(dialer);
}

void Io::TakeOver(const Dialer* dialer) {
  std::unique_ptr<Dialer> old = dialers_.at(dialer->peer()->id).TakeOver(dialer);
  if (old == nullptr) return;
  old->CloseStream();
  loop_.Retire(std::move(old));
}

void Io::OnGreeted(Inbound* inbound) {
  --half_open_;
  EvictStranger();
  const auto dialer = dialers_.find(inbound->peer());
  if (dialer == dialers_.end()) return;
  dialer->second.Each([](Dialer& each) { each.OnInboundGreeted(); });
  if (dialer->second->number() != 0) inbound->TellMine(dialer->second->number());
}

void Io::TellMine(uint64_t peer, uint64_t number) {
  for (auto it = inbounds_.begin(); it != inbounds_.end();) {
    Inbound* inbound = (it++)->first;  // It may end, and leave the table.
    if (inbound->peer() == peer) inbound->TellMine(number);
  }
}

void Io::OnMine(uint64_t peer, uint64_t number) {
  for (const auto& [inbound, owner] : inbounds_) {
    if (inbound->peer() != peer || inbound->arrival() != number || inbound->is_of_peer()) continue;
    if (Inbound* old = FindInbound(peer); old != nullptr) {
      log_.Write(KW_LOG_INFO, "peer_replaced",
                 {{"peer", Hex(peer)}, {"address", inbound->address()}, {"old", old->address()}});
      old->Evict();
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
    if (inbound->peer() == peer) inbound->Evict();
  }
}

// These connections were accepted with a token that has since been replaced.
void Io::EvictGreeted() {
  for (auto it = inbounds_.begin(); it != inbounds_.end();) {
    Inbound* inbound = (it++)->first;  // Evict() removes it from the table.
    if (inbound->is_greeted()) inbound->Evict();
  }
}

bool Io::AdmitToken(std::string_view token) {
  if (token_.Matches(token)) return true;
  if (!token_.Adopt(token)) return false;
  EvictGreeted();
  return true;
}

void Io::OnTokenAccepted(uint64_t peer) {
  if (token_.Confirm(peer)) EvictGreeted();
  const std::string error = token_.Save();
  if (!error.empty()) log_.Write(KW_LOG_ERROR, "token_not_saved", {{"reason", error}});
}

void Io::OnInboundEnded(Inbound* inbound, bool by_peer) {
  const auto found = inbounds_.find(inbound);
  if (found == inbounds_.end()) return;
  loop_.Retire(std::move(found->second));
  inbounds_.erase(found);
  if (!inbound->is_greeted()) --half_open_;
  if (!by_peer || !inbound->is_of_peer()) return;
  const auto dialer = dialers_.find(inbound->peer());
  if (dialer != dialers_.end()) dialer->second->OnInboundLost();
}

Peer* Io::FindPeer(uint64_t id) const {
  const auto found = dialers_.find(id);
  return found == dialers_.end() ? nullptr : found->second->peer();
}

void Io::NoteRejected(const std::string& address, const std::string& reason) {
  ++rejected_;
  if (!rejected_muffler_.Allow(loop_.now_ns())) return;
  log_.Write(KW_LOG_WARN, "connection_rejected",
             {{"address", address},
              {"reason", reason},
              {"total", std::to_string(rejected_)},
              {"suppressed", std::to_string(rejected_muffler_.TakeSuppressed())}});
}

void Io::NoteRefused(const std::string& address, tls::Refusal refusal, const std::string& text) {
  const auto index = static_cast<size_t>(refusal);
  refusals_[index].Add(1);
  if (!refusal_mufflers_[index].Allow(loop_.now_ns())) return;
  log_.Write(KW_LOG_WARN, "connection_rejected",
             {{"address", address},
              {"reason", tls::Name(refusal)},
              {"detail", text},
              {"suppressed", std::to_string(refusal_mufflers_[index].TakeSuppressed())}});
}

std::string Io::NameMismatch(uint64_t id, const tls::Evidence& shown, const std::string& address) const {
  if (shown.leaf.empty()) return "";
  const auto dialer = dialers_.find(id);
  const bool is_peer = dialer != dialers_.end();
  if (!is_peer && expected_->empty()) return "";
  const tls::X509Ptr leaf = tls::LeafOf(shown);
  if (leaf != nullptr && tls::IsExemptFromNameCheck(options_.peer_name_check, leaf.get(), address)) return "";
  std::string hosts;
  for (const Url& url : is_peer ? dialer->second.urls() : *expected_) {
    if (url.is_unix && !url.is_tls) continue;
    const std::string host = FindCertificateHost(url);
    if (leaf != nullptr && tls::IsFor(leaf.get(), host)) return "";
    hosts += (hosts.empty() ? "" : ", ") + host;
  }
  return tls::Describe(leaf.get()) + ", has no SAN for a host of " +
         (is_peer ? "member " + Hex(id) : "any configured member") + " (" +
         (hosts.empty() ? "no host is known" : hosts) + ")";
}

void Io::EvictHalfOpen() {
  Inbound* oldest = nullptr;
  for (const auto& [inbound, owner] : inbounds_) {
    if (inbound->is_greeted()) continue;
    if (oldest == nullptr || inbound->arrival() < oldest->arrival()) oldest = inbound;
  }
  if (oldest == nullptr) return;
  evictions_.Add(1);
  oldest->Evict();
}

// The same for those that have greeted and are not known to be peers. A peer is known as soon as both sides
// have dialled, another member has said at once who it is, and both dial again.
void Io::EvictStranger() {
  Inbound* oldest = nullptr;
  size_t count = 0;
  for (const auto& [inbound, owner] : inbounds_) {
    if (!inbound->is_greeted() || inbound->is_of_peer()) continue;
    ++count;
    if (oldest == nullptr || inbound->arrival() < oldest->arrival()) oldest = inbound;
  }
  if (count <= kStrangersMax + dialers_.size()) return;
  NoteRejected(oldest->address(), "too many connections from senders that are not known members");
  oldest->Evict();
}

// Takes over new material, and has the certificates of open connections judged by it.
void Io::RefreshTls(uint64_t now_ns) {
  if (!uses_tls_) return;
  if (now_ns < next_refresh_ns_) return loop_.NoteDeadline(next_refresh_ns_);
  next_refresh_ns_ = now_ns + kTlsRefreshNs;
  loop_.NoteDeadline(next_refresh_ns_);
  for (tls::Role* role : {&tls_server_, &tls_client_}) {
    const uint64_t before = role->generation();
    std::string error;
    if (!role->Refresh(&error)) {
      if (refresh_muffler_.Allow(now_ns)) {
        log_.Write(KW_LOG_ERROR, "tls_refresh_failed", {{"reason", error}});
      }
      continue;
    }
    if (before == 0 || role->generation() == before) continue;
    if (role == &tls_client_) {
      for (const auto& [id, dialer] : dialers_) dialer->Reauthenticate();
      continue;
    }
    for (auto it = inbounds_.begin(); it != inbounds_.end();) {
      Inbound* inbound = (it++)->first;  // It may end, and leave the table.
      inbound->Reauthenticate();
    }
  }
}

uint64_t Io::Authenticate(const tls::Evidence& shown, const std::string& address, Authenticated done) {
  if (shown.leaf.empty()) {
    done("", "");
    return 0;
  }
  auto count_refusal = [this, address, next = std::move(done)](std::string principal, const std::string& error) {
    constexpr size_t kReasonAt = peer_transport::CertificateChecks::kErrorPrefix.size();
    if (!error.empty()) NoteRefused(address, tls::RefusalOfText(error.substr(kReasonAt)), error);
    next(std::move(principal), error);
  };
  return certificate_checks_.Start(shown.leaf, shown.chain, address, std::move(count_refusal));
}

}  // namespace keyway::transport_tcp
