// SPDX-License-Identifier: Apache-2.0
//
// Six recording plugins, linked statically, and the fixtures of the folder.
#include "host/plugins/plugin_set.h"

#include <gtest/gtest.h>

#include <cstring>
#include <stdexcept>

extern "C" const kw_entry* kw_plugin_entry_check_host(void);
#include "host/plugins/traced_plugin.h"
#include "supervision/watchdog.h"

namespace keyway {
namespace {

// What the plugins did, in order, and how the next ones shall behave.
std::string history;
std::string fails_create, fails_start, throws_start, lacks_function;
const kw_host* last_host = nullptr;
const void* kernel_in_create = nullptr;  // What the last one got when it asked for it.
bool maps_certificates = false;          // r-tokens is a chaining authenticator of certificates instead.
std::string calls_in_send;               // The calls that were open during the last send().

struct Recorder {
  kw_plugin plugin;
  std::string name;
};

Recorder& Self(kw_plugin* plugin) { return *static_cast<Recorder*>(plugin->self); }

const kw_kv_store store = {
    .size = sizeof(kw_kv_store),
    .key_bytes_max = 511,
    .value_bytes_max = 8u << 20,
    .write = [](kw_plugin*, const kw_kv_op*, size_t, kw_error*) { return KW_OK + 0; },
    .sync = [](kw_plugin*, kw_error*) { return KW_OK + 0; },
    .view_open = [](kw_plugin*, kw_kv_view**, kw_error*) { return KW_OK + 0; },
    .view_close = [](kw_plugin*, kw_kv_view*) {},
    .get = [](kw_plugin*, kw_kv_view*, uint32_t, const kw_slice*, size_t, kw_slice*,
              kw_error*) { return KW_OK + 0; },
    .cursor_open = [](kw_plugin*, kw_kv_view*, uint32_t, kw_slice, kw_slice, uint32_t, kw_kv_cursor**,
                      kw_error*) { return KW_OK + 0; },
    .cursor_next = [](kw_plugin*, kw_kv_cursor*, kw_kv_pair*, size_t, size_t*,
                      kw_error*) { return KW_OK + 0; },
    .cursor_close = [](kw_plugin*, kw_kv_cursor*) {},
    .stats = [](kw_plugin*, kw_kv_stats*, kw_error*) { return KW_OK + 0; },
};
const kw_log_store log_store = {
    .size = sizeof(kw_log_store),
    .recover = [](kw_plugin*, kw_hard_state*, kw_log_bounds*, kw_error*) { return KW_OK + 0; },
    .append = [](kw_plugin*, const kw_log_entry*, size_t, const kw_hard_state*,
                 kw_completion*) { return KW_OK + 0; },
    .read = [](kw_plugin*, uint64_t, uint64_t, uint64_t, kw_log_batch**, kw_error*) { return KW_OK + 0; },
    .truncate_prefix = [](kw_plugin*, uint64_t, kw_completion*) { return KW_OK + 0; },
    .reset = [](kw_plugin*, uint64_t, uint64_t, kw_completion*) { return KW_OK + 0; },
};

const void* TableOf(const std::string& name) {
  static kw_transport transport = {
      .size = sizeof(kw_transport),
      .frame_bytes_max = 8u << 20,
      .listen = [](kw_plugin*, uint64_t, const char*, const char* const*, size_t, const kw_transport_sink*,
                   kw_error*) { return KW_OK + 0; },
      .set_peers = [](kw_plugin*, uint64_t, const kw_peer*, size_t, kw_error*) { return KW_OK + 0; },
      .send =
          [](kw_plugin*, const kw_frame*, size_t count) {
            calls_in_send.clear();
            for (const supervision::OpenCall& call : supervision::ListOpenCalls())
              calls_in_send += std::string(call.plugin->id) + " " + call.function->name + ";";
            return count;
          },
      .stats = [](kw_plugin*, uint64_t, kw_transport_stats*) { return KW_OK + 0; },
  };
  static kw_authenticator auth = {
      .size = sizeof(kw_authenticator),
      .authenticate =
          [](kw_plugin*, const kw_evidence*, kw_principal* out, kw_completion*) {
            std::memcpy(out->name, "bob", out->len = 3);
            return KW_OK + 0;
          },
      .tls =
          [](kw_plugin*, const char*, kw_tls** out, kw_error*) {
            *out = nullptr;
            return KW_OK + 0;
          },
  };
  static kw_authenticator tokens = {
      .size = sizeof(kw_authenticator),
      .caps = KW_KNOWS(KW_EVIDENCE_TOKEN),
      .authenticate =
          [](kw_plugin*, const kw_evidence*, kw_principal* out, kw_completion*) {
            std::memcpy(out->name, "eve", out->len = 3);
            return KW_OK + 0;
          },
      .issue_token = [](kw_plugin*, const kw_principal*, kw_slice, kw_credential*,
                        kw_error*) { return KW_OK + 0; },
  };
  static kw_observer metrics = {
      .size = sizeof(kw_observer),
      .render = [](kw_plugin*, const kw_sample*, size_t, kw_writer*, kw_error*) { return KW_OK + 0; },
      .content_type = "text/metrics",
  };
  static kw_log_store without_reset = log_store;
  without_reset.reset = nullptr;
  static const uint64_t api = 8;
  if (name == "r-storage") return &store;
  if (name == "r-log") return lacks_function == name ? &without_reset : &log_store;
  if (name == "r-transport") return &transport;
  if (name == "r-auth") return &auth;
  static kw_authenticator mapper = auth;
  mapper.caps = KW_KNOWS(KW_EVIDENCE_X509) | KW_AUTH_CHAINS;
  if (name == "r-tokens") return maps_certificates ? &mapper : &tokens;
  if (name == "r-metrics") return &metrics;
  return &api;
}

int32_t Create(const char* name, const kw_host* host, kw_plugin** out, kw_error* error) {
  last_host = host;
  kernel_in_create = host->get(host, KW_KERNEL);
  if (fails_create == name) {
    std::strcpy(error->text, "bad combination");
    return KW_INVALID_ARGUMENT;
  }
  auto* self = new Recorder{{}, name};
  self->plugin = {.size = sizeof(kw_plugin), .self = self};
  self->plugin.start = [](kw_plugin* plugin, kw_error* start_error) -> int32_t {
    if (fails_start == Self(plugin).name) {
      std::strcpy(start_error->text, "address in use");
      return start_error->code = KW_UNAVAILABLE;
    }
    if (throws_start == Self(plugin).name) throw std::runtime_error("oops");
    history += "+" + Self(plugin).name + " ";
    return KW_OK;
  };
  self->plugin.stop = [](kw_plugin* plugin) { history += "-" + Self(plugin).name + " "; };
  self->plugin.destroy = [](kw_plugin* plugin) {
    history += "~" + Self(plugin).name + " ";
    delete &Self(plugin);
  };
  self->plugin.get = [](kw_plugin* plugin, const char*) { return TableOf(Self(plugin).name); };
  *out = &self->plugin;
  return KW_OK;
}

// One descriptor for each name.
template <int kIndex>
const kw_descriptor* Descriptor() {
  static constexpr const char* kNames[] = {"r-auth",    "r-storage", "r-log",   "r-transport",
                                           "r-metrics", "r-api",     "r-tokens"};
  static constexpr const char* kProvided[] = {KW_AUTHENTICATOR, KW_KV_STORE, KW_LOG_STORE,    KW_TRANSPORT,
                                              KW_OBSERVER,      KW_API,      KW_AUTHENTICATOR};
  static const char* const provides[] = {kProvided[kIndex], nullptr};
  static const char* const api_needs[] = {KW_KERNEL, KW_IDENTITY, KW_EXPOSITION, KW_METRICS, nullptr};
  static const char* const log_needs[] = {KW_LOG, nullptr};
  static constexpr kw_config_field kFields[] = {{"dir", "path", nullptr, ""},
                                                {"listen", "strings", "[]", ""}};
  static const kw_descriptor descriptor = {
      .size = sizeof(kw_descriptor),
      .abi_major = 1,
      .abi_minor = 0,
      .id = kNames[kIndex],
      .version = "1.0.0",
      .license = "Apache-2.0",
      .stability = "stable",
      .provides = provides,
      .needs = kIndex == 5 ? api_needs : log_needs,
      .fields = kFields,
      .field_count = 2,
      .create = [](const kw_host* host, const kw_config_item*, size_t, kw_plugin** out, kw_error* error) {
        return Create(kNames[kIndex], host, out, error);
      }};
  return &descriptor;
}

constexpr char kAll[] = R"([node]
name = "a"
[cluster.members]
a = "https://h:1"
[[api]]
plugin = "r-api"
listen = ["http://127.0.0.1:2379"]
[[metrics]]
plugin = "r-metrics"
[transport]
plugin = "r-transport"
[log]
plugin = "r-log"
[storage]
plugin = "r-storage"
[auth]
plugin = "r-auth"
)";

class PluginSetTest : public testing::Test {
 protected:
  PluginSetTest() {
    static const kw_descriptor* const kPlugins[] = {Descriptor<0>(), Descriptor<1>(), Descriptor<2>(),
                                                    Descriptor<3>(), Descriptor<4>(), Descriptor<5>(),
                                                    Descriptor<6>()};
    static const kw_entry kEntry = {sizeof(kw_entry), 1, 0, kPlugins, 7};
    RegisterStaticPlugin(&kEntry);
    RegisterStaticPlugin(kw_plugin_entry_check_host());
    history = fails_create = fails_start = throws_start = lacks_function = "";
    services_.logger = &logger_;
    services_.metrics = &metrics_;
    services_.kernel = &kernel_;
  }

  // The set, loaded, behind the checker unless `text` says otherwise; configuration errors are in errors_.
  PluginSet& Load(std::string text = kAll) {
    if (text.find("[check]") == std::string::npos) text += "\n[check]\nlevel = \"cheap\"\n";
    std::vector<ConfigError> errors;
    set_.reset();  // It refers to the configuration.
    config_ = ParseConfig(text, "keyway.toml", &errors);
    EXPECT_EQ(FormatErrors("keyway.toml", errors), "");
    set_ = std::make_unique<PluginSet>(&config_, &loader_, &services_);
    set_->Load(&errors);
    errors_ = FormatErrors("keyway.toml", errors);
    history.clear();  // Authenticators were made to be asked what they know.
    return *set_;
  }

  NullLogger logger_;
  MetricsRegistry metrics_;
  kw_kernel kernel_ = {};
  NodeServices services_;
  PluginLoader loader_{FIXTURE_DIR};
  Config config_;
  std::string errors_;
  std::unique_ptr<PluginSet> set_;
};

std::string Text(const absl::Status& status) { return std::string(status.message()); }

TEST_F(PluginSetTest, StartsInOrderAndStopsInReverse) {
  PluginSet& set = Load();
  EXPECT_EQ(errors_, "");

  ASSERT_TRUE(set.Create().ok());
  ASSERT_TRUE(set.Start().ok());
  EXPECT_EQ(history, "+r-auth +r-storage +r-log +r-transport +r-metrics ");
  services_.kernel_self = this;
  ASSERT_TRUE(set.StartApis().ok());
  EXPECT_EQ(set.ListenClientUrls(), std::vector<std::string>{"http://127.0.0.1:2379"});
  EXPECT_EQ(set.store().table.size, sizeof(kw_kv_store));
  history.clear();
  set.StopApis();
  set.Stop();

  EXPECT_EQ(history,
            "-r-api -r-metrics -r-transport -r-log -r-storage -r-auth "
            "~r-api ~r-metrics ~r-transport ~r-log ~r-storage ~r-auth ");
}

TEST_F(PluginSetTest, AbsentOptionalFunctionAnswersUnimplemented) {
  PluginSet& set = Load();
  ASSERT_TRUE(set.Create().ok());

  EXPECT_EQ(set.store().table.checkpoint(nullptr, "d", nullptr), KW_UNIMPLEMENTED);
  EXPECT_EQ(set.store().table.reclaim(nullptr, nullptr), KW_UNIMPLEMENTED);
}

TEST(TracedPluginTest, ALostCompletionIsWatchedAmongThousandsOfOthers) {
  static std::vector<kw_completion*> taken;
  static const kw_admission kTable = {.size = sizeof(kw_admission),
                                      .authorize = [](kw_plugin*, const kw_policy_query*, kw_policy_decision*,
                                                      kw_completion* completion, kw_error*) {
                                        taken.push_back(completion);
                                        return KW_PENDING + 0;
                                      }};
  static kw_plugin instance = {.size = sizeof(kw_plugin),
                               .start = [](kw_plugin*, kw_error*) { return KW_OK + 0; },
                               .stop = [](kw_plugin*) {},
                               .destroy = [](kw_plugin*) {},
                               .get = [](kw_plugin*, const char*) -> const void* { return &kTable; }};
  kw_plugin* plugin = &instance;
  ASSERT_EQ(CreateTracedPlugin({.id = "forgetful", .version = "1.0.0"}, &plugin, [] { return KW_OK; }),
            KW_OK);
  const auto* const table = static_cast<const kw_admission*>(plugin->get(plugin, KW_ADMISSION));
  size_t done_count = 0;
  const auto count = [](kw_completion* self, int32_t, const kw_error*) {
    ++*static_cast<size_t*>(self->ctx);
  };
  std::vector<kw_completion> completions(5000, {.done = count, .ctx = &done_count});
  for (kw_completion& completion : completions)
    table->authorize(plugin, nullptr, nullptr, &completion, nullptr);

  taken.pop_back();
  for (kw_completion* completion : std::exchange(taken, {})) completion->done(completion, KW_OK, nullptr);

  std::vector<supervision::OpenCall> calls;
  GetTracedCompletions().ListPending(&calls);
  plugin->destroy(plugin);
  EXPECT_EQ(done_count, 4999U);
  ASSERT_EQ(calls.size(), 1U);
  EXPECT_STREQ(calls[0].plugin->id, "forgetful");
  EXPECT_STREQ(calls[0].function->name, "admission.authorize");
  EXPECT_TRUE(calls[0].function->is_timed_by_host);
  EXPECT_FALSE(calls[0].may_queue);
}

TEST_F(PluginSetTest, CheckLevelOffOnlyRecordsTheCall) {
  PluginSet& set = Load(std::string(kAll) + "[check]\nlevel = \"off\"\n");
  ASSERT_TRUE(set.Create().ok());
  ASSERT_TRUE(set.Start().ok());

  EXPECT_EQ(set.transport().table.send(set.transport().plugin, nullptr, 0), 0u);
  EXPECT_EQ(calls_in_send, "r-transport transport.send;");
  EXPECT_TRUE(supervision::ListOpenCalls().empty());
  EXPECT_EQ(Self(set.log().plugin).name, "r-log");
  EXPECT_EQ(last_host->get(last_host, KW_KERNEL), &kernel_);
}

TEST_F(PluginSetTest, OtherCheckLevelsPutAWrapperBetween) {
  for (const char* level : {"cheap", "full"}) {
    PluginSet& set = Load(std::string(kAll) + "[check]\nlevel = \"" + level + "\"\n");
    ASSERT_TRUE(set.Create().ok());
    ASSERT_TRUE(set.Start().ok());

    EXPECT_EQ(set.transport().table.send(set.transport().plugin, nullptr, 0), 0u);
    EXPECT_EQ(calls_in_send, "r-transport transport.send;r-transport transport.send;");
    kw_error error = {.size = sizeof(kw_error)};
    EXPECT_EQ(set.store().table.sync(set.store().plugin, &error), KW_OK);
    set.Stop();
  }
}

TEST_F(PluginSetTest, PluginThatAsksForTheKernelInCreateGetsIt) {
  for (const char* level : {"off", "full"}) {
    kernel_in_create = nullptr;
    ASSERT_TRUE(Load(std::string(kAll) + "[check]\nlevel = \"" + level + "\"\n").Create().ok());
    EXPECT_NE(kernel_in_create, nullptr) << "level " << level;
  }
}

TEST_F(PluginSetTest, AbsentMandatoryFunctionIsRefusedByName) {
  lacks_function = "r-log";

  EXPECT_EQ(Text(Load().Create()),
            "plugin r-log ([log], keyway.toml:13): keyway.log-store/1: the mandatory function reset is "
            "missing");
  EXPECT_EQ(history, "~r-log ~r-storage ~r-auth ");
}

TEST_F(PluginSetTest, StopEndsWhatAFailedStartHadBegun) {
  fails_start = "r-transport";
  PluginSet& set = Load();
  ASSERT_TRUE(set.Create().ok());

  EXPECT_EQ(Text(set.Start()),
            "plugin r-transport ([transport], keyway.toml:11): did not start: UNAVAILABLE: address in "
            "use");
  set.Stop();

  EXPECT_EQ(history,
            "+r-auth +r-storage +r-log -r-log -r-storage -r-auth "
            "~r-api ~r-metrics ~r-transport ~r-log ~r-storage ~r-auth ");
}

TEST_F(PluginSetTest, FailedCreateNamesPluginLineAndReason) {
  fails_create = "r-storage";

  EXPECT_EQ(Text(Load().Create()),
            "plugin r-storage ([storage], keyway.toml:15): cannot be created: INVALID_ARGUMENT: bad "
            "combination");
  EXPECT_EQ(history, "~r-auth ");
}

TEST_F(PluginSetTest, ExceptionFromStartIsAFailureOfThatPlugin) {
  throws_start = "r-storage";
  PluginSet& set = Load();
  ASSERT_TRUE(set.Create().ok());

  EXPECT_EQ(Text(set.Start()),
            "plugin r-storage ([storage], keyway.toml:15): did not start: INTERNAL: it threw an "
            "exception, which the ABI forbids (rule no-exception): oops");
}

TEST_F(PluginSetTest, AllLoadErrorsAreReportedTogether) {
  Load(R"([node]
name = "a"
[cluster.members]
a = "https://h:1"
[storage]
plugin = "r-log"
[log]
plugin = "r-log"
dri = "/x"
[transport]
plugin = "fixture-minor"
[auth]
plugin = "r-auth"
)");

  EXPECT_EQ(errors_,
            "keyway.toml:6:1: storage.plugin: this section needs a plugin that provides "
            "keyway.kv-store/1; r-log provides keyway.log-store/1\n"
            "keyway.toml:9:1: log.dri: unknown key, did you mean \"dir\"?\n"
            "keyway.toml:11:1: transport.plugin: " FIXTURE_DIR
            "/fixture-minor.so: plugin fixture-minor 0.3.0 needs ABI 1.9, this keywayd offers 1.8: use a "
            "keywayd that offers ABI 1.9 or later, or a fixture-minor built for ABI 1.8\n");
}

TEST_F(PluginSetTest, ServicesAreGrantedByNeedOnly) {
  PluginSet& set = Load(std::string(kAll) + "[check]\nlevel = \"off\"\n");  // They are used before the start.
  ASSERT_TRUE(set.Create().ok());
  const kw_host* api_host = last_host;  // Created last.

  EXPECT_EQ(api_host->get(api_host, KW_LOG), nullptr);
  EXPECT_NE(api_host->get(api_host, KW_KERNEL), nullptr);

  const auto* identity = static_cast<const kw_identity*>(api_host->get(api_host, KW_IDENTITY));
  kw_evidence evidence = {.size = sizeof(kw_evidence), .kind = KW_EVIDENCE_X509};
  kw_principal principal = {.size = sizeof(kw_principal), .len = 9};
  EXPECT_EQ(identity->authenticate(api_host, &evidence, &principal, nullptr), KW_OK);
  EXPECT_EQ(principal.len, 0u) << "nobody is asked before the authenticator has started";
  const auto* exposition = static_cast<const kw_exposition*>(api_host->get(api_host, KW_EXPOSITION));
  kw_error error = {.size = sizeof(kw_error)};
  EXPECT_EQ(exposition->render(api_host, nullptr, &error), KW_NOT_FOUND);

  ASSERT_TRUE(set.Start().ok());
  EXPECT_EQ(identity->authenticate(api_host, &evidence, &principal, nullptr), KW_OK);
  EXPECT_EQ(std::string(principal.name, principal.len), "bob");
  EXPECT_EQ(exposition->render(api_host, nullptr, &error), KW_OK);
  EXPECT_STREQ(exposition->content_type(api_host), "text/metrics");
  const auto* metrics = static_cast<const kw_metrics*>(api_host->get(api_host, KW_METRICS));
  EXPECT_NE(metrics->cell(api_host, KW_METRIC_GAUGE, "g", "", nullptr, 0), nullptr);
  std::vector<double> bounds(MetricsRegistry::kBoundsMax + 1);
  EXPECT_EQ(metrics->histogram(api_host, "h", "", nullptr, 0, bounds.data(), bounds.size()), nullptr);
}

// kAll with other sections at its end.
std::string WithAuth(const std::string& sections, const char* scheme = "https") {
  std::string text = kAll;
  text.resize(text.find("[auth]"));
  text.replace(text.find("https"), 5, scheme);
  return text + sections;
}
constexpr char kUnchecked[] = "[check]\nlevel = \"off\"\n";  // Services are used before the start.
constexpr char kAuth[] = "[[auth]]\nplugin = \"r-auth\"\n";
constexpr char kTokens[] = "[[auth]]\nplugin = \"r-tokens\"\ndir = \"tokens\"\n";

TEST_F(PluginSetTest, EvidenceGoesToTheAuthenticatorThatKnowsItsKind) {
  PluginSet& set = Load(WithAuth(std::string(kAuth) + kTokens + kUnchecked));
  EXPECT_EQ(errors_, "");
  ASSERT_TRUE(set.Create().ok());
  ASSERT_TRUE(set.Start().ok());
  const auto* identity = static_cast<const kw_identity*>(last_host->get(last_host, KW_IDENTITY));
  const auto ask = [&](uint32_t kind) {
    kw_evidence evidence = {.size = sizeof(kw_evidence), .kind = kind};
    kw_principal principal = {.size = sizeof(kw_principal)};
    const int32_t code = identity->authenticate(last_host, &evidence, &principal, nullptr);
    return code == KW_OK ? std::string(principal.name, principal.len) : std::to_string(code);
  };

  EXPECT_EQ(ask(KW_EVIDENCE_X509), "bob");
  EXPECT_EQ(ask(KW_EVIDENCE_TOKEN), "eve");
  EXPECT_EQ(ask(KW_EVIDENCE_PASSWORD), std::to_string(KW_UNIMPLEMENTED));
  EXPECT_EQ(ask(77), std::to_string(KW_UNIMPLEMENTED));
  EXPECT_EQ(identity->seal(last_host, {}, nullptr, nullptr), KW_UNIMPLEMENTED);
}

TEST_F(PluginSetTest, AuthenticatorsOfTokensFormAChain) {
  Load(WithAuth(std::string(kAuth) + kTokens + "[[auth]]\nplugin = \"r-tokens\"\ndir = \"more\"\n"));
  EXPECT_EQ(errors_, "");
}

TEST_F(PluginSetTest, AuthenticatorThatNoCertificateReachesIsRefused) {
  Load(WithAuth(std::string(kAuth) + kAuth));
  EXPECT_EQ(
      errors_,
      "keyway.toml:19:1: auth[1].plugin: r-auth and r-auth (line 17) both authenticate certificates, and "
      "r-auth passes none on; remove one of these sections\n");
}

TEST_F(PluginSetTest, ChainingAuthenticatorBehindTheLastOneMustMove) {
  maps_certificates = true;
  Load(WithAuth(std::string(kAuth) + kTokens));
  maps_certificates = false;
  EXPECT_TRUE(errors_.ends_with("r-auth passes none on; move this section before that of r-auth\n")) << errors_;
}

TEST_F(PluginSetTest, AuthenticatorThatNobodyCanAskIsRefused) {
  Load(WithAuth(kAuth, "http"));
  EXPECT_EQ(errors_,
            "keyway.toml:17:1: auth.plugin: r-auth authenticates by certificate only, and no URL is "
            "https://, so it would have no effect. Use https:// in [[api]] listen, or the plugin "
            "auth-password\n");
  Load(WithAuth(kTokens, "http"));
  EXPECT_EQ(errors_, "");
}

TEST_F(PluginSetTest, EncryptedUrlNeedsAnAuthenticatorWithCertificates) {
  Load(WithAuth(kTokens));
  EXPECT_EQ(errors_,
            "keyway.toml:4:5: cluster.members.a: \"https://h:1\" needs certificates, which r-tokens does not "
            "provide; "
            "add [[auth]] with plugin = \"auth-mtls\"\n");
}

constexpr char kWithFixture[] = R"([auth]
plugin = "r-tokens"
[node]
name = "a"
[cluster.members]
a = "http://h:1"
[storage]
plugin = "r-storage"
[log]
plugin = "r-log"
[transport]
plugin = "r-transport"
[[metrics]]
plugin = ")";

TEST_F(PluginSetTest, LoadedFixtureRuns) {
  PluginSet& set = Load(std::string(kWithFixture) + "fixture-good\"\npath = \"/m\"\n");
  EXPECT_EQ(errors_, "");

  ASSERT_TRUE(set.Create().ok());
  EXPECT_TRUE(set.Start().ok());
}

TEST_F(PluginSetTest, LoadedFixtureThrows) {
  EXPECT_EQ(Text(Load(std::string(kWithFixture) + "fixture-throws-create\"\n").Create()),
            "plugin fixture-throws-create ([metrics], keyway.toml:14): cannot be created: INTERNAL: it threw "
            "an exception, which the ABI forbids (rule no-exception): thrown by create");
  PluginSet& set = Load(std::string(kWithFixture) + "fixture-throws-start\"\n");
  ASSERT_TRUE(set.Create().ok());
  EXPECT_EQ(Text(set.Start()),
            "plugin fixture-throws-start ([metrics], keyway.toml:14): did not start: INTERNAL: it threw an "
            "exception, which the ABI forbids (rule no-exception): thrown by start");
}

TEST_F(PluginSetTest, LoadedFixtureFailsToStart) {
  PluginSet& set = Load(std::string(kWithFixture) + "fixture-failing\"\n");
  ASSERT_TRUE(set.Create().ok());

  EXPECT_EQ(Text(set.Start()),
            "plugin fixture-failing ([metrics], keyway.toml:14): did not start: UNAVAILABLE: no such "
            "device");
}

TEST_F(PluginSetTest, TableThatEndsBeforeAFunctionLacksIt) {
  EXPECT_EQ(Text(Load(std::string(kWithFixture) + "fixture-short\"\n").Create()),
            "plugin fixture-short ([metrics], keyway.toml:14): keyway.observer/1: the mandatory function "
            "render is missing");
}

}  // namespace
}  // namespace keyway
