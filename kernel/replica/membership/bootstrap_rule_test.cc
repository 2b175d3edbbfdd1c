// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/membership/bootstrap_rule.h"

#include <gtest/gtest.h>

#include <string>
#include <utility>

namespace keyway::core {
namespace {

CoreConfig MakeConfigWithState(const std::string& state) {
  CoreConfig config;
  config.join_existing = state != "new";
  config.policy.start.is_auto = state == "auto";
  return config;
}

TEST(BootstrapRule, OnlyTheStateNewBootstrapsWithoutPolling) {
  EXPECT_EQ(DecideBootstrap(MakeConfigWithState("new")).verdict, BootstrapVerdict::kBootstrap);
  EXPECT_EQ(DecideBootstrap(MakeConfigWithState("auto")).verdict, BootstrapVerdict::kWait);
  const PeerEvidence all_empty = {.has_listened = true};
  EXPECT_EQ(DecideBootstrap(MakeConfigWithState("auto"), all_empty).verdict, BootstrapVerdict::kBootstrap);
  EXPECT_EQ(DecideBootstrap(MakeConfigWithState("existing"), all_empty).verdict, BootstrapVerdict::kWait);
}

TEST(BootstrapRule, TheNodesOwnEvidenceForbidsABootstrapInEveryState) {
  for (const auto& [evidence, remedy] : {std::pair(&StartPolicy::adopts_etcd_data, "Check --data-dir"),
                                         std::pair(&StartPolicy::misses_store, "is mounted"),
                                         std::pair(&StartPolicy::was_removed, "removed-N")}) {
    for (const std::string state : {"new", "auto", "existing"}) {
      CoreConfig config = MakeConfigWithState(state);
      config.policy.start.*evidence = true;
      config.policy.start.restores_backup = state == "auto";  // A backup may be older than the missing data.
      const BootstrapDecision decision = DecideBootstrap(config, {.has_listened = true});
      EXPECT_EQ(decision.verdict, state == "new" ? BootstrapVerdict::kRefuse : BootstrapVerdict::kWait);
      EXPECT_EQ(decision.reason.find(remedy) != std::string::npos, state != "existing") << decision.reason;
      EXPECT_TRUE(MayOnlyJoin(config));
    }
  }
}

TEST(BootstrapRule, AnySignOfAClusterForbidsABootstrap) {
  const std::pair<PeerEvidence, std::string> cases[] = {
      {{.has_listened = true, .silent = "b"}, "no response from b"},
      {{.has_listened = true, .different = "b"}, "need the same settings"},
      {{.has_listened = true, .has_cluster = true}, "in progress"},
      {{.has_listened = true, .join_status = "b: no leader"}, "must join it. b: no leader"},
      {{.has_listened = true, .standbys_in_cluster = "https://west:2380"}, "a member at https://west:2380"},
      {{.has_listened = true, .contacting_cluster = 0xabc}, "abc has contacted"}};
  for (const auto& [peers, reason] : cases) {
    const BootstrapDecision decision = DecideBootstrap(MakeConfigWithState("auto"), peers);
    EXPECT_EQ(decision.verdict, BootstrapVerdict::kWait) << reason;
    EXPECT_NE(decision.reason.find(reason), std::string::npos) << decision.reason;
  }
}

TEST(BootstrapRule, AnInitialMemberFinishesItsBootstrapUnlessAnotherClusterExists) {
  CoreConfig config = MakeConfigWithState("auto");
  config.policy.start.joins_only = true;
  PeerEvidence peers = {.has_cluster = true, .is_initial_member = true, .join_status = "b: no leader"};
  EXPECT_EQ(DecideBootstrap(config, peers).verdict, BootstrapVerdict::kBootstrap);
  peers.standbys_in_cluster = "https://west:2380";
  EXPECT_EQ(DecideBootstrap(config, peers).verdict, BootstrapVerdict::kWait);
}

}  // namespace
}  // namespace keyway::core
