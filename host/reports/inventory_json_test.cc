// SPDX-License-Identifier: Apache-2.0
#include "host/reports/inventory_json.h"

#include <gtest/gtest.h>

namespace keyway {
namespace {

TEST(Inventory, IsJsonWithMaskedSecrets) {
  InventoryItem item;
  item.section = "api[1]";
  item.manifest.id = "api-x";
  item.manifest.version = "1.2.3";
  item.manifest.license = "MIT";
  item.manifest.stability = "beta";
  item.manifest.abi_major = 1;
  item.manifest.provides = {"keyway.api/1"};
  item.options.list = {{"listen", true, {"a", "b"}, "", false, 7},
                       {"greeting", false, {"say \"hi\"\n"}, "", false, 0},
                       {"pin", false, {"hunter2"}, "", true, 9}};

  EXPECT_EQ(InventoryJson({"cheap", {item}}, /*is_for_admin=*/true),
            R"({"check":"cheap","plugins":[{"section":"api[1]","id":"api-x","version":"1.2.3","abi":"1.0",)"
            R"("license":"MIT","stability":"beta","provides":["keyway.api/1"],"needs":[],"options":[)"
            R"({"key":"listen","value":["a","b"],"line":7},)"
            R"({"key":"greeting","value":"say \"hi\"\n","line":0},)"
            R"({"key":"pin","value":"***","line":9}]}]})");
}

TEST(Inventory, ShowsOthersThePluginsWithoutTheirOptions) {
  InventoryItem item;
  item.section = "storage.encryption";
  item.options.list = {{"dsn", false, {"host=db pass=hunter2"}, "", false, 7}};

  const std::string json = InventoryJson({"cheap", {item}}, /*is_for_admin=*/false);

  EXPECT_NE(json.find(R"("section":"storage.encryption")"), std::string::npos);
  EXPECT_TRUE(json.ends_with(R"("options":[]}]})")) << json;
}

TEST(Inventory, MasksCredentialsInUrls) {
  const std::pair<std::string, std::string> cases[] = {
      {"postgres://user:pa@s/s@db:5432/x", "postgres://***@db:5432/x"},
      {"https://user@host/keys?key=1", "https://***@host/keys?***"},
      {"https://host/keys?mail=a@b&key=1", "https://***"},
      {"https://user:pa?ss@host", "https://***"},
      {"https://host:2379/path", "https://host:2379/path"},
      {"unix:///run/keyway@1.sock", "unix:///run/keyway@1.sock"},
      {"a@b?", "a@b?"},
  };
  for (const auto& [given, shown] : cases) {
    InventoryItem item;
    item.options.list = {{"one", false, {given}, "", false, 1}, {"many", true, {given}, "", false, 2}};
    const std::string json = InventoryJson({"off", {item}}, /*is_for_admin=*/true);
    EXPECT_NE(json.find(std::string(R"("value":")").append(shown).append("\",")), std::string::npos) << json;
    EXPECT_NE(json.find(std::string(R"("value":[")").append(shown).append("\"]")), std::string::npos) << json;
  }
}

}  // namespace
}  // namespace keyway
