// SPDX-License-Identifier: Apache-2.0
#include "doctor/report_parser.h"

#include <gtest/gtest.h>

#include <string>

namespace keyway::doctor {
namespace {

std::string WriteReportWith(int revision, const std::string& plugin, const std::string& ending) {
  return R"({"note":",\"inventory\":","revision":)" + std::to_string(revision) +
         R"(,"inventory":{"plugins":[{"id":")" + plugin + R"("}]})" + ending + R"(,"metrics":[]})";
}

TEST(ReportParser, FollowsEachMembersFiguresAndConfiguration) {
  const std::string ending = R"(,"settings":{"options":[]},"suspects":{"a":"b"})";
  ReportParser parser;
  EXPECT_EQ(parser.Parse(1, WriteReportWith(5, "one", ending)).at("revision"), 5);
  EXPECT_EQ(parser.Parse(2, WriteReportWith(6, "two", ending)).at("suspects").at("a"), "b");
  EXPECT_EQ(parser.Parse(1, WriteReportWith(7, "one", ending)).at("revision"), 7);
  EXPECT_EQ(parser.GetConfiguration(1).plugins.at(0).id(), "one");
  EXPECT_TRUE(parser.GetConfiguration(1).settings.contains("options"));

  parser.Parse(1, WriteReportWith(7, "changed", ending));

  EXPECT_EQ(parser.GetConfiguration(1).plugins.at(0).id(), "changed");
  EXPECT_EQ(parser.GetConfiguration(2).plugins.at(0).id(), "two");
}

TEST(ReportParser, ReadsAReportWithoutItsLastFields) {
  ReportParser parser;
  EXPECT_EQ(parser.Parse(1, WriteReportWith(5, "one", "")).at("revision"), 5);
  EXPECT_EQ(parser.GetConfiguration(1).plugins.at(0).id(), "one");
  EXPECT_TRUE(parser.GetConfiguration(1).settings.is_null());
}

TEST(ReportParser, RejectsAMalformedConfigurationEachTime) {
  ReportParser parser;
  const std::string report = WriteReportWith(5, "one", R"(,"settings":{,"suspects":{})");
  EXPECT_THROW(parser.Parse(1, report), Json::exception);
  EXPECT_THROW(parser.Parse(1, report), Json::exception);
}

}  // namespace
}  // namespace keyway::doctor
