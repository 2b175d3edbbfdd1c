// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <mutex>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "keyway/metrics.hpp"
#include "keyway/transport.h"
#include "keyway/url.hpp"
#include "transport/log_helpers.h"

namespace keyway::peer_transport {

inline constexpr size_t kPeersMax = 256;

// A counter that can be read back, even without a metrics service. Any thread may use it.
class Tally {
 public:
  void set_counter(Counter counter) { counter_ = counter; }  // Before the first Add().
  void Add(uint64_t n) {
    value_.fetch_add(n, std::memory_order_relaxed);
    counter_.Add(n);
  }
  uint64_t value() const { return value_.load(std::memory_order_relaxed); }

 private:
  std::atomic<uint64_t> value_{0};
  Counter counter_;
};

// The peers of the latest set_peers(). It belongs to the core thread, except that any thread may call ReadStats().
template <typename Peer, typename PeerUrl>
class PeerTable {
 public:
  // The I/O thread's copy of the table.
  struct Plan {
    struct PlannedPeer {
      std::shared_ptr<Peer> peer;
      std::vector<PeerUrl> urls;
    };
    uint64_t self_id = 0;
    std::vector<PlannedPeer> peers;
    std::vector<PeerUrl>
        expected;  // The members that may give this node its ID. If it is empty, any member may.
  };

  // Keeps the known peers, and calls `make_peer(id)` for new ones. `*fault` describes a peer or URL that was left out.
  template <typename MakePeer>
  Plan Replace(uint64_t self_id, std::span<const kw_peer> peers, MakePeer make_peer, std::string* fault) {
    std::map<uint64_t, std::shared_ptr<Peer>> next;
    Plan plan;
    plan.self_id = self_id;
    for (const kw_peer& given : peers) {
      if (given.id == 0) plan.expected = ParseUsableUrls(given, fault);
      if (given.id == 0 || given.id == self_id || next.contains(given.id)) continue;
      if (next.size() == kPeersMax) {
        *fault = "peer " + Hex(given.id) + ": this transport connects " + std::to_string(kPeersMax) +
                 " peers, not " + std::to_string(peers.size());
        break;
      }
      const auto known = peers_.find(given.id);
      const std::shared_ptr<Peer> peer = known != peers_.end() ? known->second : make_peer(given.id);
      next[given.id] = peer;
      plan.peers.push_back({peer, ParseUsableUrls(given, fault)});
    }
    const std::lock_guard lock(mutex_);
    peers_.swap(next);
    return plan;
  }

  Peer* Find(uint64_t id) const {
    const auto found = peers_.find(id);
    return found == peers_.end() ? nullptr : found->second.get();
  }

  int32_t ReadStats(uint64_t id, kw_transport_stats* out) {
    const std::lock_guard lock(mutex_);
    const Peer* const peer = Find(id);
    if (peer == nullptr) return KW_NOT_FOUND;
    *out = {peer->sent_bytes.value(), peer->received_bytes.value(), peer->send_failures.value(),
            peer->round_trip_ns.load(std::memory_order_relaxed)};
    return KW_OK;
  }

 private:
  static std::vector<PeerUrl> ParseUsableUrls(const kw_peer& peer, std::string* first_fault) {
    std::vector<PeerUrl> urls;
    for (const char* const text : std::span(peer.urls, peer.url_count)) {
      PeerUrl url;
      std::string fault;
      if (ParseUrl(text, &url, &fault)) {
        urls.push_back(std::move(url));
      } else if (first_fault->empty()) {
        *first_fault = "peer " + Hex(peer.id) + ": " + fault;
      }
    }
    return urls;
  }

  std::mutex mutex_;  // The core thread takes it to write, and other threads to read.
  std::map<uint64_t, std::shared_ptr<Peer>> peers_;
};

}  // namespace keyway::peer_transport
