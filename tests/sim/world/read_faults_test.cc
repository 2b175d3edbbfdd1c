// SPDX-License-Identifier: Apache-2.0
//
// Each kind of request that reads the storage engine meets each fault of that engine. The response is an error or the
// same as without the fault. When the fault has passed, the member serves the right data again.
#include <gtest/gtest.h>

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "kernel/state/store_format.h"
#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

enum class Reading : uint8_t { kRange, kOldRange, kCompare, kWrite, kWatch, kSnapshot, kHashKv, kHash };

// One member without a cache, and one request to it.
class ReadingMember {
 public:
  static constexpr size_t kRecordCount = 6;

  ReadingMember() {
    cluster_.StartAll();
    for (size_t i = 0; i < kRecordCount; ++i) {
      EXPECT_TRUE(script_.Put(0, "k" + std::to_string(i % 3), "value" + std::to_string(i)));
    }
    cluster_.RunUntil(cluster_.scheduler().now_ns() + (2 * kSecond), nullptr);
    cluster_.StopMachine(0, kMillisecond);  // No record stays in memory.
    cluster_.RunUntil(cluster_.scheduler().now_ns() + (3 * kSecond), nullptr);
  }

  SimNode& node() { return cluster_.node(0); }

  // Returns nothing if the request fails or the member stops.
  std::optional<std::string> Read(Reading reading) {
    reading == Reading::kWatch ? OpenWatch() : Submit(MakeRequest(reading));
    EXPECT_TRUE(cluster_.RunUntil(cluster_.scheduler().now_ns() + (60 * kSecond),
                                  [this] { return code_.has_value() || !cluster_.IsUp(0); }))
        << "the request has no response " << cluster_.failure();
    return code_ == KW_OK ? std::optional(response_) : std::nullopt;
  }

  // Waits until the member accepts a write, and returns all its keys.
  auto ReadAfterRecovery() {
    for (int second = 0; second < 60 && !script_.Put(0, "later", "1"); ++second) {
      cluster_.RunUntil(cluster_.scheduler().now_ns() + kSecond, nullptr);
    }
    EXPECT_EQ(cluster_.failure(), "");
    return script_.ReadAll(0);
  }

 private:
  static Swarm MakeSwarm() {
    Swarm swarm;
    swarm.voters = 1;
    swarm.spares = 0;
    swarm.cache_bytes = swarm.recent_bytes = 0;
    swarm.digest_interval_ms = 0;
    swarm.history_revisions_per_read = 2;
    return swarm;
  }

  kw_request* MakeRequest(Reading reading) {
    if (reading == Reading::kSnapshot) {
      snapshot_.req = {.size = sizeof snapshot_, .kind = KW_REQ_SNAPSHOT};
      return &snapshot_.req;
    }
    if (reading >= Reading::kHashKv) {
      hash_.req.size = sizeof hash_;
      hash_.req.kind = reading == Reading::kHash ? KW_REQ_HASH : KW_REQ_HASH_KV;
      return &hash_.req;
    }
    Request request;
    request.txn.then_ops.push_back({KW_OP_RANGE, 0, "k", "l"});
    if (reading == Reading::kOldRange) {
      request.txn.then_ops[0].range =
          std::make_shared<RangeOptions>(RangeOptions{.revision = 5, .sort_target = KW_SORT_VALUE});
    }
    if (reading == Reading::kCompare || reading == Reading::kWrite) {
      request.kind = Kind::kTxn;
      request.txn.compares.push_back({"k0", "", "value3", 0, KW_CMP_VALUE, KW_CMP_EQUAL});
    }
    if (reading == Reading::kWrite) {
      request.txn.then_ops = {{KW_OP_PUT, KW_PUT_IGNORE_VALUE, "k1"},
                              {KW_OP_DELETE, KW_DELETE_PREV_KV, "k2"}};
      request.txn.else_ops = {{KW_OP_PUT, 0, "wrong branch"}};
    }
    return holder_.emplace(std::move(request)).get();
  }

  void Submit(kw_request* request) {
    request->caller.kind = KW_CALLER_ANONYMOUS;
    request->ctx = this;
    request->done = [](kw_request* self, int32_t code, const kw_error*, kw_reply* reply) {
      auto* member = static_cast<ReadingMember*>(self->ctx);
      member->code_ = code;
      if (reply == nullptr) return;
      member->RecordReply(*reply);
      reply->release(reply);
    };
    cluster_.Submit(0, request);
  }

  void RecordReply(const kw_reply& reply) {
    if (reply.hash != nullptr) response_ = std::to_string(reply.hash->hash);
    for (size_t i = 0; reply.snapshot != nullptr && i < reply.snapshot->record_count; ++i) {
      response_ += ToView(reply.snapshot->records[i].record);
    }
    for (const OpResult& result : ToResponse(reply).results) {
      for (const KeyValue& pair : result.pairs)
        response_ += pair.key + pair.value + std::to_string(pair.mod_revision);
    }
  }

  void OpenWatch() {
    sink_.self = this;
    sink_.deliver = [](void* self, kw_delivery* delivery) {
      for (size_t i = 0; i < delivery->batch_count; ++i) {
        static_cast<ReadingMember*>(self)->RecordBatch(delivery->batches[i]);
      }
      delivery->release(delivery);
    };
    cluster_.WatchOpen(0, {.size = sizeof(kw_watch),
                           .flags = KW_WATCH_PREV_KV,
                           .caller = {.kind = KW_CALLER_ANONYMOUS},
                           .key = ToSlice("k"),
                           .end = ToSlice("l"),
                           .start_revision = 4,
                           .credit_bytes = 1 << 20,
                           .sink = &sink_});
  }

  void RecordBatch(const kw_watch_batch& batch) {
    if (batch.kind == KW_WATCH_CANCELED) code_ = batch.code;
    for (size_t i = 0; i < batch.event_count; ++i) {
      const kw_event& event = *batch.events[i];
      response_.append(ToView(event.record)).append(ToView(event.prev));
      if (event.mod_revision == script_.last_revision()) code_ = KW_OK;
    }
  }

  std::optional<RequestHolder> holder_;
  kw_snapshot_request snapshot_{};
  kw_compact_request hash_{};
  kw_watch_sink sink_{};
  std::optional<int32_t> code_;
  std::string response_;
  Cluster cluster_{1, MakeSwarm(), false};
  Script script_{&cluster_};
};

class ReadFaults : public testing::TestWithParam<Reading> {
 protected:
  using Change = std::function<void(SimNode&)>;

  void SetUp() override {
    ReadingMember member;
    response_ = member.Read(GetParam()).value_or("");
    keys_ = member.ReadAfterRecovery();
    ASSERT_NE(response_, "");
    ASSERT_TRUE(keys_.has_value() && keys_->contains("later"));
  }

  void CheckFault(const Change& inject, const Change& repair) {
    ReadingMember member;
    inject(member.node());
    const std::optional<std::string> response = member.Read(GetParam());
    repair(member.node());
    failure_count_ += response.has_value() ? 0 : 1;
    EXPECT_EQ(response.value_or(response_), response_);
    // A write reads the engine only after it is committed, so it takes effect even if its response is an error.
    EXPECT_EQ(member.ReadAfterRecovery(), keys_);
  }

  std::string response_;
  std::optional<std::map<std::string, std::string>> keys_;
  int failure_count_ = 0;
};

TEST_P(ReadFaults, EachCallFails) {
  for (const Call call :
       {Call::kStoreViewOpen, Call::kStoreGet, Call::kStoreCursorOpen, Call::kStoreCursorNext}) {
    for (const int32_t code : {KW_DATA_LOSS, KW_INTERNAL}) {
      bool has_failed = true;
      for (uint64_t nth = 1; has_failed && !HasFailure(); ++nth) {
        SCOPED_TRACE(testing::Message() << NameOf(call) << " " << nth << " fails with " << code);
        CheckFault([&](SimNode& node) { node.FailCall(call, nth, code); },
                   [&](SimNode& node) {
                     has_failed = node.had_fault();
                     node.FailCall(call, 0, KW_OK);
                   });
      }
    }
  }
  EXPECT_GT(failure_count_, 0);
}

INSTANTIATE_TEST_SUITE_P(Requests, ReadFaults,
                         testing::Values(Reading::kRange, Reading::kOldRange, Reading::kCompare,
                                         Reading::kWrite, Reading::kWatch, Reading::kSnapshot,
                                         Reading::kHashKv, Reading::kHash));

// A hash is left out, because its purpose is to differ when the records do.
class RecordFaults : public ReadFaults {
 protected:
  static void WriteRecord(SimNode& node, uint32_t kind, const std::string& key, const std::string& value) {
    const kw_kv_op op = {kind, core::kTableRevisions, ToSlice(key), ToSlice(value)};
    kw_error error{.size = sizeof(kw_error)};
    ASSERT_EQ(node.store().table()->write(node.store().plugin(), &op, 1, &error), KW_OK);
  }
};

TEST_P(RecordFaults, EachRecordIsChangedCutMisplacedOrLost) {
  const SimStore::Table records = (*ReadingMember().node().store().Copy())[core::kTableRevisions];
  ASSERT_EQ(records.size(), ReadingMember::kRecordCount);
  std::string neighbor = records.rbegin()->second;
  for (const auto& record : records) {
    std::string changed = record.second;
    changed.at(changed.find("value")) = 'V';
    for (const std::string& value : {changed, record.second.substr(0, 3), neighbor, std::string()}) {
      SCOPED_TRACE(testing::PrintToString(record) + " becomes " + testing::PrintToString(value));
      CheckFault(
          [&](SimNode& node) {
            WriteRecord(node, value.empty() ? KW_KV_DELETE : KW_KV_PUT, record.first, value);
          },
          [&](SimNode& node) { WriteRecord(node, KW_KV_PUT, record.first, record.second); });
    }
    neighbor = record.second;
  }
  EXPECT_GT(failure_count_, 0);
}

INSTANTIATE_TEST_SUITE_P(Requests, RecordFaults,
                         testing::Values(Reading::kRange, Reading::kOldRange, Reading::kCompare,
                                         Reading::kWrite, Reading::kWatch, Reading::kSnapshot));

}  // namespace
}  // namespace keyway::sim
