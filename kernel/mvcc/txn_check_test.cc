// SPDX-License-Identifier: Apache-2.0
//
// The static checks, table by table; the overlap rule also against a literal, slow port of etcd's.
#include <gtest/gtest.h>

#include <random>

#include "kernel/mvcc/testing/test_support.h"

namespace keyway::mvcc {
namespace {

uint32_t Check(const TxnBuilder& builder, size_t ops_max = 128) {
  return Mvcc::CheckTxn(builder.txn(), ops_max).detail;
}

TEST(CheckRange, RefusesEmptyKeysAndUnknownSorts) {
  kw_range range{};
  EXPECT_EQ(Mvcc::CheckRange(range).detail, uint32_t{KW_DETAIL_EMPTY_KEY});
  range.key = ToSlice("k");
  EXPECT_TRUE(Mvcc::CheckRange(range).ok());
  range.sort_order = 3;
  EXPECT_EQ(Mvcc::CheckRange(range), (Outcome{KW_INVALID_ARGUMENT, KW_DETAIL_INVALID_SORT_OPTION}));
  range.sort_order = KW_ORDER_DESCEND;
  range.sort_target = 5;
  EXPECT_EQ(Mvcc::CheckRange(range).detail, uint32_t{KW_DETAIL_INVALID_SORT_OPTION});
}

TEST(CheckTxn, ChecksSingleOps) {
  EXPECT_EQ(Check(Txn().Put("", "v")), uint32_t{KW_DETAIL_EMPTY_KEY});
  EXPECT_EQ(Check(Txn().Delete("", "z")), uint32_t{KW_DETAIL_EMPTY_KEY});
  EXPECT_EQ(Check(Txn().Range("", "z")), uint32_t{KW_DETAIL_EMPTY_KEY});
  EXPECT_EQ(Check(Txn().If("", KW_CMP_MOD, KW_CMP_EQUAL, 0)), uint32_t{KW_DETAIL_EMPTY_KEY});
  EXPECT_EQ(Check(Txn().Put("k", "v", KW_PUT_IGNORE_VALUE)), uint32_t{KW_DETAIL_VALUE_PROVIDED});
  EXPECT_EQ(Check(Txn().Put("k", "v", KW_PUT_IGNORE_LEASE, 1)), uint32_t{KW_DETAIL_LEASE_PROVIDED});
  EXPECT_EQ(Check(Txn().Put("k", "", KW_PUT_IGNORE_VALUE | KW_PUT_IGNORE_LEASE)), 0u);
  EXPECT_EQ(Check(Txn().Unset()), uint32_t{KW_DETAIL_KEY_NOT_FOUND});
  EXPECT_EQ(Check(Txn().Else().Unset()), uint32_t{KW_DETAIL_KEY_NOT_FOUND});
  EXPECT_EQ(Check(Txn()), 0u);
  // The order: compares, then ops in their order.
  EXPECT_EQ(Check(Txn().If("", KW_CMP_MOD, KW_CMP_EQUAL, 0).Unset()), uint32_t{KW_DETAIL_EMPTY_KEY});
  EXPECT_EQ(Check(Txn().Unset().Put("", "")), uint32_t{KW_DETAIL_KEY_NOT_FOUND});
  EXPECT_EQ(Check(Txn().Put("k", "").Put("k", "").Else().Unset()), uint32_t{KW_DETAIL_KEY_NOT_FOUND});
}

TEST(CheckTxn, OneOpAloneGetsTheSameChecks) {
  EXPECT_EQ(Mvcc::CheckTxn(Txn().Put("", "v").txn(), 128).detail, uint32_t{KW_DETAIL_EMPTY_KEY});
  EXPECT_EQ(Mvcc::CheckTxn(Txn().Put("k", "v", KW_PUT_IGNORE_VALUE).txn(), 0).detail,
            uint32_t{KW_DETAIL_VALUE_PROVIDED});
  EXPECT_TRUE(Mvcc::CheckTxn(Txn().Delete("k").txn(), 0).ok());
  EXPECT_EQ(Mvcc::CheckTxn(Txn().Nested(Txn().Put("k", "").Put("k", "")).txn(), 128).detail,
            uint32_t{KW_DETAIL_DUPLICATE_KEY});
}

TEST(CheckTxn, CountsOpsAndLeavesTheRestToNested) {
  EXPECT_EQ(Check(Txn().Put("a", "").Put("b", "").Put("c", ""), 2), uint32_t{KW_DETAIL_TOO_MANY_OPS});
  EXPECT_EQ(Check(Txn().Put("a", "").Put("b", "").Else().Put("c", "").Put("d", ""), 2), 0u);
  // One op of this level leaves one for the next.
  EXPECT_EQ(Check(Txn().Nested(Txn().Put("a", "")), 2), 0u);
  EXPECT_EQ(Check(Txn().Nested(Txn().Put("a", "").Put("b", "")), 2), uint32_t{KW_DETAIL_TOO_MANY_OPS});
  EXPECT_EQ(Check(Txn()
                      .If("a", KW_CMP_MOD, KW_CMP_EQUAL, 0)
                      .If("b", KW_CMP_MOD, KW_CMP_EQUAL, 0)
                      .Nested(Txn().Put("a", "")),
                  2),
            uint32_t{KW_DETAIL_TOO_MANY_OPS});
  EXPECT_EQ(Check(Txn().Nested(Txn()), 1), 0u);
}

// Three levels of 39 were 59,319 operations, each member's death at apply.
TEST(CheckTxn, BoundsAllNestedTxnsTogether) {
  auto wide = [](int levels, auto& self) -> TxnBuilder {
    TxnBuilder txn;
    for (int i = 0; i < 39; ++i) {
      if (levels > 1) {
        txn.Nested(self(levels - 1, self));
      } else {
        txn.Range("k");
      }
    }
    return txn;
  };
  EXPECT_EQ(Check(wide(1, wide), 128), 0u);
  EXPECT_EQ(Check(wide(2, wide), 128), 0u);
  EXPECT_EQ(Check(wide(3, wide), 128), uint32_t{KW_DETAIL_TOO_MANY_OPS});
  EXPECT_EQ(Check(wide(3, wide), 10'000), 0u);
}

TEST(CheckTxn, SiblingsDoNotShareTheirAllowance) {
  TxnBuilder batch;
  for (int i = 0; i < 127; ++i) batch.Nested(Txn().Range("k"));
  EXPECT_EQ(Check(batch, 128), 0u);
  batch.Nested(Txn().Range("k"));
  EXPECT_EQ(Check(batch, 128), uint32_t{KW_DETAIL_TOO_MANY_OPS});
  EXPECT_EQ(Check(Txn().Nested(Txn().Range("a")).Else().Nested(Txn().Range("b")), 2), 0u);
}

TEST(CheckTxn, RefusesAKeyWrittenTwice) {
  constexpr uint32_t kDuplicate = KW_DETAIL_DUPLICATE_KEY;
  EXPECT_EQ(Check(Txn().Put("a", "1").Put("a", "2")), kDuplicate);
  EXPECT_EQ(Check(Txn().Put("a", "1").Else().Put("a", "2")), 0u);
  EXPECT_EQ(Check(Txn().Put("a", "1").Delete("a")), kDuplicate);
  EXPECT_EQ(Check(Txn().Delete("a").Put("a", "1")), kDuplicate);
  EXPECT_EQ(Check(Txn().Put("b", "1").Delete("a", "c")), kDuplicate);
  EXPECT_EQ(Check(Txn().Put("c", "1").Delete("a", "c")), 0u);
  EXPECT_EQ(Check(Txn().Delete("a", "c").Delete("b", "d")), 0u);
  EXPECT_EQ(Check(Txn().Delete("a", "c").Delete("b", "d").Put("cc", "")), kDuplicate);
  EXPECT_EQ(Check(Txn().Delete("c", "a").Put("b", "")), 0u);
  // Seen with etcd 3.7.1: an end of one zero byte overlaps nothing here.
  EXPECT_EQ(Check(Txn().Delete("a", AllKeys()).Put("b", "")), 0u);
  // Nested.
  EXPECT_EQ(Check(Txn().Put("a", "").Nested(Txn().Put("a", ""))), kDuplicate);
  EXPECT_EQ(Check(Txn().Nested(Txn().Put("a", "").Else().Put("a", ""))), 0u);
  EXPECT_EQ(Check(Txn().Nested(Txn().Put("a", "")).Nested(Txn().Else().Put("a", ""))), kDuplicate);
  EXPECT_EQ(Check(Txn().Nested(Txn().Delete("a")).Put("a", "")), kDuplicate);
  EXPECT_EQ(Check(Txn().Delete("a").Nested(Txn().Else().Put("a", ""))), kDuplicate);
  EXPECT_EQ(Check(Txn().Nested(Txn().Delete("a").Else().Put("a", ""))), 0u);
  // Between nested txns only a put after a delete is found.
  EXPECT_EQ(Check(Txn().Nested(Txn().Delete("a")).Nested(Txn().Put("a", ""))), kDuplicate);
  EXPECT_EQ(Check(Txn().Nested(Txn().Put("a", "")).Nested(Txn().Delete("a"))), 0u);
}

// checkIntervals() of etcd, with sets as lists.
struct Slow {
  std::vector<std::string> puts;
  std::vector<std::pair<std::string, std::string>> deletes;

  bool Deleted(const std::string& key) const {
    for (const auto& [begin, end] : deletes) {
      if (key >= begin && key < end) return true;
    }
    return false;
  }
  bool HasPut(const std::string& key) const { return std::find(puts.begin(), puts.end(), key) != puts.end(); }
};

bool SlowCheck(const kw_op* ops, size_t count, Slow* out) {
  for (size_t i = 0; i < count; ++i) {
    if (ops[i].kind != KW_OP_DELETE) continue;
    std::string key(ToView(ops[i].key)), end(ToView(ops[i].end));
    out->deletes.push_back({key, end.empty() ? key + '\0' : end});
  }
  for (size_t i = 0; i < count; ++i) {
    if (ops[i].kind != KW_OP_TXN) continue;
    Slow then_side, else_side;
    if (!SlowCheck(ops[i].txn->then_ops, ops[i].txn->then_count, &then_side)) return false;
    if (!SlowCheck(ops[i].txn->else_ops, ops[i].txn->else_count, &else_side)) return false;
    for (const std::string& key : then_side.puts) {
      if (out->HasPut(key) || out->Deleted(key)) return false;
      out->puts.push_back(key);
    }
    for (const std::string& key : else_side.puts) {
      if ((out->HasPut(key) && !then_side.HasPut(key)) || out->Deleted(key)) return false;
      if (!out->HasPut(key)) out->puts.push_back(key);
    }
    for (const Slow* side : {&then_side, &else_side}) {
      out->deletes.insert(out->deletes.end(), side->deletes.begin(), side->deletes.end());
    }
  }
  for (size_t i = 0; i < count; ++i) {
    if (ops[i].kind != KW_OP_PUT) continue;
    std::string key(ToView(ops[i].key));
    if (out->HasPut(key) || out->Deleted(key)) return false;
    out->puts.push_back(key);
  }
  return true;
}

TxnBuilder RandomTxn(std::mt19937* random, int depth) {
  auto below = [random](int bound) { return static_cast<int>((*random)() % static_cast<unsigned>(bound)); };
  auto key = [&] {
    std::string result(1, static_cast<char>('a' + below(8)));
    if (below(4) == 0) result += below(2) ? std::string(1, '\0') : "b";
    return result;
  };
  TxnBuilder builder;
  for (int side = 0; side < 2; ++side) {
    if (side == 1) builder.Else();
    for (int i = below(4); i > 0; --i) {
      switch (below(depth > 0 ? 6 : 4)) {
        case 0:
          builder.Delete(key(), below(2) ? key() : below(8) == 0 ? AllKeys() : std::string());
          break;
        case 1:
        case 2:
          builder.Put(key(), "");
          break;
        case 3:
          builder.Range(key());
          break;
        default:
          builder.Nested(RandomTxn(random, depth - 1));
      }
    }
  }
  return builder;
}

TEST(CheckTxn, FindsTheOverlapsThatEtcdFinds) {
  std::mt19937 random(20240607);
  int refused = 0;
  constexpr int kRounds = 20000;
  for (int round = 0; round < kRounds; ++round) {
    TxnBuilder builder = RandomTxn(&random, 2);
    kw_txn txn = builder.txn();
    Slow then_side, else_side;
    bool expected = SlowCheck(txn.then_ops, txn.then_count, &then_side) &&
                    SlowCheck(txn.else_ops, txn.else_count, &else_side);
    if (!expected) ++refused;

    ASSERT_EQ(Mvcc::CheckTxn(txn, 128).ok(), expected) << "round " << round;
  }
  EXPECT_GT(refused, kRounds / 20);
  EXPECT_LT(refused, kRounds * 19 / 20);
}

}  // namespace
}  // namespace keyway::mvcc
