// SPDX-License-Identifier: Apache-2.0
#include "kernel/engine/salvage.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstring>
#include <vector>

#include "kernel/base/bytes.h"

namespace keyway::core {
namespace {

// An engine without checksums: it gives its pairs as they lie, and finds a key by where it was written.
class Salvage : public ::testing::Test {
 protected:
  struct Slot {
    mvcc::Revision written;
    std::string key, value;
    int32_t code = KW_OK;
  };

  // `count` records of one revision, `step` subs apart.
  void Write(int64_t main, int count = 1, int step = 1) {
    for (int i = 0; i < count; ++i) {
      Slot& slot =
          slots_.emplace_back(Slot{{main, i * step}, std::string(mvcc::kRevisionKeyBytes, '\0'), ""});
      mvcc::EncodeRevisionKey(slot.written, slot.key.data());
      const std::string key = "key" + std::to_string(slots_.size());
      slot.value = ToView(mvcc::WithSeal(mvcc::EncodeSealed({key, "value", main, main, 1})));
      expected_.push_back(slot.value);
    }
  }
  void Lose(size_t at, size_t count) {
    for (size_t i = at; i < at + count; ++i) std::erase(expected_, slots_[i].value);
  }
  void MakeUnreadable(size_t at, size_t count) {
    Lose(at, count);
    for (size_t i = at; i < at + count; ++i) slots_[i].code = KW_DATA_LOSS;
  }
  void Overwrite(size_t at, size_t count, size_t from) {
    Lose(at, count);
    for (size_t i = 0; i < count; ++i) {
      slots_[at + i].key = slots_[from + i].key;
      slots_[at + i].value = slots_[from + i].value;
    }
  }

  bool Run() {
    kw_plugin plugin{};
    plugin.self = this;
    kw_kv_store table{};
    table.view_open = [](auto...) -> int32_t { return KW_OK; };
    table.cursor_open = &Open;
    table.cursor_next = &Next;
    seen_.clear();
    gaps_ = moved_ = 0;
    mvcc::Revision last;
    const auto visit = [&](std::string_view key, std::string_view value, bool is_moved) {
      EXPECT_LT(last, RevisionOfKey(key));
      last = RevisionOfKey(key);
      EXPECT_EQ(last.main, RevisionOfValue(value));
      seen_.emplace_back(value);
      moved_ += is_moved ? 1 : 0;
    };
    return SalvageRecords({&plugin, &table}, &error_, visit, [this](std::string_view) { ++gaps_; });
  }
  void ExpectTheRest(int gaps) {
    ASSERT_TRUE(Run()) << error_;
    EXPECT_TRUE(seen_ == expected_) << seen_.size() << " records, not " << expected_.size();
    EXPECT_EQ(gaps_, gaps);
  }

  std::vector<Slot> slots_;
  std::vector<std::string> expected_, seen_;
  int gaps_ = 0, moved_ = 0;
  bool heals_ = false;  // Once it was read to its end.
  std::string error_;

 private:
  static int32_t Open(kw_plugin* plugin, kw_kv_view*, uint32_t, kw_slice begin, kw_slice, uint32_t,
                      kw_kv_cursor**, kw_error*) {
    Salvage& self = *static_cast<Salvage*>(plugin->self);
    self.next_ = std::ranges::lower_bound(self.slots_, mvcc::DecodeRevisionKey(ToView(begin)), std::less(),
                                          &Slot::written);
    return KW_OK;
  }
  static int32_t Next(kw_plugin* plugin, kw_kv_cursor*, kw_kv_pair* pairs, size_t, size_t* count,
                      kw_error* error) {
    Salvage& self = *static_cast<Salvage*>(plugin->self);
    *count = self.next_ == self.slots_.end() ? 0 : 1;
    if (*count == 0) {
      for (Slot& slot : self.slots_) slot.code = self.heals_ ? KW_OK : slot.code;
      return KW_OK;
    }
    const Slot& slot = *self.next_++;
    pairs[0] = {ToSlice(slot.key), ToSlice(slot.value)};
    if (slot.code != KW_OK) std::strcpy(error->text, "bad block");
    return slot.code;
  }

  std::vector<Slot>::iterator next_;
};

TEST_F(Salvage, NoFlippedBitOfAKeyBringsADeletedKeyBack) {
  Write(2);
  Write(5, 6);
  Write(6);
  Write(9, 3, 4);
  for (Slot& slot : slots_) {
    for (size_t bit = 0; bit < slot.key.size() * 8; ++bit) {
      SCOPED_TRACE(testing::Message() << slot.written.main << "." << slot.written.sub << " bit " << bit);
      const auto flip = [&] { slot.key[bit / 8] = static_cast<char>(slot.key[bit / 8] ^ 1 << bit % 8); };
      flip();
      ExpectTheRest(0);
      EXPECT_LE(moved_,
                slot.written.main == 9 ? 2 : 1);  // Where subs are missing, either of two may be wrong.
      flip();
    }
  }
}

TEST_F(Salvage, ADamagedKeyMovesNoOtherRecord) {
  Write(5, 10);
  Write(6);
  slots_[3].key[9] = 1;
  slots_[7].key[2] = 1;
  slots_[10].key.pop_back();
  ExpectTheRest(0);
  EXPECT_EQ(moved_, 3);
}

TEST_F(Salvage, ADamagedValueBehindALeapIsNoGap) {
  Write(2);
  Write(7);
  expected_[1] = slots_[1].value.replace(slots_[1].value.find("value"), 1, "V");
  ExpectTheRest(0);
}

TEST_F(Salvage, ARecordThatComesTwiceCountsOnce) {
  Write(5, 4);
  slots_.insert(slots_.begin() + 2, slots_[2]);
  ExpectTheRest(1);
  EXPECT_EQ(moved_, 0);
}

TEST_F(Salvage, APageInThePlaceOfAnotherCostsNoThird) {
  for (const size_t page : {1u, 10u}) {
    for (const size_t from : {0u, 40u, 60u, 90u}) {
      slots_.clear();
      expected_.clear();
      for (int64_t main = 2; main < 102; ++main) Write(main);
      Overwrite(50, page, from);
      ExpectTheRest(1);
    }
  }
}

TEST_F(Salvage, ALaterPageOfTheSameRevisionCostsNoThird) {
  Write(5, 1000);
  Overwrite(100, 50, 800);
  ExpectTheRest(1);
  EXPECT_EQ(moved_, 0);
}

TEST_F(Salvage, ALaterPageBeforeAGapCostsNoThird) {
  Write(5, 1000);
  Overwrite(100, 50, 800);
  MakeUnreadable(300, 50);
  ExpectTheRest(2);
}

TEST_F(Salvage, LosesAndRepeatsNothingAroundGaps) {
  for (int64_t main = 2; main < 1002; ++main) Write(main);
  MakeUnreadable(0, 1);
  MakeUnreadable(345, 2);
  MakeUnreadable(350, 1);
  MakeUnreadable(999, 1);
  ExpectTheRest(4);
}

TEST_F(Salvage, KeepsWhatLiesBetweenTwoGapsOfARevision) {
  Write(2);
  Write(5, 3000);
  Write(6);
  for (const size_t at : {0u, 200u, 1400u, 1600u, 2901u}) MakeUnreadable(at, 100);
  ExpectTheRest(5);
}

TEST_F(Salvage, KeepsAPageOfFewRevisionsBetweenTwoGaps) {
  for (const int64_t main : {1000, 4030, 4031, 4070, 4300, 4301}) Write(main);
  MakeUnreadable(1, 1);
  MakeUnreadable(4, 1);
  ExpectTheRest(2);
}

TEST_F(Salvage, ADamagedKeyBeforeAGapDoesNotCostTheRestOfItsRevision) {
  Write(5, 1000);
  slots_[99].key[9] = 1;
  MakeUnreadable(100, 50);
  ExpectTheRest(1);
}

TEST_F(Salvage, AnErrorThatPassesDoesNotCostAllBehindIt) {
  Write(5, 100);
  MakeUnreadable(10, 5);
  heals_ = true;
  EXPECT_FALSE(Run());
  EXPECT_EQ(error_, kReadsDiffer);
}

TEST_F(Salvage, DoesNotTakeAFailureForAGap) {
  Write(5, 3);
  slots_[1].code = KW_INTERNAL;
  EXPECT_FALSE(Run());
  EXPECT_EQ(error_, "bad block");
}

}  // namespace
}  // namespace keyway::core
