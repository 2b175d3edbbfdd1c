// SPDX-License-Identifier: Apache-2.0
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>

#include "backup/s3/testing/environment_test_util.h"
#include "keyway/testing/faults.hpp"

extern "C" const kw_entry* kw_plugin_entry_backup(void);

namespace keyway::backup {
namespace {

TEST(BackupOptions, FaultsSayWhatIsMissing) {
  s3::IsolateFromCloud();
  const kw_descriptor& plugin = *kw_plugin_entry_backup()->plugins[0];

  EXPECT_EQ(FaultsOf(plugin, {{"to", "/tmp/new"}}), "");
  EXPECT_EQ(FaultsOf(plugin, {{"to", "/dev/null/x"}}),
            "to: \"/dev/null\" is not a directory: use an existing directory or a new path\n");
  EXPECT_EQ(FaultsOf(plugin, {{"to", "s3:///x"}}), "to: expected s3://BUCKET/FOLDER, got \"s3:///x\"\n");
  EXPECT_NE(FaultsOf(plugin, {{"to", "s3://b"}}).find("no S3 credentials found"), std::string::npos);
  EXPECT_NE(FaultsOf(plugin, {{"to", "s3://b"}, {"s3_access_key", "a"}}).find("s3_secret_key is not set"),
            std::string::npos);
}

TEST(BackupOptions, SecuritySettingThatCannotBeEnforcedIsRefused) {
  s3::IsolateFromCloud();
  const auto faults_of = [](const std::string& endpoint, const std::string& ca_file) {
    return FaultsOf(*kw_plugin_entry_backup()->plugins[0], {{"to", "s3://b"},
                                                            {"s3_access_key", "a"},
                                                            {"s3_secret_key", "b"},
                                                            {"s3_endpoint", endpoint},
                                                            {"s3_ca_file", ca_file}});
  };

  EXPECT_EQ(faults_of("http://127.0.0.1:1", ""), "");
  EXPECT_EQ(faults_of("127.0.0.1:1", ""),
            "s3_endpoint: the URL must begin with https://, or with http:// for an unencrypted connection\n");
  EXPECT_NE(faults_of("http://127.0.0.1:1", "/ca.pem").find("is not encrypted"), std::string::npos);
  EXPECT_NE(faults_of("https://127.0.0.1:1", "/nowhere").find("cannot read /nowhere"), std::string::npos);
  EXPECT_NE(faults_of("https://127.0.0.1:1", "/etc/passwd").find("no certificate"), std::string::npos);
}

}  // namespace
}  // namespace keyway::backup
