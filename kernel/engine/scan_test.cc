// SPDX-License-Identifier: Apache-2.0
#include "kernel/engine/scan.h"

#include <gtest/gtest.h>
#include <pthread.h>

#include <cstring>
#include <numeric>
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
  static int32_t Next(kw_plugin* plugin, kw_kv_cursor*, kw_kv_pair* pairs, size_t capacity, size_t* count,
                      kw_error* error) {
    LargeScan& self = *static_cast<LargeScan*>(plugin->self);
    self.readers_.insert(std::this_thread::get_id());
    self.given_.assign(capacity * 2, std::string(mvcc::kRevisionKeyBytes, '\0'));
    for (*count = 0; *count < capacity && self.next_ <= kLast; ++*count, ++self.next_) {
      if (self.next_ == self.bad_) {
        std::strcpy(error->text, "bad block");
        return KW_DATA_LOSS;
      }
      std::string &key = self.given_[*count * 2], &value = self.given_[*count * 2 + 1];
      mvcc::EncodeRevisionKey({self.next_}, key.data());
      value = ValueOf(self.next_);
      if (value.size() > 2 << 20) self.last_large_ = value.data();
      pairs[*count] = {ToSlice(key), ToSlice(value)};
    }
    return KW_OK;
  }

  int32_t Scan() {
    kw_plugin plugin{};
    plugin.self = this;
    kw_kv_store table{};
    table.view_open = [](kw_plugin*, kw_kv_view**, kw_error*) -> int32_t { return KW_OK; };
    table.cursor_open = [](auto...) -> int32_t { return KW_OK; };
    table.cursor_next = &Next;
    const auto visit = [this, caller = std::this_thread::get_id()](std::string_view key,
                                                                   std::string_view value) {
      seen_.push_back(mvcc::DecodeRevisionKey(key).main);
      EXPECT_TRUE(value == ValueOf(seen_.back())) << seen_.back();
      EXPECT_EQ(std::this_thread::get_id(), caller);
      if (value.size() > 2 << 20 && value.data() != last_large_) ++large_copies_;
    };
    return ScanRecords({&plugin, &table}, &error_, [&](std::span<const kw_kv_pair> pairs) {
      for (const kw_kv_pair& pair : pairs) visit(ToView(pair.key), ToView(pair.value));
    });
  }

  int64_t bad_ = 0, next_ = 1;
  std::vector<std::string> given_;
  std::set<std::thread::id> readers_;
  std::vector<int64_t> seen_;
  const char* last_large_ = nullptr;
  int large_copies_ = 0;
  std::string error_;
};

TEST_F(LargeScan, IsReadAheadAndVisitedInOrder) {
  ASSERT_EQ(Scan(), KW_OK);
  std::vector<int64_t> all(kLast);
  std::iota(all.begin(), all.end(), 1);
  EXPECT_EQ(seen_, all);
  EXPECT_EQ(readers_.size(), 2u);
}

TEST_F(LargeScan, StaysOnTheCallingThreadIfNoOtherCanStart) {
  pthread_attr_t usual, impossible;
  ASSERT_EQ(pthread_getattr_default_np(&usual), 0);
  pthread_attr_init(&impossible);
  pthread_attr_setstacksize(&impossible, size_t{1} << 60);
  ASSERT_EQ(pthread_setattr_default_np(&impossible), 0);

  const int32_t code = Scan();

  pthread_setattr_default_np(&usual);
  pthread_attr_destroy(&usual);
  pthread_attr_destroy(&impossible);
  ASSERT_EQ(code, KW_OK);
  std::vector<int64_t> all(kLast);
  std::iota(all.begin(), all.end(), 1);
  EXPECT_EQ(seen_, all);
  EXPECT_EQ(readers_.size(), 1u);
}

TEST_F(LargeScan, ADamagedLengthBecomesNoAllocation) {
  ASSERT_EQ(Scan(), KW_OK);
  EXPECT_EQ(large_copies_, 0);
}

TEST_F(LargeScan, DoesNotTakeAFailureForTheEnd) {
  bad_ = 20'000;
  EXPECT_EQ(Scan(), KW_DATA_LOSS);
  EXPECT_EQ(error_, "bad block");
}

}  // namespace
}  // namespace keyway::core
