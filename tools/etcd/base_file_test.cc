// SPDX-License-Identifier: Apache-2.0
#include "base_file.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "config.h"

namespace keyway::etcd_flags::base_file_test {
namespace {

using Args = std::vector<std::string>;

class BaseFile : public testing::Test {
 protected:
  void TearDown() override { std::filesystem::remove_all(root_); }

  std::string Write(const std::string& name, const std::string& text) {
    std::filesystem::create_directories((root_ / name).parent_path());
    std::ofstream(root_ / name) << text;
    return root_ / name;
  }
  void Ship(const std::string& config, const Args& plugins) {
    std::string lock;
    for (const std::string& id : plugins) lock += "[[plugin]]\nid = \"" + id + "\"\n";
    Write("share/keyway/dist.lock", lock);
    Write("etc/keyway/keyway.toml", config);
  }
  // Keeps keyway.toml and the warnings, or the error, for Has().
  void Translate(const std::string& base, Args arguments, const Args& environment = {}) {
    if (!base.empty()) arguments.push_back("--base-config=" + Write("base.toml", base));
    Settings settings;
    Outside outside = {};
    Plan plan;
    Failure failure = ReadSettings(arguments, environment, &settings);
    if (failure.exit_code == 0) failure = LoadBase(root_, &settings, &outside.base);
    if (failure.exit_code == 0) failure = MakePlan(&settings, outside, &plan);
    result_ = failure.exit_code == 0 ? plan.toml + Join(settings.warnings, '\n') : "error: " + failure.text;
  }
  // Checks that the result has all `wanted` texts in this order, and none of the `unwanted` ones.
  [[nodiscard]] testing::AssertionResult Has(const Args& wanted, const Args& unwanted = {}) const {
    size_t at = 0;
    for (const std::string& text : wanted) {
      at = result_.find(text, at);
      if (at == std::string::npos)
        return testing::AssertionFailure() << text << " is missing from " << result_;
    }
    for (const std::string& text : unwanted) {
      if (result_.find(text) != std::string::npos)
        return testing::AssertionFailure() << text << " is in " << result_;
    }
    return testing::AssertionSuccess();
  }

  const std::filesystem::path root_ = testing::TempDir() + "base_file_test." + std::to_string(getpid());
  std::string result_;
};

TEST_F(BaseFile, NospaceIsDisarmedByHandUnlessTheBaseSaysOtherwise) {
  Translate("", {});
  EXPECT_TRUE(Has({"auto_disarm = false"}, {}));
  Translate("[limits]\nauto_disarm = true\n", {});
  EXPECT_TRUE(Has({"auto_disarm = true"}, {"auto_disarm = false"}));
}

TEST_F(BaseFile, AGivenFlagWinsEvenWithItsDefaultValue) {
  const std::string base =
      "[check]\nlevel = 'off'\n[compaction]\nrevisions_kept = 9\n[limits]\ntxn_ops_max = 500\n"
      "[raft]\nelection_timeout = '9s'\n";
  Translate(base, {"--heartbeat-interval=500"});
  EXPECT_TRUE(
      Has({"level = \"off\"", "revisions_kept = 9", "txn_ops_max = 500", "\"9s\"", "\"500ms\""}, {"cheap"}));
  Translate(base, {"--max-txn-ops=128", "--auto-compaction-retention=1"});
  EXPECT_TRUE(Has(
      {"history_kept", "revisions_kept of compaction in ", "base.toml:4: ignored", "txn_ops_max of limits"},
      {"revisions_kept =", "txn_ops_max =", "of raft"}));
}

TEST_F(BaseFile, ASectionWithoutAPluginKeepsTheShippedOne) {
  Ship("[storage]\nplugin = 'storage-rocksdb'\n", {"storage-rocksdb", "storage-lmdb"});
  Translate("[storage]\ndir = '/nowhere'\n", {});
  EXPECT_TRUE(Has({"[storage]", "storage-rocksdb"}));
}

TEST_F(BaseFile, DescribesTheMemberWhereNoFlagDoes) {
  const std::string base = R"([node]
name = "a.b"
data_dir = "/d"
[cluster]
token = "t"
members = {"a.b" = "http://10.0.0.1:1", c = "http://10.0.0.2:1"}
)";
  Translate(base, {});
  EXPECT_TRUE(
      Has({"\"/d\"", "token = \"t\"", "\"a.b\" = [", "c = [", "listen_urls = [\"http://10.0.0.1:1\"]"},
          {"ignored"}));
  Translate(base, {"--name=x", "--initial-cluster=x=http://10.0.0.3:1"});
  EXPECT_TRUE(
      Has({"name = \"x\"", "x = [", "name of node", "c of cluster.members"}, {"10.0.0.1", "10.0.0.2"}));
}

TEST_F(BaseFile, WorksBesideEtcdsFileByFlagOrVariable) {
  const std::string yaml = "--config-file=" + Write("etcd.yaml", "name: m\n");
  Translate("[cache]\nbytes = '1GiB'", {yaml});
  EXPECT_TRUE(Has({"1GiB", "name = \"m\""}, {"ignored"}));
  Translate("", {yaml}, {"ETCD_BASE_CONFIG=" + (root_ / "base.toml").string()});
  EXPECT_TRUE(Has({"1GiB", "name = \"m\""}, {"ignored"}));
}

TEST_F(BaseFile, ListsKeepTheirOrderAndGainNoPasswordLogin) {
  Translate("[[auth]]\nplugin = 'z'\n[[auth]]\nplugin = 'y'\n[[api]]\nplugin = 'other'\nlisten = ['a']\n",
            {"--bcrypt-cost=12"});
  EXPECT_TRUE(Has({"\"z\"", "\"y\"", "listen = [\"a\"]", "\"api-etcd\"", "password logins are off",
                   "--bcrypt-cost: no effect"},
                  {"\"auth-password\""}));
  Translate("[auth]\nthreads = 7\n", {"--bcrypt-cost=12"});
  EXPECT_TRUE(Has({"[[auth]]\nthreads = 7", "bcrypt_cost = 12"}, {"\"auth-password\""}));
}

TEST_F(BaseFile, MissingFlagsDoNotWeakenItsTls) {
  const std::string base =
      "[[auth]]\nplugin = 'auth-mtls'\ncert_file = 'c'\nkey_file = 'k'\nca_file = 'ca'\n"
      "peer_cert_file = 'c'\npeer_key_file = 'k'\npeer_ca_file = 'ca'\n";
  Translate(base, {"--listen-client-urls=https://10.0.0.1:1", "--listen-peer-urls=https://10.0.0.1:2",
                   "--cert-file=new"});
  EXPECT_TRUE(Has({"cert_file = \"new\"", "cert_file of auth-mtls in"},
                  {"optional", "identity", "server-only", "system_roots", "peer_name_check"}));
  Translate(base, {});
  EXPECT_TRUE(Has({"does not protect the client port", "does not protect the peer port"}));
  Translate("[[auth]]\nplugin = 'auth-mtls'\npeer_ca_file = 'ca'\n", {"--peer-auto-tls"});
  EXPECT_TRUE(Has({"error: ", "cannot be enforced"}));
  Translate("[[auth]]\nplugin = 'auth-mtls'\nallowed_cns = ['a']\n",
            {"--listen-client-urls=https://10.0.0.1:1", "--auto-tls"});
  EXPECT_TRUE(Has({"error: ", "cannot be enforced"}));
}

TEST_F(BaseFile, OtherPluginsGetNoOptionsThatTheyLack) {
  Translate(
      "[storage]\nplugin = 'storage-rocksdb'\n[storage.wrapper]\nplugin = 'w'\n[transport]\nplugin = 'own'\n",
      {"--memory-mlock", "--raft-read-timeout=50s", "--peer-cert-file=c", "--peer-key-file=k"});
  EXPECT_TRUE(Has(
      {"wrapper.plugin = \"w\"", "--memory-mlock: no effect", "--raft-read-timeout: no effect"},
      {"locked_bytes", "token_file", "keepalive_interval", "peer_name_check", "transport-tcp", "ignored"}));
}

TEST_F(BaseFile, FaultsNameTheFile) {
  for (const char* text :
       {"[node", "name = 'a'", "[node]\nname = 1", "[cache]\nbytes = 2020-01-01", "[cluster.members]\na = 1",
        "# caf\xE9", "[[api]]\nplugin = 'api-etcd'\nlisten = ['x']"}) {
    Translate(text, {});
    EXPECT_TRUE(Has({"error: ", "base.toml"})) << text;
  }
  Translate("", {"--base-config=" + (root_ / "missing").string()});
  EXPECT_TRUE(Has({"error: cannot read", "missing"}));
  Translate("", {"--base-config=/dev/null"});
  EXPECT_TRUE(Has({"error: ", "must be a regular file"}));
  Translate("", {"--base-config=" + Write("keyway.toml", ""), "--data-dir=" + root_.string()});
  EXPECT_TRUE(Has({"error: ", "would be overwritten"}));
}

TEST_F(BaseFile, TheStandardConfigurationChangesNoValue) {
  Ship(R"([node]
name = "shipped"
data_dir = "/shipped"
[cluster]
token = "shipped"
[cluster.members]
shipped = "http://shipped:1"
[log]
dir = "/shipped"
[[api]]
plugin = "api-etcd"
listen = ["http://shipped:2"]
[[http]]
plugin = "console"
)",
       {"api-etcd", "transport-tcp", "auth-password"});
  Translate("", {});
  EXPECT_TRUE(
      Has({"\"default.etcd\"", "auth-password"}, {"shipped", "console", "metrics-prometheus", "cheap"}));
}

TEST_F(BaseFile, ShippedSectionsStayUnlessTheBaseHasTheSame) {
  Ship(
      "[encryption]\nkey_file = '/k'\n[[observer]]\nplugin = 'audit-file'\n[storage]\nplugin = "
      "'storage-rocksdb'\n",
      {"storage-lmdb", "storage-rocksdb"});
  Translate("[[observer]]\nplugin = 'own'\n", {});
  EXPECT_TRUE(Has({"key_file = \"/k\"", "audit-file", "storage-rocksdb", "\"own\""}));
  Translate("[encryption]\nkey_command = ['get']\n", {});
  EXPECT_TRUE(Has({"key_command"}, {"key_file"}));
  Write("data/storage/data.mdb", "");
  Translate("", {"--data-dir=" + (root_ / "data").string()});
  EXPECT_TRUE(Has({"[encryption]", "holds a store of storage-lmdb"}, {"storage-rocksdb"}));
}

}  // namespace
}  // namespace keyway::etcd_flags::base_file_test
