// SPDX-License-Identifier: Apache-2.0
#include "host/offline/etcd_replay.h"

#include <gtest/gtest.h>

#include "absl/strings/str_cat.h"
#include "host/common/record_limit.h"
#include "kernel/auth/coding.h"

namespace keyway::core {
namespace {

std::string WireNumber(uint64_t field, uint64_t number) {
  std::string bytes;
  PutVarint(&bytes, field << 3);
  PutVarint(&bytes, number);
  return bytes;
}

std::string WireBytes(uint64_t field, std::string_view value) {
  std::string bytes;
  PutVarint(&bytes, field << 3 | 2);
  PutBytes(&bytes, value);
  return bytes;
}

std::string EtcdPut(std::string_view key) { return WireBytes(4, WireBytes(1, key)); }
std::string EtcdAlarm(uint64_t action, uint64_t alarm) {
  return WireBytes(10, WireNumber(1, action) + WireNumber(2, 7) + WireNumber(3, alarm));
}
// These make a RequestOp, and the transaction whose success branch it is.
std::string PutOp(std::string_view key, const std::string& more = "") {
  return WireBytes(2, WireBytes(1, key) + more);
}
std::string NestedOp(const std::string& op) { return WireBytes(4, WireBytes(2, op)); }
std::string EtcdTxn(const std::string& op) { return WireBytes(6, WireBytes(2, op)); }

class EtcdReplayTest : public testing::Test {
 protected:
  static constexpr uint64_t kAuthRevision = 9;

  // Alice may write the key "mine", and nothing else. Lease 1 holds that key, and lease 2 another one.
  void EnableAuth() {
    ASSERT_TRUE(replay.RestoreUserItem(1, auth::Encode("root", auth::User{.roles = {"root"}})));
    ASSERT_TRUE(replay.RestoreUserItem(2, auth::Encode("alice", auth::User{.roles = {"writer"}})));
    ASSERT_TRUE(replay.RestoreUserItem(
        3, auth::Encode("writer", auth::Role{.permissions = {{KW_PERMISSION_WRITE, "mine"}}})));
    replay.NoteKey("mine", 1);
    replay.NoteKey("other", 2);
    ASSERT_TRUE(replay.RestoreUserItem(0, auth::Encode(auth::Settings{true, kAuthRevision, 3})));
  }

  // Returns "refused", "left out", or the caller whose permissions the kernel will check.
  std::string Add(const std::string& request, std::string_view user = "", uint64_t revision = kAuthRevision) {
    const size_t before = replay.entries().empty() ? 0 : replay.entries().back().size();
    if (!replay.Add(WireBytes(100, WireBytes(2, user) + WireNumber(3, revision)) + request).ok())
      return "refused";
    if (replay.entries().empty() || replay.entries().back().size() == before) return "left out";
    EXPECT_TRUE(ProposalReader(std::string_view(replay.entries().back()).substr(before)).Next(&arena, &last));
    if (last.source.caller.kind == KW_CALLER_USER) return std::string(ToView(last.source.caller.name));
    return last.source.caller.kind == KW_CALLER_INTERNAL ? "trusted" : "anonymous";
  }

  EtcdReplay replay{2};
  Arena arena;
  Proposal last;
};

TEST_F(EtcdReplayTest, TranslatesWritesLeasesAndCompactions) {
  ASSERT_EQ(Add(EtcdPut("key")), "trusted");
  EXPECT_EQ(ToView(last.txn.then_ops[0].key), "key");
  ASSERT_EQ(Add(WireBytes(7, WireNumber(1, 40))), "trusted");
  EXPECT_EQ(std::pair(last.kind, last.revision), std::pair(ProposalKind::kCompact, int64_t{40}));
  ASSERT_EQ(Add(WireBytes(8, WireNumber(1, 1) + WireNumber(2, 77))), "trusted");
  EXPECT_EQ(std::pair(last.lease, last.ttl_s), std::pair(int64_t{77}, int64_t{2}))
      << "the minimal TTL applies";
  ASSERT_EQ(Add(WireBytes(11, WireBytes(1, WireNumber(1, 77) + WireNumber(2, 1)))), "trusted");
  EXPECT_EQ(std::pair(last.kind, last.ttl_s), std::pair(ProposalKind::kLeaseCheckpoint, int64_t{0}));
  EXPECT_EQ(Add(EtcdAlarm(KW_ALARM_GET, KW_ALARM_NONE)), "left out");
  EXPECT_EQ(Add(WireBytes(1012, "")), "left out");
}

TEST_F(EtcdReplayTest, RefusesWhatItCannotApply) {
  EXPECT_EQ(Add(WireBytes(4711, "")), "refused");
  EXPECT_EQ(Add(EtcdAlarm(KW_ALARM_ACTIVATE, KW_ALARM_CORRUPT)), "refused");
  EXPECT_EQ(Add(WireBytes(1100, WireBytes(1, "bob") + WireBytes(2, "clear text"))), "refused");
  EXPECT_EQ(Add(WireBytes(1200, WireBytes(1, std::string(100'000, 'r')))), "refused");
}

TEST_F(EtcdReplayTest, OnlyDeletionsPassWhileAMemberHasNoSpace) {
  replay.RaiseNoSpace(7);
  EXPECT_EQ(Add(EtcdPut("key")), "left out");
  EXPECT_EQ(Add(EtcdTxn(PutOp("key"))), "left out");
  EXPECT_EQ(Add(WireBytes(8, WireNumber(1, 60) + WireNumber(2, 77))), "left out");
  EXPECT_EQ(Add(EtcdTxn(NestedOp(PutOp("key")))), "refused");
  EXPECT_EQ(Add(WireBytes(5, WireBytes(1, "key"))), "trusted");
  Add(EtcdAlarm(KW_ALARM_DEACTIVATE, KW_ALARM_NO_SPACE));
  EXPECT_EQ(Add(EtcdPut("key")), "trusted");
}

TEST_F(EtcdReplayTest, AChangeOfUsersNeedsRootAndOutdatesEarlierTokens) {
  EnableAuth();
  const std::string add_role = WireBytes(1200, WireBytes(1, "new")), revoke = WireBytes(9, WireNumber(1, 2));
  EXPECT_EQ(Add(add_role, "alice"), "left out");
  EXPECT_EQ(Add(EtcdPut("mine"), "alice"), "alice");
  EXPECT_EQ(Add(add_role, "root", 1), "trusted");
  EXPECT_EQ(Add(add_role, "root"), "left out") << "the role exists";
  EXPECT_EQ(Add(EtcdPut("mine"), "root"), "anonymous");
  EXPECT_EQ(Add(EtcdTxn(PutOp("mine")), "root"), "left out");
  EXPECT_EQ(Add(revoke, "root"), "trusted");
  EXPECT_EQ(Add(revoke, "alice", kAuthRevision + 1), "alice");
}

TEST_F(EtcdReplayTest, ATransactionIsRefusedOnlyIfReleasesOfEtcdDisagreeAboutIt) {
  EnableAuth();
  EXPECT_EQ(Add(EtcdTxn(PutOp("mine", WireNumber(3, 1))), "alice"), "trusted");
  EXPECT_EQ(Add(EtcdTxn(NestedOp(PutOp("mine"))), "alice"), "trusted");
  EXPECT_EQ(Add(EtcdTxn(PutOp("other")), "alice"), "left out");
  EXPECT_EQ(Add(EtcdTxn(NestedOp(PutOp("other"))), "alice"), "refused");
  EXPECT_EQ(Add(EtcdTxn(PutOp("mine", WireNumber(4, 1))), "alice"), "refused")
      << "it reads the previous value";
  EXPECT_EQ(Add(EtcdTxn(PutOp("mine", WireNumber(3, 2))), "alice"), "refused")
      << "the lease holds another's key";
  EXPECT_EQ(Add(EtcdTxn(PutOp("other", WireNumber(3, 1))), "root"), "trusted");
  EXPECT_EQ(Add(EtcdTxn(PutOp("mine", WireNumber(3, 1))), "alice"), "refused")
      << "now the first lease does too";
  replay.SetMinorVersion(7);
  EXPECT_EQ(Add(EtcdTxn(NestedOp(PutOp("other"))), "alice"), "alice");
}

TEST_F(EtcdReplayTest, AValueThatASnapshotCannotCarryIsRefusedByItsKey) {
  const absl::Status status =
      replay.Add(EtcdTxn(NestedOp(PutOp("large", WireBytes(2, std::string(kImportedItemBytesMax, 'v'))))));
  EXPECT_TRUE(absl::IsOutOfRange(status));
  EXPECT_EQ(status.message().find("the key \"large\""), 0U) << status;
}

}  // namespace
}  // namespace keyway::core
