// SPDX-License-Identifier: Apache-2.0
#include <gtest/gtest.h>

#include <cstdint>
#include <string>
#include <vector>

#include "doctor/testing/survey_test_util.h"

namespace keyway::doctor {
namespace {

constexpr uint64_t kTermAfterFailover = (uint64_t{0x1'0007} << 32) + 1;

void SetNodeOption(MemberView* member, const std::string& key, const std::vector<std::string>& values) {
  keywaypb::PluginOption* const option = member->node_options.Add();
  option->set_key(key);
  option->mutable_values()->Add(values.begin(), values.end());
}

// The leader "a" is the site east. The standbys "b" and "c" are the site west.
Survey MakeTwoSites() {
  Survey survey = ThreeMembers();
  for (MemberView& view : survey.members) {
    view.member.add_peerurls("https://" + view.name());
    view.site = view.name() == "a" ? "east" : "west";
    view.member.set_islearner(view.site == "west");
    if (view.site == "west") view.metrics.AddText("keyway_is_read_replica 1\n");
  }
  for (const std::string name : {"east", "west"}) {
    keywaypb::SiteStatus& site = survey.sites.emplace_back();
    site.set_name(name);
    site.set_is_primary(name == "east");
    site.set_members(name == "east" ? 1 : 2);
    site.set_voters(name == "east" ? 1 : 0);
    site.set_reachable_members(site.members());
    site.set_has_lag(name == "west");
  }
  return survey;
}

TEST(SiteBootstrap, IsReportedUnlessTheMemberNamesTheOtherSiteOrOnlyJoins) {
  const auto diagnose = [](const std::string& state, const std::string& key, const std::string& value) {
    Survey survey = MakeTwoSites();
    SetNodeOption(survey.members.data(), "cluster.state", {state});
    SetNodeOption(survey.members.data(), "cluster.members", {"https://a"});
    SetNodeOption(survey.members.data(), key, {value});
    return TextOf(survey);
  };
  for (const std::string& text : {diagnose("auto", "cluster.join_only", "false"),
                                  diagnose("auto", "cluster.standby_peer_urls", "https://former"),
                                  diagnose("new", "cluster.join_only", "false")}) {
    EXPECT_TRUE(Has(text, "the configuration of a names no member of site west")) << text;
  }
  EXPECT_EQ(diagnose("auto", "cluster.standby_peer_urls", "https://c"), "");
  EXPECT_EQ(diagnose("auto", "cluster.join_only", "true"), "");
  EXPECT_EQ(diagnose("existing", "cluster.join_only", "false"), "");
}

TEST(SiteEpochs, ALeaderOfAnEarlierEpochIsASplitEvenIfThePromotedSiteHasNone) {
  Survey survey = MakeTwoSites();
  survey.members[0].status.set_raftterm(kTermAfterFailover);
  survey.members[1].status.set_leader(2);
  survey.members[1].metrics = ParseMetrics(kHealthyMetrics);  // It still takes itself for a voter.
  EXPECT_FALSE(Has(TextOf(survey), "member promote"));

  survey.led_endpoints["b:2379"] = survey.members[1].status;
  EXPECT_TRUE(Has(TextOf(survey), "still accepts writes at b:2379"));
  EXPECT_TRUE(Has(TextOf(survey), "has no leader. Start a majority"));

  survey.led_endpoints["a:2379"] = survey.members[0].status;
  EXPECT_EQ(Diagnose(survey).findings.size(), 1U) << TextOf(survey);
  EXPECT_TRUE(Has(TextOf(survey), "Point all clients at the promoted site"));
}

}  // namespace
}  // namespace keyway::doctor
