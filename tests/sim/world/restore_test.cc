// SPDX-License-Identifier: Apache-2.0
//
// Online restores in a simulated cluster, while members crash, are cut off and catch up by snapshots, and while commands are
// abandoned, taken over and aborted. Clients write all keys with one value in one transaction, and a restore needs several
// writes. So a read, a snapshot or a watch that shows two values at once has seen a part of a restore.
#include "keyway/restore.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "kernel/service/testing/service_test_util.h"
#include "tests/sim/world/cluster_internal.h"
#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

constexpr size_t kRestoredKeyCount = 9, kKeysPerRestoreWrite = 3;
constexpr int64_t kBackupVersion = 7;
constexpr std::string_view kBackupValuePrefix = "backup ";

using RestoredValues = std::map<std::string, std::string>;

std::string NameRestoredKey(size_t number) { return "k" + std::to_string(number); }

class RestoreWorld {
 public:
  struct Counts {
    size_t whole_reads = 0, whole_snapshots = 0, refusals = 0;
  };

  explicit RestoreWorld(uint64_t seed)
      : random_(seed), cluster_(seed, MakeSwarm(), false), script_(&cluster_) {
    cluster_.StartAll();
    Pass(3 * kSecond);
    SubmitWrite(0);
    Pass(kSecond);
    is_loaded_ = true;
  }

  // Abandons one run halfway, and lets a second one finish or abort the restore.
  void RunRound(bool aborts) {
    const std::string backup_value = std::string(kBackupValuePrefix) + std::to_string(last_run_);
    OpenWatches();
    Pass(100 * kMillisecond);
    InjectFault();
    const restore::Sender first = Freeze();
    const int64_t frozen_revision = ReadProgress().frozen_revision;
    const std::string earlier_value = ReadValue();
    Repeat(KW_RESTORE_START, restore::Encode(restore::Start{first, frozen_revision, frozen_revision + 1000}));
    Write(first, backup_value, 1 + random_.Below(2));
    Heal();
    InjectFault();
    const restore::Sender second = Freeze();
    EXPECT_NE(TryStep(KW_RESTORE_WRITE, EncodeWrite(first, "late", 0)).code, KW_OK);
    EXPECT_NE(TryStep(KW_RESTORE_FINISH, restore::Encode(restore::Finish{first, kRestoredKeyCount})).code,
              KW_OK);
    EXPECT_NE(
        TryStep(KW_RESTORE_FINISH, restore::Encode(restore::Finish{second, kRestoredKeyCount + 1})).code,
        KW_OK);
    const std::string& value = aborts ? earlier_value : backup_value;
    Write(second, value, kRestoredKeyCount / kKeysPerRestoreWrite);
    is_writing_ = false;
    Pass(20 * kSecond);  // No client's write may be pending when the cluster opens.
    Repeat(aborts ? KW_RESTORE_ABORT : KW_RESTORE_FINISH,
           restore::Encode(restore::Finish{second, kRestoredKeyCount}));
    EXPECT_EQ(ReadValue(), value);
    Heal();
    CheckResponses(frozen_revision, earlier_value);
    is_writing_ = true;
  }

  [[nodiscard]] const Counts& counts() const { return counts_; }

 private:
  struct ClientWrite {
    ClientWrite() : asked(KW_REQ_TXN) {}
    core::Asked<kw_txn_request> asked;
    std::string value;
    std::vector<kw_op> ops;
  };

  static Swarm MakeSwarm() {
    Swarm swarm;
    swarm.log_entries_kept = 0;  // A member that was down then needs a snapshot.
    swarm.log_entries_per_truncation = 1;
    return swarm;
  }

  // ---- the clients ----

  void Pass(uint64_t duration_ns) {
    const uint64_t end_ns = cluster_.scheduler().now_ns() + duration_ns;
    while (cluster_.scheduler().now_ns() < end_ns && cluster_.failure().empty()) {
      if (const size_t slot = random_.Below(3); is_loaded_ && cluster_.IsUp(slot)) SubmitRandomRequest(slot);
      const uint64_t pause_ns = random_.Chance(900'000) ? 2 * kMillisecond : 300 * kMillisecond;
      cluster_.RunUntil(cluster_.scheduler().now_ns() + random_.Between(1, pause_ns), nullptr);
    }
  }

  void SubmitWrite(size_t slot) {
    ClientWrite& write = writes_.emplace_back();
    write.value = std::to_string(writes_.size());
    for (const std::string& key : keys_)
      write.ops.push_back({.kind = KW_OP_PUT, .key = ToSlice(key), .value = ToSlice(write.value)});
    write.asked.request.txn = {.then_ops = write.ops.data(), .then_count = write.ops.size()};
    cluster_.Submit(slot, write.asked.get());
  }

  core::AskedRange* AddRange(uint16_t flags) {
    core::AskedRange& range = ranges_.emplace_back("k");
    range.request.range.end = ToSlice("l");
    range.get()->flags = flags;
    return &range;
  }

  void SubmitRandomRequest(size_t slot) {
    const uint64_t choice = random_.Below(100);
    if (choice < 20 && is_writing_) return SubmitWrite(slot);
    if (choice < 97) return cluster_.Submit(slot, AddRange(choice < 70 ? KW_REQ_SERIALIZABLE : 0)->get());
    CheckSnapshots();
    cluster_.Submit(slot, snapshots_.emplace_back(KW_REQ_SNAPSHOT).get());
  }

  void OpenWatches() {
    for (size_t slot = 0; slot < 3; ++slot) {
      cluster_.WatchOpen(slot, {.size = sizeof(kw_watch),
                                .caller = {.kind = KW_CALLER_ANONYMOUS},
                                .key = ToSlice("k"),
                                .end = ToSlice("l"),
                                .credit_bytes = 1 << 30,
                                .sink = &sink_});
    }
  }

  // ---- the command ----

  template <typename Request>
  keyway::Outcome Await(core::Asked<Request>* asked) {
    cluster_.Submit((victim_ + 1 + random_.Below(2)) % 3, asked->get());
    const uint64_t end_ns = cluster_.scheduler().now_ns() + (20 * kSecond);
    while (asked->answers == 0 && cluster_.scheduler().now_ns() < end_ns && cluster_.failure().empty())
      Pass(1);
    return asked->answers == 0 ? Failure(KW_DETAIL_TIMEOUT) : asked->outcome;
  }

  keyway::Outcome TryStep(uint64_t action, std::string body) {
    core::Asked<kw_restore_request>& step = steps_.emplace_back(KW_REQ_RESTORE);
    step.request.action = action;
    step.request.body = ToSlice(bodies_.emplace_back(std::move(body)));
    return Await(&step);
  }

  // Only a last step is refused after an attempt of its own has succeeded.
  void Repeat(uint64_t action, const std::string& body) {
    for (int attempt = 0; attempt < 20; ++attempt, Pass(kSecond)) {
      const keyway::Outcome outcome = TryStep(action, body);
      if (outcome.ok() ||
          (outcome.code == KW_FAILED_PRECONDITION && attempt > 0 && action >= KW_RESTORE_FINISH))
        return;
    }
    ADD_FAILURE() << "step " << action << " failed: " << steps_.back().text << cluster_.failure();
  }

  restore::Progress ReadProgress() {
    Repeat(KW_RESTORE_STATUS, "");
    if (steps_.back().reply == nullptr) return {};
    const kw_reply& reply = *steps_.back().reply;
    history_ = GetHistoryId(DecodeHistory(ToView(reply.status->history)));
    for (const kw_rule& rule : std::span(reply.rules, reply.rule_count)) {
      if (ToView(rule.name) == restore::kProgressRule)
        return restore::Decode<restore::Progress>(ToView(rule.value)).value();
    }
    return {};
  }

  restore::Sender Freeze() {
    const uint64_t replaced_run = ReadProgress().run;
    const restore::Sender sender = {history_, ++last_run_};
    Repeat(KW_RESTORE_FREEZE, restore::Encode(restore::Freeze{sender, replaced_run}));
    return sender;
  }

  std::string EncodeWrite(const restore::Sender& sender, const std::string& value, size_t batch) {
    restore::Write write = {.sender = sender};
    for (const std::string& key :
         std::span(keys_).subspan(batch * kKeysPerRestoreWrite, kKeysPerRestoreWrite))
      write.keys.push_back({.key = key, .value = value, .create_revision = 2, .version = kBackupVersion});
    return restore::Encode(write);
  }

  void Write(const restore::Sender& sender, const std::string& value, size_t batches) {
    for (size_t batch = 0; batch < batches; ++batch) {
      Repeat(KW_RESTORE_WRITE, EncodeWrite(sender, value, batch));
      Pass(random_.Below(30) * kMillisecond);
    }
  }

  std::string ReadValue() {
    for (int attempt = 0; attempt < 20; ++attempt, Pass(kSecond)) {
      core::AskedRange* const range = AddRange(0);
      if (Await(range).ok()) return ToResponse(*range->reply).results.at(0).pairs.at(0).value;
    }
    ADD_FAILURE() << "the keys cannot be read";
    return "";
  }

  // ---- faults and checks ----

  void InjectFault() {
    CheckSnapshots();
    victim_ = random_.Below(3);
    if (random_.Chance(500'000)) return cluster_.KillMachine(victim_, /*power_loss=*/random_.Chance(500'000));
    for (const size_t other : {(victim_ + 1) % 3, (victim_ + 2) % 3}) {
      cluster_.network().Block(victim_, other, true);
      cluster_.network().Block(other, victim_, true);
    }
  }

  void Heal() {
    if (random_.Chance(500'000)) Pass(3 * kSecond);  // The others truncate their logs.
    cluster_.network().HealAll();
    CheckSnapshots();
    const bool loses_power = random_.Chance(300'000);
    for (size_t slot = 0; slot < 3; ++slot) {
      if (loses_power && cluster_.IsUp(slot)) cluster_.KillMachine(slot, /*power_loss=*/true);
    }
    for (size_t slot = 0; slot < 3; ++slot) {
      EXPECT_TRUE(cluster_.IsUp(slot) || cluster_.StartAlone(slot)) << cluster_.node(slot).failure();
    }
    Pass(2 * kSecond);
    std::string why;
    EXPECT_TRUE(cluster_.RunUntil(cluster_.scheduler().now_ns() + (60 * kSecond), [&] {
      return cluster_.IsTogether(&why);
    })) << why;
    EXPECT_EQ(cluster_.failure(), "");
  }

  static void ExpectWhole(const RestoredValues& values) {
    ASSERT_EQ(values.size(), kRestoredKeyCount);
    for (const auto& [key, value] : values) ASSERT_EQ(value, values.begin()->second) << key;
  }

  // Releases the replies, because a member keeps only a few snapshots open, and none when it ends.
  void CheckSnapshots() {
    for (core::Asked<kw_snapshot_request>& snapshot : snapshots_) {
      const ReplyPtr reply = std::move(snapshot.reply);
      if (reply == nullptr || reply->snapshot->is_last == 0) continue;
      RestoredValues values;
      for (const kw_snapshot_record& record :
           std::span(reply->snapshot->records, reply->snapshot->record_count)) {
        if (record.is_delete != 0) continue;  // A restore deletes a key only to write it again.
        mvcc::RecordFields fields;
        ASSERT_TRUE(mvcc::DecodeRecord(ToView(record.record), &fields));
        values[std::string(fields.key)] = fields.value;
      }
      ExpectWhole(values);
      ++counts_.whole_snapshots;
    }
  }

  void CheckResponses(int64_t frozen_revision, const std::string& frozen_value) {
    CheckSnapshots();
    for (core::AskedRange& range : ranges_) {
      if (range.text.starts_with(restore::kRefusalPrefix)) ++counts_.refusals;
      const ReplyPtr reply = std::move(range.reply);
      if (reply == nullptr) continue;
      RestoredValues values;
      const auto response = ToResponse(*reply);
      for (const KeyValue& pair : response.results.at(0).pairs) {
        values[pair.key] = pair.value;
        ASSERT_TRUE(!pair.value.starts_with(kBackupValuePrefix) || pair.version == kBackupVersion);
      }
      ExpectWhole(values);
      ++counts_.whole_reads;
    }
    std::set<int64_t> revisions;
    for (const ClientWrite& write : writes_) {
      if (write.asked.reply == nullptr) continue;
      const int64_t revision = write.asked.reply->revision;
      ASSERT_TRUE(revisions.insert(revision).second) << revision;
      ASSERT_LE(revision, frozen_revision) << "a write was acknowledged during the restore";
      ASSERT_TRUE(revision != frozen_revision || write.value == frozen_value);
    }
  }

  static void CheckDelivery(void* /*self*/, kw_delivery* delivery) {
    for (const kw_watch_batch& batch : std::span(delivery->batches, delivery->batch_count)) {
      for (const kw_event* const event : std::span(batch.events, batch.event_count)) {
        mvcc::RecordFields fields;
        EXPECT_TRUE(mvcc::DecodeRecord(ToView(event->record), &fields));
        EXPECT_TRUE(event->kind == KW_EVENT_PUT && !fields.value.starts_with(kBackupValuePrefix));
      }
    }
    delivery->release(delivery);
  }

  static std::vector<std::string> ListKeys() {
    std::vector<std::string> keys;
    while (keys.size() < kRestoredKeyCount) keys.push_back(NameRestoredKey(keys.size()));
    return keys;
  }

  // The requests outlive the cluster.
  const std::vector<std::string> keys_ = ListKeys();
  std::deque<ClientWrite> writes_;
  std::deque<core::AskedRange> ranges_;
  std::deque<core::Asked<kw_snapshot_request>> snapshots_;
  std::deque<core::Asked<kw_restore_request>> steps_;
  std::deque<std::string> bodies_;
  kw_watch_sink sink_{this, &CheckDelivery};
  Random random_;
  Cluster cluster_;
  Script script_;
  bool is_loaded_ = false, is_writing_ = true;
  size_t victim_ = 0;
  uint64_t history_ = 0, last_run_ = 0;
  Counts counts_;
};

TEST(OnlineRestore, ShowsOnlyWholeStatesUnderFaults) {
  size_t whole_snapshots = 0;
  for (uint64_t seed = 1; seed <= 40 && !HasFailure(); ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    RestoreWorld world(seed);
    for (int round = 0; round < 3 && !HasFailure(); ++round) world.RunRound(/*aborts=*/round == 1);
    EXPECT_GT(world.counts().whole_reads, 0U);
    EXPECT_GT(world.counts().refusals, 0U);
    whole_snapshots += world.counts().whole_snapshots;
  }
  EXPECT_GT(whole_snapshots, 0U);
}

}  // namespace
}  // namespace keyway::sim
