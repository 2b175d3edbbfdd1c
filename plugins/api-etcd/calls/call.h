// SPDX-License-Identifier: Apache-2.0
//
// One request on its way through the kernel: the request struct, the message that its slices point
// into, and the outcome. Pooled by the I/O thread that made it.
#pragma once

#include <algorithm>
#include <string>
#include <string_view>

#include "codec/arena.h"
#include "sockets/buffer.h"
#include "codec/errors.h"
#include "keyway/kernel.h"
#include "calls/methods.h"

namespace keyway::api_etcd {

class Account;
class IoThread;
struct Call;

// Work handed to an I/O thread by any thread.
struct Posted {
  Posted* next = nullptr;
  // On the I/O thread, once.
  void (*run)(Posted* self, IoThread* io) = nullptr;
};

// Whoever waits for a call. On the I/O thread.
class CallOwner {
 public:
  // The call is freed afterwards; the owner may take `call->reply` by setting it to NULL.
  virtual void OnCallDone(Call* call) = 0;

 protected:
  ~CallOwner() = default;
};

struct Call final : Posted {
  IoThread* io = nullptr;
  Account* account = nullptr;        // Of the connection that asks.
  CallOwner* maybe_owner = nullptr;  // NULL: nobody waits any more
  // The outcome, with `text`: written by the core thread before it hands the call over, in the same cache line.
  kw_reply* reply = nullptr;
  int32_t code = KW_OK;
  uint32_t detail = 0;
  Rpc rpc = Rpc::kRange;
  union {
    // The common first member of all. Its first cache line is all that [core] needs to know what is asked, and by whom.
    alignas(64) kw_request request;
    kw_range_request range;
    kw_txn_request txn;
    kw_compact_request compact;
    kw_lease_request lease;
    kw_member_request member;
    kw_user_request user;
    kw_role_request role;
    kw_snapshot_request snapshot;
    kw_alarm_request alarm;
    kw_downgrade_request downgrade;
    kw_browse_request browse;
    kw_inspect_request inspect;
    kw_setting_request setting;
    kw_rule_request rule;
    kw_quota_request quota;
    kw_times_request times;
    kw_failover_request failover;
    kw_close_request close;
    kw_restore_request restore;
  };
  kw_op op = {};  // the operation of a plain put or delete
  Buffer input;   // what the request's slices point into
  Arena arena;
  std::string text;
  const void* response_options = nullptr;  // In `arena`: the parts of a cold RPC's request that shape its response.
  // Of the account.
  size_t input_bytes = 0;   // What `input` counts for.
  size_t answer_bytes = 0;  // What the answer counts for until it is there.
  size_t places = 0;
  uint64_t arrived_ns = 0;  // The latency of the request counts from this time.
  bool is_scan = false;
  AnswerSize answer_size = AnswerSize::kSmall;
  bool is_submitted = false;
  bool is_waiting = false;
  Call* next_waiting = nullptr;
  Call* previous_waiting = nullptr;

  Call() : txn{} {}
  // Copies a text that the request points to: a parsed message does not live as long.
  kw_slice Keep(std::string_view text) {
    auto* const copy = arena.Array<uint8_t>(text.size());
    std::copy(text.begin(), text.end(), copy);
    return {copy, text.size()};
  }
  // Zeroes the request union and fills its common part.
  template <typename Request>
  Request* Init(Request* member_of_this, uint16_t kind, uint64_t deadline_ns = 0) {
    *member_of_this = {};
    request.size = sizeof(Request);
    request.kind = kind;
    request.deadline_ns = deadline_ns;
    request.done = &Call::Done;
    request.ctx = this;
    return member_of_this;
  }
  Status status() const { return ToStatus(code, detail, text); }

 private:
  static void Done(kw_request* self, int32_t code, const kw_error* error, kw_reply* reply);
};

}  // namespace keyway::api_etcd
