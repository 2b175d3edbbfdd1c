// SPDX-License-Identifier: Apache-2.0
//
// What the tests of transports stand on: a sink that remembers, and a member. Whoever includes it says which transport
// is meant, in TransportUnderTest().
#pragma once

#include <gtest/gtest.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <random>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "free_port.h"
#include "host.h"
#include "keyway/transport.h"
#include "keyway/url.hpp"

namespace keyway::transport_test {

// Defined by the test binary.
const kw_descriptor& TransportUnderTest();

using validator::kEventTimeoutMs;
using validator::TestHost;

struct Received {
  uint64_t peer;
  uint32_t lane;
  std::string bytes;
};

class TestSink {
 public:
  TestSink() { sink_ = {sizeof(kw_transport_sink), 0, this, &TestSink::Frames, &TestSink::PeerState}; }
  const kw_transport_sink* get() const { return &sink_; }

  bool WaitFor(const std::function<bool()>& condition, int timeout_ms = kEventTimeoutMs) {
    std::unique_lock lock(mutex_);
    return changed_.wait_for(lock, std::chrono::milliseconds(timeout_ms), condition);
  }
  // A silent peer is still up: any pause of 250 ms causes that report, and no later report withdraws it.
  bool WaitForState(uint64_t peer, uint32_t state, int timeout_ms = kEventTimeoutMs) {
    const auto is_reached = [&] {
      if (state == KW_PEER_SILENT) return is_silent_[peer];
      return states_.count(peer) != 0 && states_[peer] == state;
    };
    return WaitFor(is_reached, timeout_ms);
  }
  bool WaitForFrames(size_t count, int timeout_ms = kEventTimeoutMs) {
    return WaitFor([&] { return frames_.size() >= count; }, timeout_ms);
  }
  // Whether the peer was ever reported so. It may be in another state by now.
  bool WaitForReport(uint64_t peer, uint32_t state) {
    return WaitFor([&] { return StateCountLocked(peer, state) > 0; });
  }
  std::vector<Received> TakeFrames() {
    std::lock_guard lock(mutex_);
    return std::exchange(frames_, {});
  }
  // [any] How often the peer was reported in `state`.
  int StateCount(uint64_t peer, uint32_t state) {
    std::lock_guard lock(mutex_);
    return StateCountLocked(peer, state);
  }
  std::string Principal(uint64_t peer) {
    std::lock_guard lock(mutex_);
    return principals_[peer];
  }
  // Blocks the delivering thread until Release().
  void Hold() {
    std::lock_guard lock(mutex_);
    held_ = true;
  }
  void Release() {
    std::lock_guard lock(mutex_);
    held_ = false;
    changed_.notify_all();
  }

 private:
  int StateCountLocked(uint64_t peer, uint32_t state) const {
    int count = 0;
    for (const auto& [id, reported] : history_) count += id == peer && reported == state;
    return count;
  }
  static void Frames(void* self, const kw_frame* frames, size_t count) {
    auto* sink = static_cast<TestSink*>(self);
    std::unique_lock lock(sink->mutex_);
    sink->changed_.wait(lock, [&] { return !sink->held_; });
    for (size_t i = 0; i < count; ++i) {
      sink->frames_.push_back(
          {frames[i].peer, frames[i].lane,
           std::string(reinterpret_cast<const char*>(frames[i].head.ptr), frames[i].head.len)});
    }
    sink->changed_.notify_all();
  }
  static void PeerState(void* self, uint64_t peer, uint32_t state, kw_slice principal) {
    auto* sink = static_cast<TestSink*>(self);
    std::lock_guard lock(sink->mutex_);
    sink->is_silent_[peer] = state == KW_PEER_SILENT;
    if (state != KW_PEER_SILENT) sink->states_[peer] = state;
    sink->history_.push_back({peer, state});
    sink->principals_[peer] = std::string(reinterpret_cast<const char*>(principal.ptr), principal.len);
    sink->changed_.notify_all();
  }

  kw_transport_sink sink_;
  std::mutex mutex_;
  std::condition_variable changed_;
  bool held_ = false;
  std::vector<Received> frames_;
  std::map<uint64_t, uint32_t> states_;
  std::map<uint64_t, bool> is_silent_;
  std::map<uint64_t, std::string> principals_;
  std::vector<std::pair<uint64_t, uint32_t>> history_;
};

inline std::string LocalUrl(uint16_t port) { return "http://127.0.0.1:" + std::to_string(port); }

// One instance through the ABI, as the host would drive it.
class Member {
 public:
  Member(uint64_t id, std::string url, std::string token = "token",
         const kw_identity* maybe_identity = nullptr,
         std::vector<std::pair<std::string, std::string>> options = {})
      : host_(maybe_identity), id_(id), url_(std::move(url)) {
    std::vector<kw_config_item> items;
    for (const auto& [key, value] : options) {
      items.push_back({key.c_str(), {reinterpret_cast<const uint8_t*>(value.data()), value.size()}, 0, 0});
    }
    error_.size = sizeof(error_);
    EXPECT_EQ(TransportUnderTest().create(host_.get(), items.data(), items.size(), &plugin_, &error_), KW_OK);
    EXPECT_EQ(plugin_->start(plugin_, &error_), KW_OK) << error_.text;
    table_ = static_cast<const kw_transport*>(plugin_->get(plugin_, KW_TRANSPORT));
    const char* urls[] = {url_.c_str()};
    listen_code_ = table_->listen(plugin_, id_, token.c_str(), urls, 1, sink_.get(), &error_);
  }
  ~Member() {
    sink_.Release();
    plugin_->stop(plugin_);
    plugin_->destroy(plugin_);
  }

  int32_t SetPeers(const std::map<uint64_t, std::vector<std::string>>& peers) { return SetPeers(id_, peers); }
  int32_t SetPeers(uint64_t self_id, const std::map<uint64_t, std::vector<std::string>>& peers) {
    std::vector<std::vector<const char*>> urls;
    std::vector<kw_peer> raw;
    for (const auto& [id, list] : peers) {
      urls.emplace_back();
      for (const std::string& url : list) urls.back().push_back(url.c_str());
    }
    size_t i = 0;
    for (const auto& [id, list] : peers) {
      raw.push_back({id, urls[i].data(), urls[i].size()});
      ++i;
    }
    return table_->set_peers(plugin_, self_id, raw.data(), raw.size(), &error_);
  }
  bool Send(uint64_t peer, const std::string& bytes, uint32_t lane = KW_LANE_BULK) {
    const size_t half = bytes.size() / 2;
    const auto* at = reinterpret_cast<const uint8_t*>(bytes.data());
    const kw_frame frame = {peer, lane, 0, {at, half}, {at + half, bytes.size() - half}};
    return table_->send(plugin_, &frame, 1) == 1;
  }
  kw_transport_stats Stats(uint64_t peer) {
    kw_transport_stats stats = {};
    EXPECT_EQ(table_->stats(plugin_, peer, &stats), KW_OK);
    return stats;
  }

  uint64_t id() const { return id_; }
  const std::string& url() const { return url_; }
  int32_t listen_code() const { return listen_code_; }
  const char* error() const { return error_.text; }
  const kw_transport* table() const { return table_; }
  kw_plugin* plugin() { return plugin_; }
  TestHost& host() { return host_; }
  TestSink& sink() { return sink_; }

 private:
  TestHost host_;
  TestSink sink_;
  const uint64_t id_;
  const std::string url_;
  kw_plugin* plugin_ = nullptr;
  const kw_transport* table_ = nullptr;
  kw_error error_ = {};
  int32_t listen_code_ = KW_OK;
};

// Members 1..count, each a peer of all others, all connected.
inline std::vector<std::unique_ptr<Member>> Connected(
    uint64_t count, std::vector<std::pair<std::string, std::string>> options = {}) {
  std::vector<std::unique_ptr<Member>> members;
  for (uint64_t id = 1; id <= count; ++id) {
    members.push_back(std::make_unique<Member>(id, LocalUrl(FreePort()), "token", nullptr, options));
    EXPECT_EQ(members.back()->listen_code(), KW_OK) << members.back()->error();
  }
  std::map<uint64_t, std::vector<std::string>> peers;
  for (const auto& member : members) peers[member->id()] = {member->url()};
  for (const auto& member : members) EXPECT_EQ(member->SetPeers(peers), KW_OK);
  for (const auto& member : members) {
    for (const auto& other : members) {
      if (other == member) continue;
      EXPECT_TRUE(member->sink().WaitForState(other->id(), KW_PEER_UP));
    }
  }
  return members;
}

// Stands between the dialers of a peer and the peer. Its end is the end of all connections through it.
class Relay {
 public:
  // `bytes_per_ms` bounds what goes to the peer. 0: no bound.
  explicit Relay(const std::string& target, size_t bytes_per_ms = 0)
      : url_(LocalUrl(FreePort())), target_(AddressOf(target)), bytes_per_ms_(bytes_per_ms) {
    listener_ = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    const int bytes = 64 << 10;  // The sender has to wait soon.
    setsockopt(listener_, SOL_SOCKET, SO_RCVBUF, &bytes, sizeof(bytes));
    const Address own = AddressOf(url_);
    EXPECT_EQ(bind(listener_, reinterpret_cast<const sockaddr*>(&own.storage), own.size), 0);
    EXPECT_EQ(listen(listener_, 128), 0);
    thread_ = std::thread([this] { Run(); });
  }
  ~Relay() {
    is_stopping_ = true;
    thread_.join();
    close(listener_);
    for (Link& link : links_) Close(&link);
  }
  const std::string& url() const { return url_; }
  // The connections that are open now stay so, but nothing comes through any more.
  void Forget() { forgets_ = true; }

 private:
  struct Link {
    int dialer, peer;  // -1: closed.
    bool is_forgotten = false;
  };
  static Address AddressOf(const std::string& url) {
    Url parsed;
    std::string error;
    Address address;
    EXPECT_TRUE(ParseUrl(url, &parsed, &error) && NumericAddress(parsed, &address));
    return address;
  }
  static void Close(Link* link) {
    for (int* end : {&link->dialer, &link->peer}) {
      if (*end >= 0) close(std::exchange(*end, -1));
    }
  }
  void Run() {
    while (!is_stopping_) {
      std::vector<pollfd> waits = {{listener_, POLLIN, 0}};
      for (const Link& link : links_) {
        waits.push_back({link.dialer, POLLIN, 0});
        waits.push_back({link.peer, POLLIN, 0});
      }
      poll(waits.data(), waits.size(), 10);
      for (Link& link : links_) link.is_forgotten |= forgets_;
      forgets_ = false;
      for (size_t i = 0; i < links_.size(); ++i) {
        if (waits[2 * i + 1].revents != 0) Pump(&links_[i], &links_[i].dialer, &links_[i].peer);
        if (waits[2 * i + 2].revents != 0) Pump(&links_[i], &links_[i].peer, &links_[i].dialer);
      }
      if (waits[0].revents == 0) continue;
      const int peer = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
      EXPECT_EQ(connect(peer, reinterpret_cast<const sockaddr*>(&target_.storage), target_.size), 0);
      links_.push_back({accept4(listener_, nullptr, nullptr, SOCK_CLOEXEC), peer});
    }
  }
  void Pump(Link* link, int* from, const int* to) const {
    char bytes[16 << 10];
    const ssize_t got = recv(*from, bytes, sizeof(bytes), 0);
    if (got <= 0 && link->is_forgotten) {
      close(std::exchange(*from, -1));
    } else if (got <= 0) {
      Close(link);
    } else if (!link->is_forgotten) {
      send(*to, bytes, static_cast<size_t>(got), MSG_NOSIGNAL);
    }
    if (got <= 0 || from != &link->dialer || bytes_per_ms_ == 0) return;
    std::this_thread::sleep_for(std::chrono::milliseconds(static_cast<size_t>(got) / bytes_per_ms_));
  }

  const std::string url_;
  const Address target_;
  const size_t bytes_per_ms_;
  int listener_ = -1;
  std::vector<Link> links_;
  std::atomic<bool> forgets_ = false, is_stopping_ = false;
  std::thread thread_;
};

// Until `to` knows that the connection of `from` is a peer's: nobody else may send as large a frame.
inline void WaitUntilKnown(Member& from, Member& to) {
  ASSERT_TRUE(from.sink().WaitForState(to.id(), KW_PEER_UP));
  ASSERT_TRUE(from.Send(to.id(), std::string(1 << 20, 'k')));
  ASSERT_TRUE(to.sink().WaitForFrames(1));
  to.sink().TakeFrames();
}

// A connection that ends takes along what was sent on it.
inline bool SendUntilItArrives(Member* from, Member* to, const std::string& bytes, int patience_ms = 5000) {
  for (int waited_ms = 0; waited_ms < 50'000; waited_ms += patience_ms) {
    if (from->sink().WaitForState(to->id(), KW_PEER_UP)) from->Send(to->id(), bytes);
    if (to->sink().WaitForFrames(1, patience_ms)) return true;
  }
  return false;
}

}  // namespace keyway::transport_test
