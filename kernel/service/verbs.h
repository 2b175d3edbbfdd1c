// SPDX-License-Identifier: Apache-2.0
//
// Verbs: the kinds of requests, one row each. Nearly all that depends on the kind stands there; a kind without a row, or a row
// that lacks what its way needs, does not compile.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "kernel/auth/access.h"
#include "kernel/base/outcome.h"
#include "kernel/replica/core_metrics.h"
#include "kernel/replica/peers/peer_port.h"
#include "kernel/replica/self.h"
#include "kernel/service/admission/admission.h"
#include "kernel/service/answer.h"
#include "kernel/service/read/read_task.h"
#include "kernel/state/proposal.h"
#include "kernel/state/state.h"
#include "keyway/observer.h"

namespace keyway::core {

// How a request gets its answer.
enum class Way : uint8_t {
  kUnset,
  kRead,        // From the state: Reads. Linearizable, unless it is KW_REQ_SERIALIZABLE.
  kLocalRead,   // The same, from what this member has.
  kPropose,     // It becomes a command: Proposals. Answered when that is applied.
  kRenewLease,  // From the leader: LeaseRequests.
  kAskLease,
  kRun,  // By the part of Service that `run` gives it to.
};

// What is chosen for a command once, so that it is the same however often it is proposed.
struct Chosen {
  int64_t lease = 0, ttl_s = 0;
  std::string change;     // Encoded, of members or of users.
  bool is_alone = false;  // It is of members: the leader checks it, and it is an entry of its own.
  std::string rule_name;  // If it is not empty, it replaces the name in a request that changes a rule.
};
// By this.
struct Chooser {
  Self* self;
  const State* state;
  const PeerPort* port;
};

class Service;

struct Verb {
  uint16_t kind = 0;  // KW_REQ_
  Way way = Way::kUnset;
  bool is_of_keys = false;        // It needs to know all of them.
  bool is_for_learners = false;   // If it is serializable.
  bool is_for_strangers = false;  // Run also by a member that knows no other one yet.
  bool heals = false;             // It is proposed also where damage keeps all else from being written.
  bool ignores_size_limit = false;  // limits.request_bytes_max does not apply to its command.
  bool is_linearizable =
      false;  // Of the way kRun: it runs on a current state, unless it is KW_REQ_SERIALIZABLE.
  // Who may ask for it: touches.h.
  Outcome (*touches)(const kw_request& request, auth::Ask ask) = nullptr;
  // What it is about beside what it touches, for who is told of it: observers.h. Null: nothing.
  void (*about)(const kw_request& request, const kw_reply* maybe_reply, kw_observed* out,
                std::vector<kw_touch>* touches) = nullptr;
  uint64_t* CoreMetrics::*counter = nullptr;  // How many were begun.
  // What it is told that has found no leader for too long: KW_DETAIL_, as etcd, where each kind waits in another place.
  // None: that its time is over, as commands are.
  uint32_t leaderless = KW_DETAIL_NONE;

  // Whether it is taken at all; null: always.
  Outcome (*check)(const Admission& admission, const kw_request& request) = nullptr;
  // Whether it is to be counted first what it visits, in slices. Only where `begin` is.
  bool (*may_visit_too_much)(const Admission& admission, const kw_request& request) = nullptr;
  // Whether one that could write only reads, and what is lost would not show in the answer.
  bool (*only_reads)(const kw_request& request) = nullptr;
  bool (*takes_what_is_left)(const kw_request& request) = nullptr;
  // Reads. `begin` answers what is done at once, and returns null.
  std::shared_ptr<ReadTask> (*begin)(Answer answer, const State& state) = nullptr;
  std::string_view (*first_key)(const kw_request& request) = nullptr;  // Only for speed.
  // Commands. `weigh`: what it costs to take one, see intake.h; null: as one key.
  size_t (*weigh)(const kw_request& request, size_t keys_max) = nullptr;
  Outcome (*choose)(const Chooser& chooser, const kw_request& request, Chosen* chosen) = nullptr;
  void (*encode)(const ProposalSource& source, const kw_request& request, const Chosen& chosen,
                 std::string* out) = nullptr;
  // Of the way kRun. It may propose the request later, and then needs `encode`.
  void (*run)(Service* service, Answer answer) = nullptr;
};

// Null if there is no such kind.
const Verb* VerbOf(const kw_request& request);
// Whether it is answered from the state, whatever it says.
bool IsRead(const kw_request& request);
bool IsRenewal(const kw_request& request);  // Of a lease.

}  // namespace keyway::core
