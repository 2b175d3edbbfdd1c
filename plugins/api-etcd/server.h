// SPDX-License-Identifier: Apache-2.0
//
// What all parts of one plugin instance share. Constant once started.
#pragma once

#include <atomic>
#include <vector>

#include "sockets/client_connections.h"
#include "sockets/connection_places.h"
#include "http1/http_mounts.h"
#include "calls/identity_changes.h"
#include "keyway/observer.h"
#include "calls/left_snapshots.h"
#include "options.h"
#include "sockets/placement.h"
#include "calls/redirect_pacer.h"
#include "calls/refusals.h"
#include "server_metrics.h"
#include "calls/share.h"
#include "calls/stream_budget.h"
#include "calls/worker_thread.h"

namespace keyway::api_etcd {

class FindingMonitor;
class IoThread;
class TlsProvider;

struct Server {
  const kw_host* host = nullptr;
  Options options;
  const kw_kernel* kernel = nullptr;
  const kw_node_state* state = nullptr;
  const kw_exposition* exposition = nullptr;
  const kw_identity* identity = nullptr;
  IdentityChanges identity_changes;
  HttpMounts mounts;
  Clock clock;
  Logger log;
  ServerMetrics metrics;
  struct {
    Refusals observed;
    RedirectPacer redirects;
  } refusals;
  FindingMonitor* maybe_findings = nullptr;
  TlsProvider* tls = nullptr;         // NULL without an https listener.
  std::vector<IoThread*> io_threads;  // Those that serve; not the one of the handshakes.
  IoThread* handshake_thread = nullptr;  // NULL without an https listener.
  ConnectionPlaces connections;
  ClientConnections clients;
  Placement placement;
  Budget bytes;             // Memory for clients.
  Budget places;            // Requests in the kernel.
  StreamBudget streams;     // Memory for watches and open streams.
  struct {
    WorkerThread json{"api-etcd/json"}, backup{"api-etcd/backup"};
  } workers;
  LeftSnapshots left_snapshots;
  std::atomic<uint64_t> room_after_ns = 0;  // See IoThread::MakeRoom().

  uint64_t leader_id() const { return __atomic_load_n(&state->leader_id, __ATOMIC_RELAXED); }
  uint64_t leader_lost_ns() const { return __atomic_load_n(&state->leader_lost_ns, __ATOMIC_RELAXED); }
  // Returns whether this member is a learner that refuses most RPCs, as etcd's learners do. A read replica is not.
  bool is_learner() const {
    if (__atomic_load_n(&state->is_learner, __ATOMIC_ACQUIRE) == 0) return false;
    if (__atomic_load_n(&state->is_read_replica, __ATOMIC_ACQUIRE) != 0) return false;
    // A read replica may have been promoted between the two loads.
    return __atomic_load_n(&state->is_learner, __ATOMIC_RELAXED) != 0;
  }
  // Returns whether this node has joined its cluster and caught up since it started.
  bool is_serving() const { return __atomic_load_n(&state->serving, __ATOMIC_RELAXED) != 0; }
  // Returns the KW_IMPAIRED_ constant.
  uint64_t impairment() const {
    const uint64_t reason = __atomic_load_n(&state->impairment, __ATOMIC_RELAXED);
    // The kernel stores the two fields one after the other, and `serving` decides when the start has ended.
    if (reason != KW_IMPAIRED_NONE && reason != KW_IMPAIRED_STARTING) return reason;
    return is_serving() ? KW_IMPAIRED_NONE : KW_IMPAIRED_STARTING;
  }
  // Returns whether no readiness check may pass yet. A damaged member never ends its start, and reports its alarm instead.
  bool is_starting() const { return !is_serving() && !is_corrupt(); }
  // Returns whether a starting member has looked for a leader in vain, and so waits for the start of other members.
  bool AwaitsOtherMembers(uint64_t now_ns) const {
    const uint64_t lost_ns = leader_lost_ns();
    return is_starting() && lost_ns != 0 && now_ns > lost_ns + 2 * options.availability.election_timeout_ns;
  }
  // Returns whether the clients that can use another member should do so once this one is impaired.
  bool redirects_clients() const { return options.redirects_clients() || impairment() == KW_IMPAIRED_FENCED; }
  // Returns the result of gRPC's health service.
  bool is_healthy() const {
    return is_serving() && !is_closed() && (impairment() == KW_IMPAIRED_NONE || !redirects_clients());
  }
  bool is_closed() const { return __atomic_load_n(&state->closed, __ATOMIC_RELAXED) != KW_CLOSED_NONE; }
  bool is_loading() const { return __atomic_load_n(&state->loading, __ATOMIC_ACQUIRE) != 0; }
  bool is_safe_to_stop() const { return __atomic_load_n(&state->safe_to_stop, __ATOMIC_RELAXED) != 0; }
  bool is_corrupt() const { return __atomic_load_n(&state->corrupt, __ATOMIC_RELAXED) != 0; }
  bool has_no_space() const { return __atomic_load_n(&state->no_space, __ATOMIC_RELAXED) != 0; }
  bool is_short_of_memory() const { return __atomic_load_n(&state->short_of_memory, __ATOMIC_RELAXED) != 0; }
  // Returns the number of connections that can cause a memory shortage. By default, they take an eighth of the limit.
  size_t many_connections() const {
    // A plain connection takes half of this, and TLS adds the rest.
    constexpr size_t kConnectionBytes = 32 << 10;
    return streams.total_bytes() / 2 / kConnectionBytes;
  }
  // Returns whether other clients may need the resources that slow and silent clients hold. Otherwise these may take as
  // long as they like, as on etcd.
  bool is_under_pressure() const {
    return is_short_of_memory() || connections.is_half_full() || bytes.used() >= bytes.total() / 4;
  }
  int64_t revision() const { return __atomic_load_n(&state->revision, __ATOMIC_RELAXED); }
  uint64_t cluster_id() const { return __atomic_load_n(&state->cluster_id, __ATOMIC_RELAXED); }
  uint64_t member_id() const { return __atomic_load_n(&state->member_id, __ATOMIC_RELAXED); }
  uint64_t raft_term() const { return __atomic_load_n(&state->raft_term, __ATOMIC_RELAXED); }
};

}  // namespace keyway::api_etcd
