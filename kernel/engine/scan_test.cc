// SPDX-License-Identifier: Apache-2.0
#include "kernel/engine/scan.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstring>
#include <set>
#include <thread>
#include <vector>

#include "kernel/base/bytes.h"
#include "kernel/mvcc/record.h"

namespace keyway::core {
namespace {

// An engine with revisions 1 to kLast, some 50 MB. What it gives out is overwritten by the next call.
class LargeScan : public ::testing::Test {
 protected:
  static constexpr int64_t kLast = 30'000;

  static std::string ValueOf(int64_t revision) {
    const int64_t bytes = revision % 5000 == 0 ? 3 << 20 : revision % 2500;
    const std::string value(static_cast<size_t>(bytes), static_cast<char>(revision));
    return std::string(ToView(mvcc::WithSeal(mvcc::EncodeSealed({"key", value, 1, revision, revision}))));
  }
  static int32_t Open(kw_plugin* plugin, kw_kv_view*, uint32_t, kw_slice begin, kw_slice, uint32_t,
                      kw_kv_cursor**, kw_error*) {
    const mvcc::Revision from = std::max(mvcc::Revision{1}, mvcc::DecodeRevisionKey(ToView(begin)));
    static_cast<LargeScan*>(plugin->self)->next_ = from.main + (from.sub == 0 ? 0 : 1);
    return KW_OK;
  }
  static int32_t Next(kw_plugin* plugin, kw_kv_cursor*, kw_kv_pair* pairs, size_t capacity, size_t* count,
                      kw_error* error) {
    LargeScan& self = *static_cast<LargeScan*>(plugin->self);
    self.readers_.insert(std::this_thread::get_id());
    self.given_.assign(capacity * 2, std::string(mvcc::kRevisionKeyBytes, '\0'));
    for (*count = 0; *count < capacity && self.next_ <= kLast; ++*count, ++self.next_) {
      if (self.bad_.contains(self.next_)) {
        std::strcpy(error->text, "bad block");
        return self.code_of_bad_;
      }
      std::string &key = self.given_[*count * 2], &value = self.given_[*count * 2 + 1];
      mvcc::EncodeRevisionKey({self.next_}, key.data());
      value = ValueOf(self.next_);
      if (value.size() > 2 << 20) self.last_large_ = value.data();
      pairs[*count] = {ToSlice(key), ToSlice(value)};
    }
    return KW_OK;
  }

  bool Scan() {
    kw_plugin plugin{};
    plugin.self = this;
    kw_kv_store table{};
    table.view_open = [](kw_plugin*, kw_kv_view**, kw_error*) -> int32_t { return KW_OK; };
    table.cursor_open = &Open;
    table.cursor_next = &Next;
    const auto visit = [this, caller = std::this_thread::get_id()](std::string_view key,
                                                                   std::string_view value) {
      seen_.push_back(mvcc::DecodeRevisionKey(key).main);
      EXPECT_TRUE(value == ValueOf(seen_.back())) << seen_.back();
      EXPECT_EQ(std::this_thread::get_id(), caller);
      if (value.size() > 2 << 20 && value.data() != last_large_) ++large_copies_;
    };
    return ScanReadable({&plugin, &table}, &error_, visit, [this](std::string_view) { ++gaps_; });
  }
  std::vector<int64_t> Readable() const {
    std::vector<int64_t> revisions;
    for (int64_t revision = 1; revision <= kLast; ++revision) {
      if (!bad_.contains(revision)) revisions.push_back(revision);
    }
    return revisions;
  }

  std::set<int64_t> bad_;
  int32_t code_of_bad_ = KW_DATA_LOSS;
  int64_t next_ = 0;
  std::vector<std::string> given_;
  std::set<std::thread::id> readers_;
  std::vector<int64_t> seen_;
  const char* last_large_ = nullptr;
  int gaps_ = 0, large_copies_ = 0;
  std::string error_;
};

TEST_F(LargeScan, IsReadAheadAndVisitedInOrder) {
  ASSERT_TRUE(Scan());
  EXPECT_EQ(seen_, Readable());
  EXPECT_EQ(readers_.size(), 2u);
}

TEST_F(LargeScan, ADamagedLengthBecomesNoAllocation) {
  ASSERT_TRUE(Scan());
  EXPECT_EQ(large_copies_, 0);
}

TEST_F(LargeScan, LosesAndRepeatsNothingAroundDamage) {
  bad_ = {100, 12'345, 12'346, 12'350, kLast};
  ASSERT_TRUE(Scan());
  EXPECT_EQ(seen_, Readable());
  EXPECT_EQ(gaps_, 4);
}

TEST_F(LargeScan, DoesNotTakeAFailureForTheEnd) {
  bad_ = {20'000};
  code_of_bad_ = KW_INTERNAL;
  EXPECT_FALSE(Scan());
  EXPECT_EQ(error_, "bad block");
}

// Scans an engine that gives one pair a call. `written[damaged]` comes under another key.
void ExpectOnlyThatIsLost(std::vector<mvcc::Revision> written, size_t damaged, mvcc::Revision key) {
  struct Store {
    std::vector<std::pair<std::string, SharedBytes>> pairs;
    size_t next = 0;
  } store;
  for (size_t i = 0; i < written.size(); ++i) {
    store.pairs.emplace_back(std::string(mvcc::kRevisionKeyBytes, '\0'),
                             mvcc::EncodeSealed({"key", "", 0, written[i].main}));
    mvcc::EncodeRevisionKey(i == damaged ? key : written[i], store.pairs.back().first.data());
  }
  kw_plugin plugin{};
  plugin.self = &store;
  kw_kv_store table{};
  table.view_open = [](auto...) -> int32_t { return KW_OK; };
  table.cursor_open = [](auto...) -> int32_t { return KW_OK; };
  table.cursor_next = [](kw_plugin* of, kw_kv_cursor*, kw_kv_pair* pairs, size_t, size_t* count,
                         kw_error*) -> int32_t {
    Store& self = *static_cast<Store*>(of->self);
    *count = self.next < self.pairs.size() ? 1 : 0;
    if (*count == 0) return KW_OK;
    const auto& pair = self.pairs[self.next++];
    pairs[0] = {ToSlice(pair.first), mvcc::WithSeal(pair.second)};
    return KW_OK;
  };
  std::vector<mvcc::Revision> seen;
  const auto visit = [&](std::string_view at, std::string_view) {
    seen.push_back(mvcc::DecodeRevisionKey(at));
  };
  std::string error;
  int gaps = 0;

  ASSERT_TRUE(ScanReadable({&plugin, &table}, &error, visit, [&](std::string_view) { ++gaps; }));

  written.erase(written.begin() + static_cast<ptrdiff_t>(damaged));
  EXPECT_EQ(seen, written);
  EXPECT_EQ(gaps, 1);
}

TEST(ADamagedKey, DoesNotCostTheRecordBefore) { ExpectOnlyThatIsLost({{10}, {20}, {30}, {40}}, 2, {14}); }

TEST(ADamagedKey, DoesNotCostTheRestOfItsRevision) {
  ExpectOnlyThatIsLost({{5, 0}, {5, 1}, {5, 2}, {5, 3}}, 1, {5, 65537});
}

}  // namespace
}  // namespace keyway::core
