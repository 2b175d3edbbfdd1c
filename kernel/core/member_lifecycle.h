// SPDX-License-Identifier: Apache-2.0
//
// MemberLifecycle groups the components by which nodes enter a cluster and stop in it, and routes their frames. It
// belongs to the core thread.
#pragma once

#include "kernel/base/coding.h"
#include "kernel/replica/membership/cluster_probe.h"
#include "kernel/replica/membership/discovery.h"
#include "kernel/replica/membership/fence.h"
#include "kernel/replica/membership/joining.h"
#include "kernel/replica/membership/safe_stop.h"
#include "kernel/replica/peers/peer_wire.h"
#include "kernel/service/cluster/failover_requests.h"
#include "kernel/service/cluster/join_requests.h"

namespace keyway::core {

struct MemberLifecycle {
  // Handles a frame of discovery_wire.h, and returns false for any other kind. `is_member`: this node has a member ID.
  // A fenced member only tells empty nodes that the cluster exists.
  bool TakeDiscoveryFrame(FrameKind kind, bool is_member, bool is_fenced, Reader* reader) {
    if (kind == FrameKind::kDiscoveryRequest) {
      const auto request = DecodeDiscoveryRequest(reader);
      if (request.has_value() && (!is_fenced || request->member_id == 0)) {
        is_member ? join_requests.OnRequest(*request) : discovery.OnRequest(*request);
      }
    } else if (kind == FrameKind::kDiscoveryReply && !is_fenced) {
      if (const auto reply = DecodeDiscoveryReply(reader); reply.has_value()) {
        is_member ? probe.OnReply(*reply) : discovery.OnReply(*reply);
      }
    }
    return kind == FrameKind::kDiscoveryRequest || kind == FrameKind::kDiscoveryReply;
  }

  void Tick(bool is_fenced) {
    failover.Tick();
    fence.Tick();
    if (is_fenced) return join_requests.Tick();  // It must not give up its data, whatever the others say.
    discovery.Tick();
    probe.Tick();
    join_requests.Tick();
    safe_stop.Tick();
  }

  Discovery discovery;
  ClusterProbe probe;
  Joining joining;
  JoinRequests join_requests;
  SafeStop safe_stop;
  Fence fence;
  FailoverRequests failover;
};

}  // namespace keyway::core
