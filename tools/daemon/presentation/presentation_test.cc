// SPDX-License-Identifier: Apache-2.0
#include <gtest/gtest.h>

#include <deque>
#include <string>

#include "kernel/base/bytes.h"
#include "kernel/base/limits.h"
#include "tools/daemon/presentation/node_presenter.h"

namespace keyway {
namespace {

class Presentation : public ::testing::Test {
 protected:
  core::KeyMatcher Search(std::string_view text, uint32_t flags) {
    request_.text = ToSlice(text);
    request_.find_flags = flags;
    error_.clear();
    return presenter_.MakeKeyMatcher(request_, &error_);
  }
  [[nodiscard]] std::string WriteReport(bool is_for_admin, std::span<const kw_sample> samples = {}) const {
    return presenter_.BeginReport({is_for_admin, "keyway_", 5, 7, &status_, &slow_requests_})(samples);
  }

  NodePresenter presenter_{"keyway 1"};
  kw_browse_request request_ = {};
  std::string error_;
  kw_status status_ = {};
  std::deque<core::SlowRequest> slow_requests_;
};

TEST_F(Presentation, SearchMatchesOnlyTheRequestedParts) {
  EXPECT_EQ(Search("ab", KW_FIND_IN_KEYS)("xaby", "ab"), KW_ENTRY_KEY_MATCHES);
  EXPECT_EQ(Search("ab", KW_FIND_IN_VALUES)("ab", std::string_view("\0ab", 3)), KW_ENTRY_VALUE_MATCHES);
  EXPECT_EQ(Search("ab", KW_FIND_IN_KEYS | KW_FIND_IN_VALUES)("AB", ""), 0U);
  EXPECT_EQ(Search("aB", KW_FIND_IN_KEYS | KW_FIND_IN_VALUES | KW_FIND_IGNORE_CASE)("AB", "Ab"),
            KW_ENTRY_KEY_MATCHES | KW_ENTRY_VALUE_MATCHES);
}

TEST_F(Presentation, SearchIgnoresValuesUnderSkippedPrefixes) {
  const kw_slice skipped = ToSlice("secret/");
  request_.skipped_prefixes = &skipped;
  request_.skipped_prefix_count = 1;
  const core::KeyMatcher matcher = Search("x", KW_FIND_IN_KEYS | KW_FIND_IN_VALUES);
  EXPECT_EQ(matcher("secret/x", "x"), KW_ENTRY_KEY_MATCHES);
  EXPECT_EQ(matcher("secrets", "x"), KW_ENTRY_VALUE_MATCHES);
}

TEST_F(Presentation, InvalidSearchesAreRefused) {
  EXPECT_TRUE(Search(std::string(kFindTextBytesMax, 'a'), KW_FIND_IN_KEYS));
  EXPECT_FALSE(Search(std::string(kFindTextBytesMax + 1, 'a'), KW_FIND_IN_KEYS));
  EXPECT_FALSE(Search("", KW_FIND_IN_KEYS));
  EXPECT_FALSE(Search("a", KW_FIND_IGNORE_CASE));
  request_.skipped_prefix_count = kFindSkippedPrefixesMax + 1;
  EXPECT_FALSE(Search("a", KW_FIND_IN_KEYS));
  EXPECT_EQ(error_, "a search can exclude at most 64 prefixes");
}

TEST_F(Presentation, ReportHasTheFieldsOfAbi12) {
  const kw_slice error = ToSlice("\"\xc3\xa4");
  status_.errors = &error;
  status_.error_count = 1;
  presenter_.AddReportField("inventory", [](bool is_for_admin) { return is_for_admin ? "[1]" : "[]"; });
  kw_sample sample = {};
  sample.name = "keyway_a";
  sample.value = 2;
  EXPECT_EQ(
      WriteReport(false, {&sample, 1}),
      R"({"product":"keyway 1","time_ms":5,"revision":7,"is_for_admin":false,"status":{"leader":0,)"
      R"("raft_index":0,"raft_term":0,"raft_applied_index":0,"db_bytes":0,"db_bytes_in_use":0,)"
      R"("db_bytes_quota":0,"errors":["\")"
      "\xc3\xa4"
      R"("]},"slow_requests":[],"inventory":[],"metrics":[{"name":"keyway_a","labels":{},"value":2}]})");
}

TEST_F(Presentation, OnlyAdministratorsSeeUsersAndKeys) {
  slow_requests_.push_back({.user = "a", .key = "b"});
  EXPECT_NE(WriteReport(true).find(R"("user_hex":"61","key_hex":"62")"), std::string::npos);
  EXPECT_EQ(WriteReport(false).find("_hex"), std::string::npos);
}

TEST_F(Presentation, OversizedPartsAreLeftOutOfTheReport) {
  presenter_.AddReportField("large", [](bool) { return std::string(kReportBytesMax, '1'); });
  presenter_.AddReportField("small", [](bool) { return "1"; });
  const std::string name = "keyway_" + std::string(kReportBytesMax, 'a');
  kw_sample sample = {};
  sample.name = name.c_str();
  sample.value = 1;
  EXPECT_TRUE(WriteReport(true, {&sample, 1}).ends_with(R"("slow_requests":[],"small":1,"metrics":[]})"));
}

}  // namespace
}  // namespace keyway
