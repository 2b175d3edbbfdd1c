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
  bool TakeDiscoveryFrame(FrameKind kind, bool is_member, Reader* reader) {
    if (kind == FrameKind::kDiscoveryRequest) {
      if (const auto request = DecodeDiscoveryRequest(reader); request.has_value()) {
        is_member ? join_requests.OnRequest(*request) : discovery.OnRequest(*request);
      }
    } else if (kind == FrameKind::kDiscoveryReply) {
      if (const auto reply = DecodeDiscoveryReply(reader); reply.has_value()) {
        is_member ? probe.OnReply(*reply) : discovery.OnReply(*reply);
      }
    }
    return kind == FrameKind::kDiscoveryRequest || kind == FrameKind::kDiscoveryReply;
  }

  void Tick(bool is_fenced) {
    failover.Tick();
    fence.Tick();
    if (is_fenced) return;  // It must not give up its data, whatever the other members say.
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
