// SPDX-License-Identifier: Apache-2.0
//
// What the tests of this folder stand on: a member with the id 1, its disk in memory, and a transport that
// keeps what is sent.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "kernel/base/bytes.h"
#include "kernel/engine/engine.h"
#include "kernel/mvcc/txn_run.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/log/log_lane.h"
#include "kernel/replica/testing/memory_plugins_test_util.h"
#include "kernel/replica/peers/peer_port.h"
#include "kernel/replica/self.h"
#include "kernel/state/state.h"

namespace keyway::core {

// A transport that goes nowhere.
class SentFrames {
 public:
  SentFrames() {
    plugin_.self = this;
    table_.send = [](kw_plugin* plugin, const kw_frame* frames, size_t count) -> size_t {
      for (size_t i = 0; i < count; ++i) {
        std::string bytes(ToView(frames[i].head));
        bytes += ToView(frames[i].body);
        Of(plugin)->frames.push_back({frames[i].peer, frames[i].lane, bytes});
      }
      return count;
    };
    table_.set_peers = [](kw_plugin* plugin, uint64_t self_id, const kw_peer* peers, size_t count,
                          kw_error*) -> int32_t {
      Of(plugin)->self_id = self_id;
      Of(plugin)->peers.clear();
      for (size_t i = 0; i < count; ++i) Of(plugin)->peers.push_back(peers[i].id);
      Of(plugin)->peer_counts.push_back(count);
      return KW_OK;
    };
    table_.check_url = [](kw_plugin*, const char*, kw_error*) -> int32_t { return KW_OK; };
  }
  SentFrames(const SentFrames&) = delete;
  SentFrames& operator=(const SentFrames&) = delete;

  struct Frame {
    uint64_t to = 0;
    uint32_t lane = 0;
    std::string bytes;
    FrameHeader header() const {
      FrameHeader header;
      Reader reader(bytes);
      return DecodeFrameHeader(&reader, &header) ? header : FrameHeader{};
    }
    std::string_view body() const { return std::string_view(bytes).substr(kPeerHeaderBytes); }
  };
  std::vector<Frame> frames;
  std::vector<uint64_t> peers;  // Whom it was told to connect to,
  uint64_t self_id = 0;         // and under which name.
  std::vector<size_t> peer_counts;  // One entry for each call of set_peers().
  std::vector<Frame> Take() { return std::exchange(frames, {}); }

  kw_plugin* plugin() { return &plugin_; }
  const kw_transport* table() const { return &table_; }

 private:
  static SentFrames* Of(kw_plugin* plugin) { return static_cast<SentFrames*>(plugin->self); }

  kw_plugin plugin_{};
  kw_transport table_{};
};

struct TestMember {
  explicit TestMember(uint64_t id = 1, CoreConfig config = {}) : self(std::move(config), &logger, &registry) {
    self.identity = {.cluster_id = 100, .member_id = id, .incarnation = 10 + id};
    Pass(1000);
  }
  void Pass(uint64_t ms) { self.now_ns += ms * 1'000'000; }

  // With these members, all of them voters, and nothing applied.
  void MakeRaft(std::vector<raft::NodeId> voters) {
    for (raft::NodeId voter : voters) {
      const Member member{.id = voter, .peer_urls = {UrlOf(voter)}};
      if (state.members.cluster_id() == 0) {
        state.members.BeginAnew(self.identity.cluster_id, member);
      } else {
        KW_CHECK(state.members.Apply({.kind = ChangeKind::kAdd, .member = member}).ok());
      }
      state.SaveMember(voter);
    }
    raft::InitialState initial;
    initial.configuration.voters = std::move(voters);
    raft = std::make_unique<raft::Raft>(raft::Options{.id = self.identity.member_id}, std::move(initial));
  }
  static std::string UrlOf(uint64_t member) { return "http://" + std::to_string(member) + ":1"; }
  // Does what Raft and the lanes have to do. Applies what is committed, as entries that change nothing.
  void Run() {
    while (lanes.waiting() != 0 || (raft != nullptr && raft->HasOutput())) {
      if (raft != nullptr) Drain();
      lanes.Run();
    }
  }
  void Drain() {
    raft::Output output = raft->TakeOutput();
    if (output.append.has_value()) log_lane.Append(std::move(*output.append));
    for (const raft::Message& message : output.messages) port.Send(message);
    while (raft->applied_index() < raft->applicable_index()) raft->OnApplied(raft->applied_index() + 1);
  }
  void Lead() {
    raft->Campaign();
    Run();
    KW_CHECK(raft->role() == raft::Role::kLeader);
  }
  // The same by the votes of two. The first entry of the term is not with the log yet.
  void LeadWith(raft::NodeId voter) {
    const raft::NodeId id = self.identity.member_id;
    const uint64_t term = raft->term() + 1;
    raft->Campaign();
    raft->Step({.kind = raft::MessageKind::kPreVoteResponse, .from = voter, .to = id, .term = term});
    Run();
    raft->Step({.kind = raft::MessageKind::kVoteResponse, .from = voter, .to = id, .term = term});
    KW_CHECK(raft->role() == raft::Role::kLeader);
  }
  // A change of a key, as if an entry had been applied.
  void Put(std::string_view key, std::string_view value = "v") {
    kw_op put{};
    put.kind = KW_OP_PUT;
    put.key = ToSlice(key);
    put.value = ToSlice(value);
    const kw_txn txn{nullptr, &put, nullptr, 0, 1, 0};
    mvcc::TxnRun run(state.mvcc.get(), txn, nullptr);
    KW_CHECK(run.Step(10) == mvcc::Progress::kDone);
    state.CollectChanges(SIZE_MAX);
  }

  NullLogger logger;
  MetricsRegistry registry;
  MemoryStore store;
  MemoryLog log;
  Lanes lanes{log.plugin()};
  SentFrames sent;

  Self self;
  State state{{}};
  std::unique_ptr<raft::Raft> raft;
  PeerPort port{&self, sent.plugin(), sent.table()};
  Engine engine{store.plugin(), &lanes, 100, [this](const std::string& error) { self.Fail(error); }};
  LogLane log_lane{&self, raft, log.plugin(), &lanes};
};

}  // namespace keyway::core
