// SPDX-License-Identifier: Apache-2.0
#include "host/restart/start_setup.h"

#include <gtest/gtest.h>

#include <string>

namespace keyway {
namespace {

std::string DescribeStart(const StartFacts& facts) {
  const StartSetup setup = ClassifyStart(facts);
  return setup.manager + ":" + setup.service;
}

TEST(StartSetup, NamesOnlyASystemServiceWhoseMainProcessThisIs) {
  StartFacts facts;
  facts.control_groups = "0::/system.slice/system-etcd.slice/etcd@main.service\n";
  EXPECT_EQ(DescribeStart(facts), "none:");
  facts.is_service_main = true;
  EXPECT_EQ(DescribeStart(facts), "systemd:etcd@main");
  facts.control_groups = "0::/user.slice/user-1000.slice/user@1000.service/app.slice/keyway.service\n";
  EXPECT_EQ(DescribeStart(facts), "none:");
}

TEST(StartSetup, TellsContainersPodsAndTheChartApart) {
  StartFacts facts;
  facts.is_in_pod = true;
  EXPECT_EQ(DescribeStart(facts), "none:");  // A process that was started by hand in some pod.
  facts.is_container_main = true;
  EXPECT_EQ(DescribeStart(facts), "kubernetes:");
  facts.config_file = "/etc/keyway/config/keyway.toml";
  EXPECT_EQ(DescribeStart(facts), "helm:");
  facts.is_in_pod = false;
  EXPECT_EQ(DescribeStart(facts), "container:");
}

}  // namespace
}  // namespace keyway
