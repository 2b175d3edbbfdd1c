// SPDX-License-Identifier: Apache-2.0
//
// @NAME@: an unencrypted TCP transport between members. Each member opens a connection to every peer for
// sending, and receives on the connections that its peers opened. Each connection has a thread.
//
//     handshake   Hello and the cluster token; acknowledged with one byte
//     frame       FrameHead and the payload; a ping is acknowledged with one byte
//
// keyway/transport.h defines each function and its thread.
//
// The transport ignores the member's peer certificates. Data and the cluster token cross the network in clear text,
// and anyone who knows that token can act as a member. All members of a cluster need the same transport.
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <cstring>
#include <deque>
#include <list>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "keyway/crc32c.h"
#include "keyway/entry.hpp"
#include "keyway/plugin.hpp"
#include "keyway/thunk.hpp"
#include "keyway/transport.h"
#include "keyway/url.hpp"

namespace {

using namespace keyway;

constexpr uint64_t kFrameBytesMax = 64 << 20, kQueueBytesMax = 64 << 20, kTokenBytesMax = 4096;
constexpr int kRetryMs = 100;
constexpr timeval kPatience = {1, 0}, kForever = {0, 0};  // Timeouts for the handshake and for everything else.
constexpr int kLostMs = 10'000;                           // Time after which a peer that acknowledges nothing is disconnected.
constexpr uint32_t kPing = 2;                             // A lane number that no real lane has.

struct Hello {
  uint64_t from, token_bytes;
};
struct FrameHead {
  uint32_t crc32c, lane;
  uint64_t from, bytes;
};
struct Wake {
  const int file = ::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  ~Wake() { ::close(file); }
  void Set() const { ::eventfd_write(file, 1); }
};

bool SendAll(int socket, std::string_view bytes) {
  while (!bytes.empty()) {
    const ssize_t count = ::send(socket, bytes.data(), bytes.size(), MSG_NOSIGNAL);
    if (count <= 0) return false;
    bytes.remove_prefix(static_cast<size_t>(count));
  }
  return true;
}
bool ReceiveAll(int socket, void* out, size_t bytes) {
  return bytes == 0 || ::recv(socket, out, bytes, MSG_WAITALL) == static_cast<ssize_t>(bytes);
}

// Parses a URL into `out`. Returns an error text, or an empty string on success.
std::string AddressFault(const char* text, Address* out) {
  Url url;
  std::string fault;
  if (!ParseUrl(text, &url, &fault)) return fault;
  if (url.is_tls) return "URL \"" + url.text + "\": this transport has no TLS, so use http://";
  return NumericAddress(url, out)
             ? ""
             : "URL \"" + url.text + "\": expected an IP address, not a host name";
}

// A peer and the outbound connection to it.
class Peer {
 public:
  Peer(uint64_t id, std::vector<Address> addresses, std::string token, const std::atomic<uint64_t>& self_id,
       const kw_transport_sink* sink, std::mutex* sink_mutex)
      : id_(id),
        addresses_(std::move(addresses)),
        token_(std::move(token)),
        self_id_(self_id),
        sink_(sink),
        sink_mutex_(*sink_mutex) {
    thread_ = std::thread([this] { Run(); });
  }
  ~Peer() {
    End();
    thread_.join();
  }
  void End() {
    is_over_ = true;
    wake_.Set();
    const std::lock_guard lock(mutex_);
    if (socket_ >= 0) ::shutdown(socket_, SHUT_RDWR);
  }
  // The peer closed its inbound connection, so it counts as down until it answers a ping.
  void Doubt() {
    {
      const std::lock_guard lock(mutex_);
      if (!is_connected_ || is_doubted_) return;
      is_doubted_ = true;
    }
    Report(KW_PEER_DOWN);
    Send(self_id_, {id_, kPing, 0, {}, {}});
  }
  bool IsAt(const std::vector<Address>& addresses) const {
    return std::equal(addresses.begin(), addresses.end(), addresses_.begin(), addresses_.end(),
                      [](const Address& a, const Address& b) { return a.ToString() == b.ToString(); });
  }
  // Returns false if the queue is full. Without a connection, the frame is dropped.
  bool Send(uint64_t from, const kw_frame& frame) {
    const std::lock_guard lock(mutex_);
    const uint64_t bytes = frame.head.len + frame.body.len;
    if (!is_connected_ || bytes > kFrameBytesMax) return ++stats_.send_failures, true;
    if (queued_bytes_ != 0 && queued_bytes_ + bytes > kQueueBytesMax) return false;
    FrameHead head = {0, frame.lane, from, bytes};
    std::string whole(reinterpret_cast<const char*>(&head), sizeof head);
    whole.append(View(frame.head)).append(View(frame.body));
    head.crc32c = kw_crc32c(0, whole.data() + sizeof head.crc32c, whole.size() - sizeof head.crc32c);
    std::memcpy(whole.data(), &head.crc32c, sizeof head.crc32c);
    queued_bytes_ += whole.size();
    queues_[frame.lane == KW_LANE_BULK ? 1 : 0].push_back(std::move(whole));
    wake_.Set();
    return true;
  }
  kw_transport_stats stats() {
    const std::lock_guard lock(mutex_);
    return stats_;
  }

 private:
  void Run() {
    while (!is_over_) {
      for (const Address& address : addresses_) {
        const int socket = ::socket(address.storage.ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
        SetSocket(socket);
        if (Greet(socket, address)) Write(socket);
        SetSocket(-1);
        ::close(socket);
      }
      pollfd ready = {wake_.file, POLLIN, 0};
      if (!is_over_) ::poll(&ready, 1, kRetryMs);
    }
  }
  bool Greet(int socket, const Address& address) const {
    const int on = 1;
    ::setsockopt(socket, SOL_SOCKET, SO_SNDTIMEO, &kPatience, sizeof kPatience);
    ::setsockopt(socket, SOL_SOCKET, SO_RCVTIMEO, &kPatience, sizeof kPatience);
    ::setsockopt(socket, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    ::setsockopt(socket, IPPROTO_TCP, TCP_USER_TIMEOUT, &kLostMs, sizeof kLostMs);
    const Hello hello = {self_id_, token_.size()};
    char answer;
    return ::connect(socket, reinterpret_cast<const sockaddr*>(&address.storage), address.size) == 0 &&
           SendAll(socket, {reinterpret_cast<const char*>(&hello), sizeof hello}) &&
           SendAll(socket, token_) && ReceiveAll(socket, &answer, 1);
  }
  void Write(int socket) {
    ::setsockopt(socket, SOL_SOCKET, SO_SNDTIMEO, &kForever, sizeof kForever);
    SetConnected(true);
    pollfd ready[] = {{wake_.file, POLLIN, 0}, {socket, POLLIN, 0}};
    while (!is_over_ && (ready[1].revents == 0 || HasAnswered(socket))) {
      eventfd_t ignored;
      ::eventfd_read(wake_.file, &ignored);
      std::string frame;
      while (Take(&frame)) {
        if (!SendAll(socket, frame)) return SetConnected(false);
      }
      if (!is_over_) ::poll(ready, 2, -1);
    }
    SetConnected(false);
  }
  // The peer sends only acknowledgements here. Returns false if it closed the connection.
  bool HasAnswered(int socket) {
    char answers[16];
    if (::recv(socket, answers, sizeof answers, MSG_DONTWAIT) <= 0) return false;
    std::unique_lock lock(mutex_);
    const bool was_doubted = std::exchange(is_doubted_, false);
    lock.unlock();
    if (was_doubted) Report(KW_PEER_UP);
    return true;
  }
  void SetSocket(int socket) {
    const std::lock_guard lock(mutex_);
    socket_ = socket;
  }
  bool Take(std::string* out) {
    const std::lock_guard lock(mutex_);
    auto& queue = queues_[queues_[0].empty() ? 1 : 0];
    if (queue.empty() || is_over_) return false;
    *out = std::move(queue.front());
    queue.pop_front();
    queued_bytes_ -= out->size();
    stats_.sent_bytes += out->size();
    return true;
  }
  void SetConnected(bool is_connected) {
    {
      const std::lock_guard lock(mutex_);
      is_connected_ = is_connected;
      is_doubted_ = false;
      queues_ = {};
      queued_bytes_ = 0;
    }
    if (!is_over_) Report(is_connected ? KW_PEER_UP : KW_PEER_DOWN);
  }
  void Report(uint32_t state) const {
    const std::lock_guard lock(sink_mutex_);
    sink_->peer_state(sink_->self, id_, state, {});
  }

  const uint64_t id_;
  const std::vector<Address> addresses_;
  const std::string token_;
  const std::atomic<uint64_t>& self_id_;
  const kw_transport_sink* const sink_;
  std::mutex& sink_mutex_;
  const Wake wake_;
  std::atomic<bool> is_over_{false};
  std::mutex mutex_;  // Guards the fields below.
  int socket_ = -1;
  bool is_connected_ = false, is_doubted_ = false;
  std::array<std::deque<std::string>, 2> queues_;  // One for each lane.
  uint64_t queued_bytes_ = 0;
  kw_transport_stats stats_ = {};
  std::thread thread_;  // Declared last, because it uses the other members.
};

class Transport {
 public:
  static int32_t Create(const kw_host* host, const ConfigReader&, std::unique_ptr<Transport>* out,
                        kw_error*) {
    *out = std::make_unique<Transport>();
    (*out)->host_ = host;
    return KW_OK;
  }
  int32_t Start(kw_error*) { return KW_OK; }
  void Stop() {
    is_stopping_ = true;
    wake_.Set();
    if (acceptor_.joinable()) acceptor_.join();
    for (Reader& reader : readers_) ::shutdown(reader.socket, SHUT_RDWR);
    while (!readers_.empty()) Remove(readers_.begin());
    for (const pollfd& listener : listeners_) ::close(listener.fd);
    listeners_.clear();
    for (const auto& [id, peer] : peers_) peer->End();
    peers_.clear();
    retired_.clear();
  }
  static const void* Get(std::string_view interface_id);

  int32_t Listen(uint64_t self_id, const char* cluster_token, const char* const* urls, size_t url_count,
                 const kw_transport_sink* sink, kw_error* error) {
    self_id_ = self_id;
    token_ = cluster_token;
    sink_ = sink;
    for (size_t i = 0; i < url_count; ++i) {
      Address address;
      const std::string fault = AddressFault(urls[i], &address);
      if (!fault.empty()) return Fail(error, KW_INVALID_ARGUMENT, std::string_view(fault));
      const int on = 1;
      const int socket = ::socket(address.storage.ss_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
      listeners_.push_back({socket, POLLIN, 0});  // Stop() is closing the listener.
      ::setsockopt(socket, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
      if (::bind(socket, reinterpret_cast<const sockaddr*>(&address.storage), address.size) != 0 ||
          ::listen(socket, 128) != 0) {
        return Fail(error, KW_UNAVAILABLE, "cannot listen on ", urls[i], ": ",
                    std::string_view(std::strerror(errno)));
      }
    }
    acceptor_ = std::thread([this] { Accept(); });
    return KW_OK;
  }

  int32_t SetPeers(uint64_t self_id, const kw_peer* peers, size_t peer_count, kw_error* error) {
    const std::lock_guard lock(mutex_);
    self_id_ = self_id;
    int32_t code = KW_OK;
    std::map<uint64_t, std::unique_ptr<Peer>> next;
    for (size_t i = 0; i < peer_count; ++i) {
      std::vector<Address> addresses;
      for (size_t j = 0; j < peers[i].url_count; ++j) {
        Address address;
        const std::string fault = AddressFault(peers[i].urls[j], &address);
        if (fault.empty()) addresses.push_back(address);
        if (fault.empty() || code != KW_OK) continue;
        code = Fail(error, KW_INVALID_ARGUMENT, "member ", peers[i].id, ": ", std::string_view(fault));
      }
      if (peers[i].id == 0 || addresses.empty()) continue;
      std::unique_ptr<Peer>& peer = next[peers[i].id];
      const auto known = peers_.find(peers[i].id);
      if (known != peers_.end() && known->second->IsAt(addresses)) peer = std::move(known->second);
      if (peer == nullptr)
        peer =
            std::make_unique<Peer>(peers[i].id, std::move(addresses), token_, self_id_, sink_, &sink_mutex_);
    }
    peers_.swap(next);
    for (auto& [id, peer] : next) {
      if (peer == nullptr) continue;
      peer->End();
      retired_.push_back(std::move(peer));  // Its thread may take time to exit, and the core thread must not block.
    }
    return code;
  }

  size_t Send(const kw_frame* frames, size_t frame_count) {
    const std::lock_guard lock(mutex_);
    for (size_t i = 0; i < frame_count; ++i) {
      const auto peer = peers_.find(frames[i].peer);
      if (peer != peers_.end() && !peer->second->Send(self_id_, frames[i])) return i;
    }
    return frame_count;
  }
  int32_t Stats(uint64_t id, kw_transport_stats* out) {
    const std::lock_guard lock(mutex_);
    const auto peer = peers_.find(id);
    if (peer == peers_.end()) return KW_NOT_FOUND;
    *out = peer->second->stats();
    const std::lock_guard sink_lock(sink_mutex_);
    out->received_bytes = received_bytes_[id];
    return KW_OK;
  }
  int32_t CheckUrl(const char* url, kw_error* error) {
    Address ignored;
    const std::string fault = AddressFault(url, &ignored);
    return fault.empty() ? KW_OK : Fail(error, KW_INVALID_ARGUMENT, std::string_view(fault));
  }

 private:
  struct Reader {
    int socket;
    std::atomic<bool> is_over{false};
    std::thread thread;
  };

  std::list<Reader>::iterator Remove(std::list<Reader>::iterator reader) {
    reader->thread.join();
    ::close(reader->socket);
    return readers_.erase(reader);
  }
  void Accept() {
    std::vector<pollfd> ready = listeners_;
    ready.push_back({wake_.file, POLLIN, 0});
    while (!is_stopping_) {
      ::poll(ready.data(), ready.size(), -1);
      for (auto each = readers_.begin(); each != readers_.end();)
        each->is_over ? each = Remove(each) : ++each;
      for (const pollfd& listener : listeners_) {
        const int socket = ::accept4(listener.fd, nullptr, nullptr, SOCK_CLOEXEC);
        if (socket < 0 && errno == EMFILE) ::poll(nullptr, 0, kRetryMs);
        if (socket < 0) continue;
        Reader& reader = readers_.emplace_back();
        reader.socket = socket;
        reader.thread = std::thread([this, &reader] {
          Read(reader.socket);
          ::shutdown(reader.socket, SHUT_RDWR);
          reader.is_over = true;
        });
      }
    }
  }
  void Read(int socket) {
    ::setsockopt(socket, SOL_SOCKET, SO_RCVTIMEO, &kPatience, sizeof kPatience);
    Hello hello = {};
    if (!ReceiveAll(socket, &hello, sizeof hello) || hello.token_bytes > kTokenBytesMax) return;
    std::string token(hello.token_bytes, '\0');
    if (!ReceiveAll(socket, token.data(), token.size())) return;
    if (token != token_)
      return Logger(host_).Warn("peer_refused", {{"reason", "another cluster token"}});
    ::setsockopt(socket, SOL_SOCKET, SO_RCVTIMEO, &kForever, sizeof kForever);
    if (SendAll(socket, "+")) ReadFrames(socket, &hello.from);
    const std::lock_guard lock(mutex_);
    const auto peer = peers_.find(hello.from);
    if (peer != peers_.end()) peer->second->Doubt();
  }
  void ReadFrames(int socket, uint64_t* from) {
    FrameHead head;
    std::string data;
    while (ReceiveAll(socket, &head, sizeof head) && head.bytes <= kFrameBytesMax) {
      data.resize(head.bytes);
      if (!ReceiveAll(socket, data.data(), data.size())) return;
      const uint32_t crc = kw_crc32c(0, &head.lane, sizeof head - sizeof head.crc32c);
      if (kw_crc32c(crc, data.data(), data.size()) != head.crc32c) return;
      *from = head.from;
      if (head.lane == kPing) {
        SendAll(socket, "+");
        continue;
      }
      const kw_frame frame = {head.from, head.lane, 0, Slice(data), {}};
      const std::lock_guard lock(sink_mutex_);
      received_bytes_[head.from] += sizeof head + data.size();
      sink_->frames(sink_->self, &frame, 1);
    }
  }

  const kw_host* host_ = nullptr;
  std::string token_;  // This and the next two members are constant once listening starts.
  const kw_transport_sink* sink_ = nullptr;
  std::vector<pollfd> listeners_;
  const Wake wake_;
  std::atomic<bool> is_stopping_{false};
  std::atomic<uint64_t> self_id_{0};
  std::thread acceptor_;
  std::list<Reader> readers_;  // Owned by the acceptor thread while it runs.
  std::mutex sink_mutex_;      // Serializes the calls to the sink from the reader and writer threads.
  std::map<uint64_t, uint64_t> received_bytes_;  // Guarded by the mutex.
  std::mutex mutex_;                             // Guards the fields below.
  std::map<uint64_t, std::unique_ptr<Peer>> peers_;
  std::vector<std::unique_ptr<Peer>> retired_;
};

constexpr kw_transport kTable = {.size = sizeof(kw_transport),
                                 .frame_bytes_max = kFrameBytesMax,
                                 .listen = Thunk<&Transport::Listen>,
                                 .set_peers = Thunk<&Transport::SetPeers>,
                                 .send = Thunk<&Transport::Send>,
                                 .stats = Thunk<&Transport::Stats>,
                                 .check_url = Thunk<&Transport::CheckUrl>};
const void* Transport::Get(std::string_view interface_id) {
  return interface_id == KW_TRANSPORT ? &kTable : nullptr;
}

constexpr const char* kProvides[] = {KW_TRANSPORT, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, nullptr};
constexpr kw_descriptor kDescriptor =
    Describe<Transport>({"@NAME@", "0.1.0", "Apache-2.0", "alpha"}, kProvides, kNeeds);

}  // namespace

KEYWAY_PLUGIN(PLUGIN_ID, kDescriptor)
