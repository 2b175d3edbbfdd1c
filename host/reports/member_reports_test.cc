// SPDX-License-Identifier: Apache-2.0
#include "host/reports/member_reports.h"

#include <gtest/gtest.h>

#include <string>

#include "kernel/base/caller.h"
#include "kernel/service/testing/service_test_util.h"
#include "keyway/member_queries.h"

namespace keyway::core {
namespace {

// Member 2 lags, and takes every caller for an administrator.
class PeerQueryTest : public testing::Test {
 protected:
  PeerQueryTest() {
    member_.Lead();
    for (const auth::Change& change : {auth::Change{.kind = auth::ChangeKind::kAddUser, .user = "root"},
                                       {.kind = auth::ChangeKind::kAddUser, .user = "former"},
                                       {.kind = auth::ChangeKind::kGrantRole, .user = "root", .role = "root"},
                                       {.kind = auth::ChangeKind::kEnable}}) {
      EXPECT_TRUE(member_.state.ApplyAuthChange(change).ok());
    }
  }

  // Returns the member's answer to a request to close connections, or nothing.
  std::string AskToClose(const kw_caller& caller) {
    std::string body;
    PutFixed64(&body, 7);
    body.push_back(1);
    PutBytes(&body, std::string(kCloseQuery) + " root");
    PutCaller(caller, &body);
    Reader reader(body);
    member_.sent.Take();
    reports_.OnQuery(2, &reader);
    member_.Run();
    return member_.sent.frames.empty() ? "" : std::string(member_.sent.frames.back().body().substr(9));
  }

  ServingMember member_;
  Kernel kernel_{&member_.service};
  ConnectionSources connections_;
  MemberReports reports_{{.kernel = &kernel_, .connections = &connections_}};
};

TEST_F(PeerQueryTest, EachMemberDecidesByItsOwnUsers) {
  EXPECT_EQ(AskToClose({.kind = KW_CALLER_USER, .name = ToSlice("root")}), R"({"closed":0})");
  EXPECT_EQ(AskToClose({.kind = KW_CALLER_USER, .name = ToSlice("former")}), R"({"is_denied":true})");
  EXPECT_EQ(AskToClose({.kind = KW_CALLER_ANONYMOUS}), "");
}

}  // namespace
}  // namespace keyway::core
