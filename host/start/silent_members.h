// SPDX-License-Identifier: Apache-2.0
//
// SilentMembers: while this node knows no leader, who of the others does not answer it, or does not reach it. The node
// is asked for its members, and the transport for what it has heard of each since the last look. All calls [control].
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <string>
#include <utility>

#include "kernel/api/member_handle.h"
#include "kernel/plugin/tables.h"

namespace keyway {

class SilentMembers {
 public:
  // Each as "b (http://10.0.0.2:2380), c (http://10.0.0.3:2380)".
  struct Names {
    std::string silent;
    // They answer, but nothing arrives that they begin, like the votes and heartbeats of a cluster that is well: a
    // firewall, or a wrong URL of this member.
    std::string one_way;

    bool operator==(const Names&) const = default;
    bool empty() const { return silent.empty() && one_way.empty(); }
  };

  // `transport` outlives this. This outlives every node that Look() was given, which answers by its end. An election
  // takes less than `look_every_ns`, and whoever is there says something several times within it.
  SilentMembers(const Role<kw_transport>& transport, uint64_t look_every_ns)
      : transport_(transport), look_every_ns_(look_every_ns) {}
  ~SilentMembers() {
    if (kw_reply* const reply = TakeReply(); reply != nullptr) reply->release(reply);
  }
  SilentMembers(const SilentMembers&) = delete;
  SilentMembers& operator=(const SilentMembers&) = delete;

  // To be called a few times a second. Whether names() has changed.
  bool Look(core::MemberHandle* node, uint64_t now_ns);
  // Empty while there is a leader, or if all is well between the members.
  const Names& names() const { return names_; }

 private:
  using Heard = std::pair<uint64_t, uint64_t>;  // Bytes received, the last round trip.

  static void OnDone(kw_request* self, int32_t code, const kw_error* error, kw_reply* reply);
  kw_reply* TakeReply() { return reply_.exchange(nullptr); }
  Names NamesIn(const kw_reply& reply);

  const Role<kw_transport>& transport_;
  const uint64_t look_every_ns_;
  kw_request request_{};
  std::atomic<bool> is_asking_{false};  // The request is the node's.
  std::atomic<kw_reply*> reply_{nullptr};
  uint64_t next_look_ns_ = 0;
  bool has_looked_ = false;  // Since the leader was lost: what was heard before it says nothing.
  std::map<uint64_t, Heard> heard_;
  Names names_;
};

}  // namespace keyway
