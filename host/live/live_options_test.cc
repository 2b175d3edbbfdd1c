// SPDX-License-Identifier: Apache-2.0
#include <gtest/gtest.h>

#include <iterator>
#include <string>
#include <vector>

#include "host/live/issuer_settings.h"
#include "host/live/option_table.h"
#include "host/live/overlay.h"
#include "host/live/settings_json.h"
#include "keyway/live.h"

namespace keyway {
namespace {

constexpr kw_config_field kTestFields[] = {{"issuer", "string", "none", ""},
                                           {"rules", "strings", "[]", ""},
                                           {"retries", "int(0..9)", "1", ""},
                                           {"api_token", "string", "none", ""},
                                           {"max_request_bytes", "bytes(1KiB..8MiB)", "4KiB", ""}};
constexpr kw_live_option kTestLiveOptions[] = {{"rules", KW_LIVE_CLUSTER},
                                               {"retries", 0},
                                               {"api_token", KW_LIVE_CLUSTER},
                                               {"max_request_bytes", 0},
                                               {nullptr, 0}};

// Returns the options of a file in which every section of `more` runs the plugin "demo".
OptionTable ReadTable(const std::string& more) {
  static const kw_descriptor kDemo = [] {
    kw_descriptor descriptor = {};
    descriptor.size = sizeof descriptor;
    descriptor.id = "demo";
    descriptor.fields = kTestFields;
    descriptor.field_count = std::size(kTestFields);
    descriptor.live_options = kTestLiveOptions;
    return descriptor;
  }();
  std::vector<ConfigError> errors;
  Config config =
      ParseConfig("[node]\nname = 'a'\n[cluster.members]\na = 'http://a:1'\n" + more, "f", &errors);
  std::erase_if(config.plugins, [](const PluginSection& section) { return section.plugin != "demo"; });
  std::vector<Options> options;
  options.reserve(config.plugins.size());
  for (const PluginSection& section : config.plugins) {
    options.push_back(CheckPluginOptions(config, section, kTestFields, &errors));
  }
  EXPECT_EQ(FormatErrors("f", errors), "");
  return ListOptions(config, options, std::vector<const kw_descriptor*>(options.size(), &kDemo));
}

std::string DemoSection(const std::string& lines) { return "[[auth]]\nplugin = 'demo'\n" + lines + "\n"; }

std::string Describe(const OptionTable& table, const std::string& name) {
  const NamedOption& entry = *FindOption(table, name);
  return entry.Value() + " " + SourceName(entry.source);
}

std::string FaultOf(const std::string& name, const std::string& value,
                    const core::ClusterSettings& current = {}) {
  return FindSettingFault(ReadTable(DemoSection("")), current, name, value).value_or("");
}

std::string ListPending(const std::string& running, const std::string& file) {
  std::vector<OptionChange> pending;
  MergeReloadedFile(ReadTable(running), ReadTable(file), &pending);
  std::string text;
  for (const OptionChange& change : pending) {
    text += change.name + ":" + change.old_value + ">" + change.new_value + " ";
  }
  return text;
}

TEST(Overlay, SettingsOverrideTheFileWithOrWithoutQuotes) {
  const OptionTable own = ReadTable("[limits]\nquota_bytes = '1GiB'\n" + DemoSection(""));
  EXPECT_EQ(Describe(own, "limits.quota_bytes"), "1GiB file");
  for (const char* text : {"8GiB", "\"8GiB\"", "8589934592"}) {
    EXPECT_EQ(Describe(OverlaySettings(own, {{"limits.quota_bytes", text}}), "limits.quota_bytes"),
              "8GiB cluster");
  }
  const OptionTable table = OverlaySettings(
      own, {{"limits.txn_ops_max", "\"7\""}, {"node.log_level", "debug"}, {"demo.rules", "['a', 'b']"}});
  EXPECT_EQ(KernelOptionsOf(table).txn_ops_max, 7U);
  EXPECT_EQ(KernelOptionsOf(table).quota_bytes, 1U << 30);
  EXPECT_EQ(LogLevelOf(table), 0U);
  EXPECT_EQ(Describe(table, "demo.rules"), R"(["a", "b"] cluster)");
}

TEST(Overlay, SizesAndDurationsAreStoredInTheUnitsOfEveryRelease) {
  const OptionTable own = ReadTable(DemoSection(""));
  EXPECT_EQ(BindToAuthority(own, "limits.quota_bytes", "8gi"), "8GiB");
  EXPECT_EQ(BindToAuthority(own, "limits.quota_bytes", "\"8GB\""), "7812500KiB");
  EXPECT_EQ(BindToAuthority(own, "limits.quota_bytes", "1.234567891e9"), "1234567891");
  EXPECT_EQ(BindToAuthority(own, "compaction.history_kept", "30d"), "720h");
  EXPECT_EQ(BindToAuthority(own, "compaction.history_kept", "0"), "0s");
  EXPECT_EQ(BindToAuthority(own, "limits.txn_ops_max", "0x10"), "0x10");
  EXPECT_EQ(BindToAuthority(own, "node.log_level", "DEBUG"), "debug");
}

TEST(Overlay, AmbiguousValuesAreRefusedButStoredOnesStayUsable) {
  EXPECT_NE(FaultOf("compaction.history_kept", "1M").find("30d"), std::string::npos);
  EXPECT_NE(FaultOf("limits.quota_bytes", "8").find("8GiB"), std::string::npos);
  EXPECT_EQ(FaultOf("limits.quota_bytes", "8B"), "");

  const OptionTable table =
      OverlaySettings(ReadTable(""), {{"limits.quota_bytes", "8"}, {"node.slow_request", "1M"}});

  EXPECT_EQ(Describe(table, "limits.quota_bytes"), "8 cluster");
  EXPECT_EQ(Describe(table, "node.slow_request"), "1m cluster");
}

TEST(Overlay, MinutesThatAnEarlierReleaseStoredAreReportedAndDeleteNoBackups) {
  static constexpr kw_config_field kRetention = {"retention", "duration(0..3153600000000)", "0s", ""};
  OptionTable own = ReadTable("");
  own.push_back({.section = "backup",
                 .option = {.key = "retention", .values = {"0"}},
                 .field = &kRetention,
                 .liveness = Liveness::kCluster});
  for (const auto& [name, in_force] :
       {std::pair("backup.retention", "1488h"), {"compaction.history_kept", "2m"}}) {
    const OptionTable old = OverlaySettings(own, {{name, "2m"}});
    EXPECT_EQ(FindOption(old, name)->Value(), in_force);
    EXPECT_NE(FindOption(old, name)->error.find("to 2m or to 60d"), std::string::npos);

    const OptionTable confirmed = OverlaySettings(own, {{name, BindToAuthority(own, name, "2m")}});
    EXPECT_EQ(FindOption(confirmed, name)->Value(), "2m");
    EXPECT_EQ(FindOption(confirmed, name)->error, "");
  }
}

TEST(Overlay, UnusableStoredSettingsLeaveTheFileInForce) {
  const OptionTable table = OverlaySettings(ReadTable(DemoSection("")), {{"limits.quota_bytes", "lots"},
                                                                         {"cache.bytes", "1GiB"},
                                                                         {"demo.retries", "5"},
                                                                         {"demo.api_token", "x"}});
  EXPECT_EQ(Describe(table, "limits.quota_bytes"), "2GiB default");
  EXPECT_NE(FindOption(table, "limits.quota_bytes")->error.find("expected a size"), std::string::npos);
  EXPECT_EQ(Describe(table, "cache.bytes"), "64MiB default");
  EXPECT_EQ(Describe(table, "demo.retries"), "1 default");
  EXPECT_EQ(Describe(table, "demo.api_token"), "*** default");
}

TEST(Overlay, RefusalsSayWhatToDo) {
  const std::vector<std::vector<std::string>> cases = {
      {"limits.quota_byte", "1", "did you mean \"limits.quota_bytes\"?"},
      {"quota_bytes", "1", "did you mean \"limits.quota_bytes\"?"},
      {"", "1", "unknown setting \"\""},
      {"backup.every", "1h", "a member that runs the plugin"},
      {"cache.bytes", "1GiB", "and restart the members"},
      {"demo.retries", "2", "and reload the members"},
      {"cluster.token", "x", "is a secret"},
      {"demo.api_token", "x", "is a secret"},
      {"limits.txn_ops_max", "0", "expected an integer from 1"},
      {"limits.txn_ops_max", "5\n[x]", "expected an integer from 1"},
      {"demo.rules", "", "write []"},
      {"demo.rules", std::string(60000, '['), "expected an array of strings"}};
  for (const auto& each : cases) {
    EXPECT_NE(FaultOf(each[0], each[1]).find(each[2]), std::string::npos) << FaultOf(each[0], each[1]);
  }
  EXPECT_EQ(FaultOf("node.slow_request", "1m30s"), "");
}

TEST(Overlay, OnlyOneKindOfCompactionIsInForce) {
  const OptionTable own = ReadTable("[compaction]\nrevisions_kept = 100\n");
  const core::LiveOptions by_age = KernelOptionsOf(OverlaySettings(own, {{"compaction.history_kept", "1h"}}));
  EXPECT_EQ(by_age.history_kept_ms, 3'600'000U);
  EXPECT_EQ(by_age.revisions_kept, 0U);
  EXPECT_EQ(KernelOptionsOf(OverlaySettings(own, {{"compaction.history_kept", "0s"}})).revisions_kept, 100U);

  const core::ClusterSettings by_count = {{"compaction.revisions_kept", "5"}};
  EXPECT_NE(FaultOf("compaction.history_kept", "1h", by_count).find("reset compaction.revisions_kept"),
            std::string::npos);
  EXPECT_EQ(FaultOf("compaction.history_kept", "0s", by_count), "");

  const OptionTable both =
      OverlaySettings(own, {{"compaction.history_kept", "1h"}, {"compaction.revisions_kept", "5"}});
  EXPECT_EQ(KernelOptionsOf(both).history_kept_ms, 0U);
  EXPECT_EQ(KernelOptionsOf(both).revisions_kept, 5U);
  EXPECT_NE(FindOption(both, "compaction.history_kept")->error, "");
}

TEST(Overlay, ApiPluginsFollowTheRequestLimitUnlessTheyHaveTheirOwn) {
  const OptionTable table = OverlaySettings(
      ReadTable("[[api]]\nplugin = 'demo'\n[[api]]\nplugin = 'demo'\nmax_request_bytes = 2048\n"),
      {{"limits.request_bytes_max", "3MiB"}});
  EXPECT_EQ(FindOption(table, "demo.max_request_bytes")->Value(), "3MiB");
  EXPECT_EQ(FindOption(table, "demo-2.max_request_bytes")->Value(), "2KiB");
}

TEST(Reload, ListsEveryOtherChangeAndMasksSecrets) {
  EXPECT_EQ(ListPending("", "[limits]\nquota_bytes = 1\n[cache]\nbytes = 67108864\n"), "");
  EXPECT_EQ(ListPending("", "[cache]\nbytes = '1GiB'\n"), "cache.bytes:64MiB>1GiB ");
  EXPECT_EQ(ListPending("", "[cluster]\ntoken = 'hush'\n"), "cluster.token:***>*** ");
  EXPECT_EQ(ListPending("", "b = 'http://b:1'\n"), "cluster.members.b:>http://b:1 ");
  EXPECT_EQ(ListPending("", DemoSection("")), "demo.plugin:>demo ");
  EXPECT_EQ(ListPending(DemoSection(""), ""), "demo.plugin:demo> ");
  EXPECT_EQ(ListPending(DemoSection(""), DemoSection("issuer = 'https://u:hush@x'\nretries = 2")),
            "demo.issuer:***>*** demo.retries:1>2 ");
}

TEST(Reload, OneSectionNeverGetsTheRulesOfAnother) {
  const std::string first = DemoSection("issuer = 'one'\nrules = ['1']");
  const std::string second = DemoSection("issuer = 'two'\nrules = ['2']");
  const OptionTable running = ReadTable(first + second);
  std::vector<OptionChange> pending;
  for (const std::string& file : {second + first, second}) {
    EXPECT_EQ(FindOption(MergeReloadedFile(running, ReadTable(file), &pending), "demo.rules")->Value(),
              R"(["1"])");
  }
  const OptionTable edited = ReadTable(first + DemoSection("issuer = 'two'\nrules = ['3']"));
  EXPECT_EQ(FindOption(MergeReloadedFile(running, edited, &pending), "demo-2.rules")->Value(), R"(["3"])");
}

TEST(Reload, RulesWaitForTheRestartWithTheirIssuer) {
  EXPECT_EQ(ListPending(DemoSection("issuer = 'one'"), DemoSection("issuer = 'two'\nrules = ['2']")),
            R"(demo.issuer:***>*** demo.rules:[]>["2"] )");
}

OptionTable ReadIssuers(const std::vector<std::string>& issuers) {
  std::string sections;
  for (const std::string& issuer : issuers) sections += DemoSection("issuer = '" + issuer + "'");
  return ReadTable(sections);
}

// Returns the text that release 0.8 stores, which names no other section.
std::string StoreForIssuer(const std::string& issuer, const std::string& value) {
  return value + "\n# set for demo issuer=\"" + issuer + "\"";
}

// Returns the rules of each section, or "suspended".
std::vector<std::string> ListRules(const std::vector<std::string>& issuers,
                                   const core::ClusterSettings& stored) {
  std::vector<std::string> rules;
  for (const NamedOption& entry : OverlaySettings(ReadIssuers(issuers), stored)) {
    if (entry.option.key == "rules") rules.push_back(entry.error.empty() ? entry.Value() : "suspended");
  }
  return rules;
}

using Rules = std::vector<std::string>;

TEST(Overlay, ASettingFollowsItsIssuer) {
  const core::ClusterSettings stored = {{"demo.rules", StoreForIssuer("one", "['1']")},
                                        {"demo-2.rules", StoreForIssuer("two", "['2']")}};
  const std::string one = R"(["1"])", two = R"(["2"])";
  EXPECT_EQ(ListRules({"one", "two"}, stored), (Rules{one, two}));
  EXPECT_EQ(ListRules({"two", "one"}, stored), (Rules{two, one}));
  EXPECT_EQ(ListRules({"new", "one", "two"}, stored), (Rules{"[]", one, two}));
  EXPECT_EQ(ListRules({"two"}, stored), Rules{two});
  EXPECT_EQ(ListRules({"one"}, stored), Rules{one});
}

TEST(Overlay, AnIssuerThatMayHaveBeenRenamedIsSuspended) {
  const OptionTable own = ReadIssuers({"one", "two"});
  const core::ClusterSettings stored = {{"demo-2.rules", BindToAuthority(own, "demo-2.rules", "['2']")}};
  EXPECT_EQ(ListRules({"one", "renamed"}, stored), (Rules{"[]", "suspended"}));
  EXPECT_EQ(ListRules({"renamed"}, stored), Rules{"suspended"});
  EXPECT_EQ(ListRules({"one"}, stored), Rules{"[]"});
  EXPECT_EQ(ListRules({"one"}, {{"demo-2.rules", StoreForIssuer("two", "['2']")}}), Rules{"suspended"});

  const OptionTable renamed = ReadIssuers({"renamed"}), other = ReadIssuers({"one"});
  EXPECT_TRUE(FindStoredFault(renamed, RenameByIssuer(renamed, stored), "demo-2.rules").has_value());
  EXPECT_FALSE(FindStoredFault(other, RenameByIssuer(other, stored), "demo-2.rules").has_value());
}

TEST(Overlay, AnIssuerWithConflictingOrInvalidSettingsIsSuspended) {
  core::ClusterSettings stored = {{"demo.rules", StoreForIssuer("one", "['1']")},
                                  {"demo-2.rules", StoreForIssuer("one", "['2']")}};
  EXPECT_EQ(ListRules({"one", "two"}, stored), (Rules{"suspended", "[]"}));
  stored["demo-2.rules"] = stored["demo.rules"];
  EXPECT_EQ(ListRules({"one", "two"}, stored), (Rules{R"(["1"])", "[]"}));
  EXPECT_EQ(ListRules({"one"}, {{"demo.rules", StoreForIssuer("one", "[1]")}}), Rules{"suspended"});
}

TEST(Overlay, AChangeNeverReplacesTheSettingOfAnotherIssuer) {
  const core::ClusterSettings stored = {{"demo.rules", StoreForIssuer("one", "['1']")}};
  const OptionTable swapped = ReadIssuers({"two", "one"}), renamed = ReadIssuers({"two"});
  for (const bool is_removal : {false, true}) {
    EXPECT_EQ(ChooseStoredName(swapped, stored, "demo-2.rules", is_removal), "demo.rules");
    EXPECT_EQ(ChooseStoredName(swapped, stored, "demo.rules", is_removal), "demo_2.rules");
  }
  EXPECT_EQ(ChooseStoredName(renamed, stored, "demo.rules", /*is_removal=*/false), "demo_2.rules");
  for (const char* name : {"demo.rules", "former.demo.rules"})
    EXPECT_EQ(ChooseStoredName(renamed, stored, name, /*is_removal=*/true), "demo.rules");
  EXPECT_EQ(RenameByIssuer(renamed, RenameByIssuer(renamed, stored)).begin()->first, "former.demo.rules");
}

TEST(Overlay, EarlierReleasesCanReadASettingThatNamesOtherIssuers) {
  const OptionTable own = ReadIssuers({"one", "two"});
  const std::string stored = BindToAuthority(own, "demo.rules", "['a=b']");
  const size_t mark = stored.rfind("\n# set for ");

  EXPECT_EQ(stored.substr(mark), StoreForIssuer("one", ""));
  EXPECT_EQ(ListRules({"one"}, {{"demo.rules", stored.substr(0, mark)}}), Rules{R"(["a=b"])"});
}

TEST(Overlay, IgnoringSettingsDestroysNothing) {
  const OptionTable own =
      ReadTable("[compaction]\nrevisions_kept = 5\n" + DemoSection("") + "[[observer]]\nplugin = 'demo'\n");
  EXPECT_EQ(KernelOptionsOf(OverlayIgnoredSettings(own, {})).revisions_kept, 5U);
  const OptionTable table = OverlayIgnoredSettings(own, {{"limits.quota_bytes", "8GiB"},
                                                         {"compaction.history_kept", "1h"},
                                                         {"demo.rules", "['1']"},
                                                         {"demo-2.rules", "['1']"}});
  EXPECT_EQ(KernelOptionsOf(table).quota_bytes, 0U);
  EXPECT_EQ(KernelOptionsOf(table).revisions_kept, 0U);
  EXPECT_EQ(KernelOptionsOf(table).history_kept_ms, 0U);
  for (const NamedOption& entry : table) {
    if (entry.option.key != "rules") continue;
    EXPECT_EQ(entry.Value(), entry.authority.empty() ? R"(["1"])" : "[]");
  }
}

TEST(SettingsJson, ShowsEveryStoredSettingAndHidesPluginValuesFromOthers) {
  MemberSettings settings;
  settings.stored = {{"demo.rules", "['alice=root']"}, {"limits.future", "1"}, {"backup.every", "1h"}};
  settings.own = ReadTable(DemoSection(""));
  settings.in_force = OverlaySettings(settings.own, settings.stored);
  const std::string json = FormatSettingsJson(settings, /*is_for_admin=*/true);
  EXPECT_NE(json.find(R"("value":"[\"alice=root\"]","source":"cluster","file_value":"[]")"),
            std::string::npos);
  EXPECT_NE(json.find(R"("unused":[{"name":"backup.every","cluster_value":"1h"}])"), std::string::npos);
  EXPECT_NE(json.find(R"("error":"unknown setting \"limits.future\")"), std::string::npos);
  EXPECT_EQ(FormatSettingsJson(settings, /*is_for_admin=*/false).find("alice"), std::string::npos);
}

}  // namespace
}  // namespace keyway
