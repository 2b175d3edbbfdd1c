// SPDX-License-Identifier: Apache-2.0
//
// What the tests of this folder stand on: a member (replica_test_util.h) with the parts that a request needs, and
// clients that keep what they hear.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "kernel/replica/testing/replica_test_util.h"
#include "kernel/service/service.h"

namespace keyway::core {

// A request with what it heard.
template <typename Request>
struct Asked {
  Request request{};
  int answers = 0;
  Outcome outcome;
  std::string text;
  ReplyPtr reply;

  explicit Asked(uint16_t kind) {
    kw_request& head = *get();
    head.size = sizeof request;
    head.kind = kind;
    head.caller.kind = KW_CALLER_ANONYMOUS;
    head.ctx = this;
    head.done = [](kw_request* self, int32_t code, const kw_error* error, kw_reply* reply) {
      auto* own = static_cast<Asked*>(self->ctx);
      ++own->answers;
      own->outcome = {code, error == nullptr ? 0 : error->detail};
      if (error != nullptr) own->text = error->text;
      own->reply.reset(static_cast<Reply*>(reply));
    };
  }
  Asked(const Asked&) = delete;
  Asked& operator=(const Asked&) = delete;
  kw_request* get() { return reinterpret_cast<kw_request*>(&request); }
  bool is_ok() const { return answers == 1 && outcome.ok(); }
};

struct AskedPut : Asked<kw_txn_request> {
  explicit AskedPut(std::string_view key, std::string_view value = "v") : Asked(KW_REQ_TXN) {
    op.kind = KW_OP_PUT;
    op.key = ToSlice(key);
    op.value = ToSlice(value);
    request.txn.then_ops = &op;
    request.txn.then_count = 1;
    request.txn_flags = KW_TXN_PLAIN;
  }
  kw_op op{};
};

struct AskedRange : Asked<kw_range_request> {
  explicit AskedRange(std::string_view key) : Asked(KW_REQ_RANGE) { request.range.key = ToSlice(key); }
  size_t found() const { return reply == nullptr ? 0 : reply->results[0].record_count; }
};

// A member with a service, and the order in which it does things.
struct ServingMember : TestMember {
  explicit ServingMember(std::vector<raft::NodeId> voters = {1}, uint64_t id = 1, CoreConfig config = {})
      : TestMember(id, RemoveFloor(std::move(config))) {
    MakeRaft(std::move(voters));
    service.watches.Begin();
  }
  // The log then has only the entries that a test proposes. The simulator covers the floor.
  static CoreConfig RemoveFloor(CoreConfig config) {
    config.policy.release.floor_version = kClusterVersionOldest;
    return config;
  }
  // One turn after the other, until nothing more happens by itself.
  void Run() {
    while (Turn()) {
    }
  }
  // Returns whether the next one has something to do.
  bool Turn() {
    service.BeginTurn(1000);
    service.proposals.Flush();
    service.reads.Ask();
    service.applier.Run();
    if (raft->HasOutput()) Drain();
    lanes.Run();
    service.applier.Run();
    service.reads.Run(1000);
    const bool has_more = service.Step();
    service.proposals.Flush();
    return has_more || raft->HasOutput() || lanes.waiting() != 0 || service.reads.is_due() ||
           service.applier.is_due() || service.proposals.is_due() || service.leases.is_due() ||
           service.intake.size() != 0;
  }
  void Drain() {
    raft::Output output = raft->TakeOutput();
    if (output.append.has_value()) log_lane.Append(std::move(*output.append));
    for (const raft::Message& message : output.messages) port.Send(message);
    service.reads.OnStates(output.reads);
  }
  void Lead() {
    raft->Campaign();
    Run();
    KW_CHECK(raft->role() == raft::Role::kLeader);
    state.leases->Promote(static_cast<int64_t>(self.now_ms()), 0);
    service.OnLeader();
  }
  // Member 2 leads from now on.
  void Follow(uint64_t term) {
    raft->Step({.kind = raft::MessageKind::kHeartbeat, .from = 2, .to = 1, .term = term});
    Run();
    service.OnLeader();
    sent.Take();
  }
  // It hears nobody, and looks for another one.
  void LoseLeader() {
    raft->Campaign();
    Run();
    KW_CHECK(raft->leader() == 0);
    service.OnLeaderLost();
  }
  // As the members' port does it.
  void Hear(FrameKind kind, const std::string& body, uint64_t from = 2) {
    const FrameHeader header{
        .kind = kind, .cluster_id = 100, .from = from, .to = 1, .incarnation = 10 + from};
    Reader reader(body);
    switch (kind) {
      case FrameKind::kPropose:
        return service.forwarded.OnPropose(header, &reader);
      case FrameKind::kProposeQuery:
        return service.forwarded.OnQuery(from, &reader);
      case FrameKind::kProposeResult:
        return service.proposals.OnResult(from, &reader);
      case FrameKind::kProposeLost:
        return service.proposals.OnLost(from, &reader);
      case FrameKind::kLeaseQuery:
        return service.leases.OnQuery(header, &reader);
      case FrameKind::kLeaseAnswer:
        return service.leases.OnAnswer(from, &reader);
      default:
        KW_UNREACHABLE();
    }
  }
  void OnApplied(const raft::Entry& entry) {
    service.OnApplied();
    raft->OnApplied(entry.index);
  }

  Compaction compaction{self.config, &state, &engine, &lanes};
  Checkpointer checkpointer{{&self, raft, &state, &engine, &compaction, &log_lane},
                            [this] { service.OnStored(); }};
  Roster roster{&self, raft, &state.members};
  Farewells farewells{&self, raft, &state};
  Incarnations incarnations{&roster, &state, &engine};
  Peers peers{{&self, raft, &roster, &farewells, &incarnations, &port}};
  Damage damage{{&self, raft, &roster, &peers, &engine, &lanes}, [] {}};
  DigestMarks marks{{&self, raft, &state, &compaction, &damage, &port}, [](const std::string&) {}};
  Service service{{&self, raft, &state, &engine, &port, &compaction, &checkpointer, &damage, &marks, &peers,
                   &farewells, &incarnations, &lanes, &registry},
                  [this](const raft::Entry& entry) { OnApplied(entry); }};
};

}  // namespace keyway::core
