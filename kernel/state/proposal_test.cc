// SPDX-License-Identifier: Apache-2.0
#include "kernel/state/proposal.h"

#include <gtest/gtest.h>

#include "kernel/base/bytes.h"
#include "kernel/mvcc/mvcc.h"

namespace keyway::core {
namespace {

struct NestedTxn {
  kw_cmp cmps[2]{};
  kw_op then_ops[3]{}, else_ops[1]{}, nested_ops[1]{};
  kw_range range{};
  kw_txn nested{}, txn{};

  NestedTxn() {
    cmps[0] = {.key = ToSlice("k"), .value = ToSlice("v"), .target = KW_CMP_VALUE, .relation = KW_CMP_LESS};
    cmps[1] = {.key = ToSlice("k"),
               .end = ToSlice("l"),
               .number = -7,
               .target = KW_CMP_LEASE,
               .relation = KW_CMP_NOT_EQUAL};
    then_ops[0] = {
        .kind = KW_OP_PUT, .flags = KW_PUT_PREV_KV, .key = ToSlice("a"), .value = ToSlice("1"), .lease = 42};
    range = {.key = ToSlice("b"),
             .end = ToSlice("c"),
             .revision = 9,
             .limit = 3,
             .mod_max = 8,
             .sort_target = KW_SORT_MOD,
             .sort_order = KW_ORDER_DESCEND,
             .flags = KW_RANGE_KEYS_ONLY};
    then_ops[1] = {.kind = KW_OP_RANGE, .range = &range};
    nested_ops[0] = {
        .kind = KW_OP_DELETE, .flags = KW_DELETE_PREV_KV, .key = ToSlice("d"), .end = ToSlice("e")};
    nested = {.then_ops = nested_ops, .then_count = 1};
    then_ops[2] = {.kind = KW_OP_TXN, .txn = &nested};
    else_ops[0] = {.kind = KW_OP_DELETE, .key = ToSlice("x")};
    txn = {.cmps = cmps,
           .then_ops = then_ops,
           .else_ops = else_ops,
           .cmp_count = 2,
           .then_count = 3,
           .else_count = 1};
  }
};

TEST(Proposal, RoundTripsATransaction) {
  NestedTxn source;
  std::string entry;
  EncodeTxnProposal({1, 100}, source.txn, &entry);
  Arena arena;
  Proposal proposal;

  ASSERT_TRUE(ProposalReader(entry).Next(&arena, &proposal));
  EXPECT_EQ(proposal.source.origin, 1u);
  EXPECT_EQ(proposal.source.id, 100u);
  EXPECT_EQ(proposal.source.caller.kind, uint32_t{KW_CALLER_INTERNAL});
  ASSERT_EQ(proposal.txn.cmp_count, 2u);
  EXPECT_EQ(ToView(proposal.txn.cmps[0].value), "v");
  EXPECT_EQ(proposal.txn.cmps[1].number, -7);
  EXPECT_EQ(ToView(proposal.txn.cmps[1].end), "l");
  ASSERT_EQ(proposal.txn.then_count, 3u);
  EXPECT_EQ(proposal.txn.then_ops[0].lease, 42);
  EXPECT_EQ(proposal.txn.then_ops[0].flags, static_cast<uint32_t>(KW_PUT_PREV_KV));
  EXPECT_EQ(proposal.txn.then_ops[1].range->revision, 9);
  EXPECT_EQ(proposal.txn.then_ops[1].range->mod_max, 8);
  EXPECT_EQ(proposal.txn.then_ops[1].range->flags, KW_RANGE_KEYS_ONLY);
  ASSERT_EQ(proposal.txn.then_ops[2].txn->then_count, 1u);
  EXPECT_EQ(ToView(proposal.txn.then_ops[2].txn->then_ops[0].end), "e");
  ASSERT_EQ(proposal.txn.else_count, 1u);
  EXPECT_EQ(ToView(proposal.txn.else_ops[0].key), "x");
}

TEST(Proposal, RoundTripsTheOtherKindsInOneEntry) {
  std::string entry;
  EncodeCompactProposal({2, 101, {KW_CALLER_USER, 0, ToSlice("alice")}}, 55, &entry);
  EncodeLeaseProposal({3, 102, {KW_CALLER_ANONYMOUS, 0, {}}}, ProposalKind::kLeaseGrant, 7, 60, &entry);
  EncodeExpireProposal(12, 9, &entry);
  EncodeMemberProposal({4, 103}, ProposalKind::kMemberChange, "change", &entry);
  EncodeDigestMarkProposal(&entry);
  EncodeDigestVerdictProposal({300, true, 0x123456789abcdef0}, &entry);
  EncodeAlarmProposal({5, 104}, KW_ALARM_ACTIVATE, {.member_id = 77, .kind = KW_ALARM_CORRUPT}, &entry);
  EncodeDowngradeProposal({5, 105}, KW_DOWNGRADE_ENABLE, "3.6", &entry);
  Arena arena;
  Proposal proposal;
  ProposalReader reader(entry);

  ASSERT_TRUE(reader.Next(&arena, &proposal));
  EXPECT_EQ(proposal.kind, ProposalKind::kCompact);
  EXPECT_EQ(proposal.revision, 55);
  EXPECT_EQ(proposal.source.caller.kind, uint32_t{KW_CALLER_USER});
  EXPECT_EQ(ToView(proposal.source.caller.name), "alice");
  ASSERT_TRUE(reader.Next(&arena, &proposal));
  EXPECT_EQ(proposal.kind, ProposalKind::kLeaseGrant);
  EXPECT_EQ(proposal.lease, 7);
  EXPECT_EQ(proposal.ttl_s, 60);
  EXPECT_EQ(proposal.source.caller.kind, uint32_t{KW_CALLER_ANONYMOUS});
  EXPECT_EQ(ToView(proposal.source.caller.name), "");
  ASSERT_TRUE(reader.Next(&arena, &proposal));
  EXPECT_EQ(proposal.kind, ProposalKind::kLeaseExpire);
  EXPECT_EQ(proposal.term, 12u);
  EXPECT_EQ(proposal.lease, 9);
  ASSERT_TRUE(reader.Next(&arena, &proposal));
  EXPECT_EQ(proposal.member_change, "change");
  ASSERT_TRUE(reader.Next(&arena, &proposal));
  EXPECT_EQ(proposal.kind, ProposalKind::kDigestMark);
  ASSERT_TRUE(reader.Next(&arena, &proposal));
  EXPECT_EQ(proposal.kind, ProposalKind::kDigestVerdict);
  EXPECT_EQ(proposal.verdict.mark, 300u);
  EXPECT_TRUE(proposal.verdict.agreed);
  EXPECT_EQ(proposal.verdict.digest, 0x123456789abcdef0u);
  ASSERT_TRUE(reader.Next(&arena, &proposal));
  EXPECT_EQ(proposal.kind, ProposalKind::kAlarm);
  EXPECT_EQ(proposal.action, uint64_t{KW_ALARM_ACTIVATE});
  EXPECT_EQ(proposal.alarm.member_id, 77u);
  EXPECT_EQ(proposal.alarm.kind, uint32_t{KW_ALARM_CORRUPT});
  ASSERT_TRUE(reader.Next(&arena, &proposal));
  EXPECT_EQ(proposal.kind, ProposalKind::kDowngrade);
  EXPECT_EQ(proposal.action, uint64_t{KW_DOWNGRADE_ENABLE});
  EXPECT_EQ(proposal.version, "3.6");
  EXPECT_FALSE(reader.Next(&arena, &proposal));
  EXPECT_TRUE(reader.ok());
}

// Logs have such entries from the time before.
TEST(Proposal, IsReadWithoutAVersionAndACaller) {
  std::string entry;
  PutFixed32(&entry, 18);
  PutFixed64(&entry, 2);
  PutFixed64(&entry, 101);
  entry += {static_cast<char>(ProposalKind::kCompact), 55};
  Arena arena;
  Proposal proposal;
  ProposalReader reader(entry);

  ASSERT_TRUE(reader.Next(&arena, &proposal));

  EXPECT_EQ(proposal.source.id, 101u);
  EXPECT_EQ(proposal.source.caller.kind, uint32_t{KW_CALLER_ANONYMOUS});
  EXPECT_EQ(proposal.revision, 55);
}

// As the releases wrote it that told a put or delete of its own from a transaction.
TEST(Proposal, IsReadWithWhatOnceToldAPlainPut) {
  const kw_op put = {.kind = KW_OP_PUT, .key = ToSlice("k"), .value = ToSlice("v")};
  std::string entry;
  EncodeTxnProposal({2, 101}, {.then_ops = &put, .then_count = 1}, &entry);
  entry[24] = 1;  // Behind the caller.
  Arena arena;
  Proposal proposal;

  ASSERT_TRUE(ProposalReader(entry).Next(&arena, &proposal));

  ASSERT_EQ(proposal.txn.then_count, 1u);
  EXPECT_EQ(ToView(proposal.txn.then_ops[0].value), "v");
}

TEST(Proposal, OfAnUnknownVersionIsRefusedByName) {
  std::string entry;
  EncodeCompactProposal({2, 101}, 55, &entry);
  entry[21] = kCommandVersion + 1;
  Arena arena;
  Proposal proposal;
  ProposalReader reader(entry);

  EXPECT_FALSE(reader.Next(&arena, &proposal));

  EXPECT_FALSE(reader.ok());
  EXPECT_NE(reader.error().find("has command version 5, but"), std::string::npos) << reader.error();
}

TEST(Proposal, CarriesTheRolesOfAnExternalCallerFromVersionFourOn) {
  using std::literals::operator""sv;
  const kw_caller caller = {.kind = KW_CALLER_EXTERNAL, .name = ToSlice("ada\0\0dev\0"sv)};
  std::string entry;
  EncodeCompactProposal({2, 101, caller}, 55, &entry);
  Arena arena;
  Proposal proposal;

  ASSERT_TRUE(ProposalReader(entry).Next(&arena, &proposal));

  EXPECT_TRUE(IsSame(proposal.source.caller, caller));
  EXPECT_EQ(entry[21], 4);
  entry[21] = 3;
  EXPECT_FALSE(ProposalReader(entry).Next(&arena, &proposal));
  for (const std::string_view name : {""sv, "ada"sv, "ada\0"sv, "\0root\0"sv, "ada\0\0dev"sv}) {
    EXPECT_FALSE(IsSound(kw_caller{.kind = KW_CALLER_EXTERNAL, .name = ToSlice(name)})) << name;
  }
}

TEST(Proposal, SaysWhoAsks) {
  const std::string long_name(KW_CALLER_NAME_BYTES_MAX + 1, 'a');
  for (const kw_caller& caller : {kw_caller{}, kw_caller{.kind = KW_CALLER_USER}, kw_caller{.kind = 4},
                                  kw_caller{.kind = KW_CALLER_USER, .name = ToSlice(long_name)},
                                  kw_caller{.kind = KW_CALLER_INTERNAL, .name = ToSlice("alice")}}) {
    std::string entry;
    EncodeCompactProposal({2, 101, caller}, 55, &entry);
    Arena arena;
    Proposal proposal;

    EXPECT_FALSE(ProposalReader(entry).Next(&arena, &proposal)) << caller.kind;
  }
}

TEST(Proposal, RefusesEveryTruncation) {
  NestedTxn source;
  std::string entry;
  EncodeTxnProposal({1, 100}, source.txn, &entry);

  for (size_t size = 1; size < entry.size(); ++size) {
    Arena arena;
    Proposal proposal;
    ProposalReader reader(std::string_view(entry).substr(0, size));
    EXPECT_FALSE(reader.Next(&arena, &proposal)) << size;
    EXPECT_FALSE(reader.ok()) << size;
  }
}

// What was checked is what is applied.
TEST(Proposal, KeepsEveryBitOfAFlag) {
  kw_op op = {.kind = KW_OP_PUT, .flags = 0x1000 | KW_PUT_PREV_KV, .key = ToSlice("a")};
  kw_cmp cmp = {.key = ToSlice("k"), .target = 0x100 | KW_CMP_VALUE, .relation = 0x200};
  const kw_txn txn = {.cmps = &cmp, .then_ops = &op, .cmp_count = 1, .then_count = 1};
  std::string entry;
  EncodeTxnProposal({1, 100}, txn, &entry);
  Arena arena;
  Proposal proposal;
  ProposalReader reader(entry);

  ASSERT_TRUE(reader.Next(&arena, &proposal));

  EXPECT_EQ(proposal.txn.then_ops[0].flags, op.flags);
  EXPECT_EQ(proposal.txn.cmps[0].target, cmp.target);
  EXPECT_EQ(proposal.txn.cmps[0].relation, cmp.relation);
}

// Nothing else would notice if it lost track of the format: all would be slower.
TEST(Proposal, TellsTheKeysThatComeNext) {
  const kw_op put{.kind = KW_OP_PUT, .key = ToSlice("put"), .lease = 300};
  const kw_cmp cmp{.key = ToSlice("compared")};
  std::string entry;
  EncodeTxnProposal({1, 100}, {.then_ops = &put, .then_count = 1}, &entry);
  EncodeCompactProposal({1, 101}, 5, &entry);
  EncodeTxnProposal({1, 102}, {.cmps = &cmp, .then_ops = &put, .cmp_count = 1, .then_count = 1}, &entry);
  entry += "cut";
  ProposalReader reader(entry);

  for (const char* key : {"put", "", "compared", ""}) EXPECT_EQ(reader.SkipToKey(), key);

  EXPECT_EQ(reader.remaining(), 0u);
}

// Each level by itself would be covered by the bytes that follow; all of them together would take gigabytes.
TEST(Proposal, CountsOfAllLevelsTogetherAreCoveredByItsBytes) {
  constexpr uint64_t kCount = 1'000'000;
  std::string body(1, '\1');
  for (int level = 0; level < 200; ++level) {
    PutVarint(&body, 0);
    PutVarint(&body, kCount);
    body += {'\0', KW_OP_TXN};
  }
  body.append(4 * kCount + 1000, '\0');
  std::string entry;
  PutFixed32(&entry, static_cast<uint32_t>(17 + body.size()));
  PutFixed64(&entry, 1);
  PutFixed64(&entry, 1);
  entry.push_back(static_cast<char>(ProposalKind::kTxn));
  entry += body;
  Arena arena;
  Proposal proposal;
  ProposalReader reader(entry);

  EXPECT_FALSE(reader.Next(&arena, &proposal));

  EXPECT_LT(arena.bytes(), 2 * kCount * sizeof(kw_op));  // One level of operations.
}

// It would end every member that applies it.
TEST(Proposal, WhatIsTooDeepToBeDecodedIsRefusedBefore) {
  for (const size_t depth : {mvcc::kTxnDepthMax, mvcc::kTxnDepthMax + 1}) {
    std::vector<kw_txn> txns(depth + 1);
    std::vector<kw_op> ops(depth);
    for (size_t i = 0; i < depth; ++i) {
      ops[i] = {.kind = KW_OP_TXN, .txn = &txns[i + 1]};
      txns[i] = {.then_ops = &ops[i], .then_count = 1};
    }
    std::string entry;
    EncodeTxnProposal({1, 100}, txns[0], &entry);
    Arena arena;
    Proposal proposal;

    const bool is_decoded = ProposalReader(entry).Next(&arena, &proposal);

    EXPECT_EQ(is_decoded, depth == mvcc::kTxnDepthMax);
    EXPECT_EQ(mvcc::Mvcc::CheckTxn(txns[0], 10'000).ok(), is_decoded);
  }
}

TEST(Proposal, SurvivesEveryChangedByte) {
  NestedTxn source;
  std::string entry;
  EncodeTxnProposal({1, 100}, source.txn, &entry);

  for (size_t at = 0; at < entry.size(); ++at) {
    for (int value = 0; value < 256; value += 5) {
      std::string changed = entry;
      changed[at] = static_cast<char>(value);
      Arena arena;
      Proposal proposal;
      ProposalReader reader(changed);
      while (reader.Next(&arena, &proposal)) {
      }
    }
  }
}

}  // namespace
}  // namespace keyway::core
