// SPDX-License-Identifier: Apache-2.0
#include "host/auth/authenticator_chain.h"

#include <gtest/gtest.h>

#include <atomic>
#include <chrono>
#include <cstddef>
#include <deque>
#include <filesystem>
#include <functional>
#include <future>
#include <map>
#include <memory>
#include <mutex>
#include <span>
#include <string>
#include <string_view>
#include <thread>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "host/auth/login_session.h"
#include "kernel/base/bytes.h"
#include "keyway/detail.h"
#include "keyway/error.h"
#include "keyway/kernel.h"

namespace keyway {
namespace {

using std::literals::operator""s;

constexpr uint32_t kKnowsTokens = KW_KNOWS(KW_EVIDENCE_TOKEN),
                   kKnowsPasswords = KW_KNOWS(KW_EVIDENCE_PASSWORD);

class ChainTest : public testing::Test, public Logger, public Clock {
 protected:
  using Answer = std::function<int32_t(const kw_evidence&, kw_principal*, kw_completion*)>;
  using Directory = std::function<int32_t(const kw_login&, kw_login_result*)>;
  struct Fake {
    kw_plugin plugin = {};
    Role<kw_authenticator> role;
    Answer answer;
    Directory directory;
  };
  // One call of Identify() with its own result.
  struct Attempt {
    int32_t Wait() { return (error = ended.get_future().get()).code; }
    [[nodiscard]] std::string name() const { return {client.name, client.len}; }

    std::string session;
    std::atomic<bool> is_left = false;
    kw_writer session_writer = {this, [](void* context, kw_slice bytes) -> int32_t {
                                  auto* const self = static_cast<Attempt*>(context);
                                  if (bytes.len == 0) return self->is_left ? KW_CANCELLED : KW_OK;
                                  self->session.append(ToView(bytes));
                                  return KW_OK;
                                }};
    kw_client client = {
        .size = sizeof(kw_client), .flags = KW_CLIENT_TELLS_DEPARTURE, .long_session = &session_writer};
    std::promise<kw_error> ended;
    kw_completion completion = {.done = &ChainTest::SetResult, .ctx = &ended};
    kw_error error = {};
  };

  static constexpr uint64_t kSecondNs = 1'000'000'000;
  uint16_t abi_minor_ = 7;  // Of the authenticators that are added next.

  // The fixture is the clock of the login threads, so they must end before its destructor begins.
  void TearDown() override {
    bool have_ended = true;
    for (Fake& fake : fakes_) have_ended &= chain_.Remove(&fake.role);
    // Remove() waits for only a second, and nothing signals the end of a detached thread, so this loop polls.
    for (int i = 0; i < 3000 && !have_ended; ++i) {
      std::this_thread::sleep_for(std::chrono::milliseconds(10));
      have_ended = std::distance(std::filesystem::directory_iterator("/proc/self/task"), {}) == 1;
    }
    AdvanceClock(0);
  }

  static void SetResult(kw_completion* self, int32_t, const kw_error* error) {
    static_cast<std::promise<kw_error>*>(self->ctx)->set_value(error == nullptr ? kw_error{} : *error);
  }

  void AddDirectory(Directory directory) {
    Add(uint32_t{KW_AUTH_LOGIN} | KW_AUTH_CHAINS | KW_AUTH_EXTERNAL, nullptr);
    fakes_.back().directory = std::move(directory);
  }
  static Directory Granting(const std::vector<std::string>& groups, uint64_t lifetime_ns = 0) {
    return [=](const kw_login&, kw_login_result* out) -> int32_t {
      for (const std::string& group : groups) out->groups->write(out->groups->self, ToSlice(group));
      out->lifetime_ns = lifetime_ns;
      return KW_OK;
    };
  }
  Attempt& Begin(uint32_t kind, std::string_view primary, std::string_view password = "",
                 std::string_view sealed = "") {
    Attempt& attempt = attempts_.emplace_back();
    const kw_evidence evidence = {.size = sizeof(kw_evidence),
                                  .kind = kind,
                                  .primary = ToSlice(primary),
                                  .secondary = ToSlice(password),
                                  .sealed = ToSlice(sealed),
                                  .token_key = ToSlice(token_key_)};
    const int32_t code = chain_.Identify(evidence, &attempt.client, &attempt.completion);
    if (code != KW_PENDING) attempt.ended.set_value({.code = code});
    return attempt;
  }
  std::string LogIn(std::string_view name) {
    Attempt& login = Begin(KW_EVIDENCE_PASSWORD, name, "secret");
    EXPECT_EQ(login.Wait(), KW_OK) << login.error.text;
    return login.session.append(login.client.session.text, login.client.session.len);
  }
  // Returns the caller's name, or an empty text.
  std::string Use(const std::string& session) {
    Attempt& use = Begin(KW_EVIDENCE_TOKEN, session);
    return use.Wait() == KW_OK ? use.name() : "";
  }
  void SetOption(const char* key, const char* value) {
    std::erase_if(options_.list, [&](const Option& option) { return option.key == key; });
    options_.list.push_back({.key = key, .values = {value}});
    chain_.SetOptions(&fakes_.back().role, options_);
  }
  void AdvanceClock(uint64_t by_ns) {
    now_ns_ += by_ns;
    std::unique_lock lock(mutex_);
    for (auto timer = timers_.begin(); timer != timers_.end();) {
      const auto [completion, due_ns] = *timer++;
      if (due_ns > now_ns_) continue;
      timers_.erase(completion);
      lock.unlock();
      completion->done(completion, due_ns == 0 ? KW_CANCELLED : KW_OK, nullptr);
      lock.lock();
      timer = timers_.begin();
    }
  }

  kw_authenticator& Add(uint32_t caps, Answer answer) {
    Fake& fake = fakes_.emplace_back();
    fake.plugin.self = &fake;
    fake.answer = std::move(answer);
    fake.role.plugin = &fake.plugin;
    fake.role.abi_minor = abi_minor_;
    fake.role.table.caps = caps;
    fake.role.table.authenticate = [](kw_plugin* plugin, const kw_evidence* evidence, kw_principal* out,
                                      kw_completion* completion) {
      return static_cast<Fake*>(plugin->self)->answer(*evidence, out, completion);
    };
    fake.role.table.login = [](kw_plugin* plugin, const kw_login* login, kw_login_result* out, kw_error*) {
      return static_cast<Fake*>(plugin->self)->directory(*login, out);
    };
    chain_.Add(&fake.role, std::to_string(fakes_.size()), options_, {this, this, &metrics_});
    return fake.role.table;
  }
  static Answer Failing(int32_t code, const char* text = "other: no") {
    return [=](const kw_evidence&, kw_principal*, kw_completion* completion) {
      return kw_refuse(completion, code, text);
    };
  }
  // The identity is external if it has groups.
  static Answer Accepting(const std::string& name, const std::vector<std::string>& groups = {},
                          const std::string& session = "") {
    return [=](const kw_evidence&, kw_principal* out, kw_completion*) -> int32_t {
      out->len = static_cast<uint32_t>(name.copy(out->name, sizeof out->name));
      if (!groups.empty()) kw_mark_external(out);
      for (const std::string& group : groups) out->groups->write(out->groups->self, ToSlice(group));
      out->session->write(out->session->self, ToSlice(session));
      return KW_OK;
    };
  }
  int32_t Wait(int32_t code) {
    if (code != KW_PENDING) return code;
    error_ = results_.back().get_future().get();
    completion_.ctx = &results_.emplace_back();
    return error_.code;
  }
  int32_t Identify(uint32_t kind, const std::string& address = "10.0.0.1:1") {
    const kw_evidence evidence = {.size = sizeof(kw_evidence),
                                  .kind = kind,
                                  .primary = ToSlice("first"),
                                  .secondary = ToSlice("second"),
                                  .address = ToSlice(address)};
    return Wait(chain_.Identify(evidence, &client_, &completion_));
  }
  std::string name() const { return {client_.name, client_.len}; }

  bool Enabled(uint32_t) const override { return true; }
  void Write(uint32_t, std::string_view, std::string_view, std::span<const kw_field> fields) override {
    const std::lock_guard lock(mutex_);
    std::string& line = lines_.emplace_back();
    for (const kw_field& field : fields) line.append(ToView(field.value)).append("|");
  }
  uint64_t MonoNs() override { return now_ns_; }
  uint64_t WallNs() override { return now_ns_; }
  void After(uint64_t delay_ns, kw_completion* completion) override {
    const std::lock_guard lock(mutex_);
    timers_[completion] = now_ns_ + delay_ns;
  }
  void Cancel(kw_completion* completion) override {
    const std::lock_guard lock(mutex_);
    if (timers_.contains(completion)) timers_[completion] = 0;
  }

  std::atomic<uint64_t> now_ns_ = 1;
  std::mutex mutex_;
  std::map<kw_completion*, uint64_t> timers_;  // When each is due, or 0 if it is cancelled.
  std::string token_key_ = "key of the cluster";
  Options options_ = {{{.key = "group_roles", .values = {"dev=writers", "dev=readers", "cn=ops,o=x=readers"}},
                       {.key = "name_users", .values = {"ada=alice"}},
                       {.key = "login_timeout", .values = {"5000"}}}};
  std::deque<Attempt> attempts_;
  std::vector<std::string> lines_;
  MetricsRegistry metrics_;
  // A thread that has hung may leave its plugin only after the test, so the plugins are never destroyed.
  std::deque<Fake>& fakes_ = []() -> std::deque<Fake>& {
    static auto* const kept = new std::deque<std::deque<Fake>>;
    return kept->emplace_back();
  }();
  AuthenticatorChain chain_;
  kw_client client_ = {.size = sizeof(kw_client)};
  kw_error error_ = {};
  std::deque<std::promise<kw_error>> results_;
  kw_completion completion_ = {.done = &SetResult, .ctx = &results_.emplace_back()};
};

TEST_F(ChainTest, ForeignEvidenceAndTheRefusalOfAnOldPluginGoToTheNextAuthenticator) {
  Add(kKnowsTokens | KW_AUTH_CHAINS, Failing(KW_NOT_FOUND));
  Add(kKnowsTokens, Failing(KW_UNAUTHENTICATED));
  Add(kKnowsTokens, Accepting("bob"));

  EXPECT_EQ(Identify(KW_EVIDENCE_TOKEN), KW_OK);

  EXPECT_EQ(name(), "bob");
  EXPECT_EQ(client_.kind, uint32_t{KW_CALLER_USER});
  EXPECT_TRUE(lines_.empty());
}

TEST_F(ChainTest, ARefusalOrAFailureEndsTheChain) {
  Add(kKnowsTokens | KW_AUTH_CHAINS, Failing(KW_UNAUTHENTICATED, "revoked: yesterday"));
  Add(kKnowsPasswords, Failing(KW_UNAVAILABLE));
  Add(kKnowsTokens | kKnowsPasswords, Accepting("bob"));

  EXPECT_EQ(Identify(KW_EVIDENCE_TOKEN), KW_UNAUTHENTICATED);
  EXPECT_EQ(Identify(KW_EVIDENCE_PASSWORD), KW_UNAVAILABLE);

  EXPECT_EQ(lines_, std::vector<std::string>{"token|1|10.0.0.1:1|revoked: yesterday|0|"});
}

TEST_F(ChainTest, TheSupplierOfTheTlsMaterialVerifiesACertificateThatAnotherPluginNames) {
  Answer supplier;
  Add(KW_KNOWS(KW_EVIDENCE_X509) | KW_AUTH_CHAINS, Accepting("web"));
  Add(KW_KNOWS(KW_EVIDENCE_X509), [&](auto&&... arguments) { return supplier(arguments...); });

  for (const Answer& valid : {Accepting("common-name"), Failing(KW_UNAUTHENTICATED, "no_identity: no URI")}) {
    supplier = valid;
    EXPECT_EQ(Identify(KW_EVIDENCE_X509), KW_OK);
    EXPECT_EQ(name(), "web");
  }
  for (const char* reason : {"revoked: yesterday", "unknown_ca: x", "bad_certificate: not allowed", ""}) {
    supplier = Failing(KW_UNAUTHENTICATED, reason);
    EXPECT_EQ(Identify(KW_EVIDENCE_X509), KW_UNAUTHENTICATED) << reason;
    EXPECT_EQ(name(), "");
  }
  supplier = Failing(KW_UNAVAILABLE);
  EXPECT_EQ(Identify(KW_EVIDENCE_X509), KW_UNAVAILABLE);
}

TEST_F(ChainTest, TheSupplierOfTheTlsMaterialDecidesOnACertificateThatNoOtherPluginNames) {
  Answer supplier = Accepting("common-name");
  Add(KW_KNOWS(KW_EVIDENCE_X509) | KW_AUTH_CHAINS, Failing(KW_NOT_FOUND));
  Add(KW_KNOWS(KW_EVIDENCE_X509), [&](auto&&... arguments) { return supplier(arguments...); });

  EXPECT_EQ(Identify(KW_EVIDENCE_X509), KW_OK);
  EXPECT_EQ(name(), "common-name");
  supplier = Failing(KW_UNAUTHENTICATED, "no_identity: no URI");
  EXPECT_EQ(Identify(KW_EVIDENCE_X509), KW_UNAUTHENTICATED);
}

TEST_F(ChainTest, RefusalsAreLoggedWithARateLimit) {
  Add(kKnowsTokens | KW_AUTH_CHAINS, Failing(KW_NOT_FOUND, "other: a"));
  Add(kKnowsTokens | KW_AUTH_CHAINS, Failing(KW_NOT_FOUND, "other: b"));

  for (int port = 0; port < 50; ++port) {
    EXPECT_EQ(Identify(KW_EVIDENCE_TOKEN, std::string("h:").append(std::to_string(port))),
              KW_UNAUTHENTICATED);
  }
  EXPECT_EQ(lines_.size(), 1u);
  for (int host = 0; host < 50; ++host) Identify(KW_EVIDENCE_TOKEN, std::to_string(host).append(":1"));
  EXPECT_EQ(lines_.size(), RefusalLog::kLinesPerWindow);
  now_ns_ += RefusalLog::kWindowNs;
  Identify(KW_EVIDENCE_TOKEN, "h:1");

  EXPECT_EQ(lines_.back(), "token|1,2|h:1|other: a; other: b|41|");
}

TEST_F(ChainTest, OnlyTheGroupsOfTheAcceptingAuthenticatorAreMapped) {
  Add(kKnowsTokens | KW_AUTH_CHAINS, [](const kw_evidence&, kw_principal* out, kw_completion*) -> int32_t {
    out->groups->write(out->groups->self, ToSlice("dev"));
    return KW_NOT_FOUND;
  });
  Add(kKnowsTokens | KW_AUTH_EXTERNAL, Accepting("ada", {"cn=ops,o=x", "root"}));

  EXPECT_EQ(Identify(KW_EVIDENCE_TOKEN), KW_OK);

  EXPECT_EQ(client_.kind, uint32_t{KW_CALLER_EXTERNAL});
  EXPECT_EQ(name(), "external:ada\0alice\0readers\0"s);
}

TEST_F(ChainTest, AnIdentityWithoutAMappingOrWithAForgedFieldIsRefused) {
  Add(kKnowsTokens | KW_AUTH_EXTERNAL, Accepting("root", {"root"}));
  Add(KW_KNOWS(KW_EVIDENCE_X509) | KW_AUTH_EXTERNAL, Accepting("eve\0root"s, {"dev"}));

  EXPECT_EQ(Identify(KW_EVIDENCE_TOKEN), KW_UNAUTHENTICATED);
  EXPECT_EQ(error_.detail, uint32_t{KW_DETAIL_REASON_IS_PUBLIC});
  EXPECT_EQ(Identify(KW_EVIDENCE_X509), KW_UNAUTHENTICATED);
}

TEST_F(ChainTest, AnOldApiPluginGetsNoExternalIdentityAndNoNewFields) {
  Add(kKnowsTokens | KW_AUTH_EXTERNAL, Accepting("root", {"dev"}));
  Add(kKnowsPasswords, Accepting("bob"));
  kw_evidence evidence = {.size = offsetof(kw_evidence, remaining), .kind = KW_EVIDENCE_TOKEN};
  kw_principal principal = {.size = offsetof(kw_principal, flags), .flags = 77, .lifetime_ns = 78};

  EXPECT_EQ(Wait(chain_.Authenticate(evidence, &principal, &completion_)), KW_UNAUTHENTICATED);
  EXPECT_EQ(principal.len, 0u);
  evidence.kind = KW_EVIDENCE_PASSWORD;
  EXPECT_EQ(Wait(chain_.Authenticate(evidence, &principal, &completion_)), KW_OK);

  EXPECT_EQ(std::string(principal.name, principal.len), "bob");
  EXPECT_EQ(principal.flags, 77u);
  EXPECT_EQ(principal.lifetime_ns, 78u);
}

TEST_F(ChainTest, APasswordIsOfferedAsATokenFirst) {
  Add(kKnowsPasswords | KW_AUTH_CHAINS, Failing(KW_UNAUTHENTICATED));
  Add(kKnowsTokens | KW_AUTH_CHAINS | KW_AUTH_EXTERNAL | KW_AUTH_TOKEN_AS_PASSWORD,
      [](const kw_evidence& evidence, kw_principal* out, kw_completion* completion) {
        EXPECT_EQ(evidence.kind, uint32_t{KW_EVIDENCE_TOKEN});
        return Accepting(std::string(ToView(evidence.primary)), {"dev"})(evidence, out, completion);
      });

  EXPECT_EQ(Identify(KW_EVIDENCE_PASSWORD), KW_OK);

  EXPECT_EQ(name(), "external:second\0\0readers\0writers\0"s);
  EXPECT_EQ(client_.flags, uint32_t{KW_CLIENT_PASSWORD_IS_TOKEN});
}

TEST_F(ChainTest, ASessionReplacesAPasswordThatWasAcceptedAsAToken) {
  Add(kKnowsTokens | KW_AUTH_CHAINS | KW_AUTH_EXTERNAL | KW_AUTH_TOKEN_AS_PASSWORD,
      Accepting("eve", {"dev"}, "session"));

  EXPECT_EQ(Identify(KW_EVIDENCE_PASSWORD), KW_OK);

  EXPECT_EQ(client_.flags, 0u);
  EXPECT_EQ(std::string(client_.session.text, client_.session.len), "session");
}

TEST_F(ChainTest, AnExternalPasswordLoginNeedsASessionToken) {
  Add(kKnowsPasswords | KW_AUTH_EXTERNAL, Accepting("eve", {"dev"}));
  EXPECT_EQ(Identify(KW_EVIDENCE_PASSWORD), KW_UNAUTHENTICATED);

  fakes_.back().answer = Accepting("eve", {"dev"}, "session");

  EXPECT_EQ(Identify(KW_EVIDENCE_PASSWORD), KW_OK);
  EXPECT_EQ(std::string(client_.session.text, client_.session.len), "session");
}

TEST_F(ChainTest, APasswordIsSealedByTheFirstAuthenticatorThatStoresPasswords) {
  Add(kKnowsPasswords, nullptr).seal = [](kw_plugin*, kw_slice, kw_credential*, kw_completion* completion) {
    return kw_refuse(completion, KW_UNIMPLEMENTED, "the directory stores the passwords");
  };
  Add(kKnowsPasswords, nullptr).seal = [](kw_plugin*, kw_slice, kw_credential* out,
                                          kw_completion*) -> int32_t {
    out->len = 7;
    return KW_OK;
  };
  kw_credential sealed = {.size = sizeof(kw_credential)};

  EXPECT_EQ(Wait(chain_.Seal(ToSlice("secret"), &sealed, &completion_)), KW_OK);

  EXPECT_EQ(sealed.len, 7u);
}

TEST(LoginSessionTest, HmacMatchesRfc4231) {
  EXPECT_EQ(HmacSha256Hex("Jefe", "what do ya want for nothing?"),
            "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843");
  EXPECT_EQ(HmacSha256Hex(std::string(131, '\xaa'), "Test Using Larger Than Block-Size Key - Hash Key First"),
            "60e431591ee0b67f0d8a26aacbf5b77f8e0bc6213728c5140546040f0ee37f54");
}

// Members of different releases must accept each other's sessions during an upgrade.
TEST(LoginSessionTest, ReadsATokenOfFormat1) {
  constexpr std::string_view kToken =
      "kws1.AawCAQNldmUAAAtjbj1kZXYsZGM9YQMFA29wcw."
      "06545a3308c5cef3abf351ba836da10636618f25aef724f07a7d9881343e4aec";

  const LoginSession session = DecodeLoginSession(kToken, "source", "key").value_or(LoginSession{});

  EXPECT_EQ(session.name, "eve");
  EXPECT_EQ(session.issued_ms, 1U);
  EXPECT_EQ(session.expires_ms, 300U);
  EXPECT_EQ(session.groups, (std::vector<std::string>{"cn=dev,dc=a", "cn=ops,dc=a"}));
  EXPECT_EQ(EncodeLoginSession(session, "source", "key"), kToken);
}

TEST(LoginSessionTest, GroupsThatOverlapSurviveTheEncoding) {
  const std::vector<std::string> groups = {"", "a", "a\0a"s, "aa", "aaa", "aba", "b", "ba", "bba"};

  const std::string token = EncodeLoginSession({1, 2, true, "eve", groups}, "source", "key");

  EXPECT_EQ(DecodeLoginSession(token, "source", "key").value_or(LoginSession{}).groups, groups);
}

TEST_F(ChainTest, ASessionFollowsTheCurrentRulesUntilItExpires) {
  AddDirectory(Granting({"dev", "later"}, 60 * kSecondNs));
  const std::string session = LogIn("root");
  fakes_.back().directory = nullptr;  // A session needs no directory.

  EXPECT_EQ(Use(session), "external:root\0\0readers\0writers\0"s);
  SetOption("group_roles", "later=admins");
  AdvanceClock(59 * kSecondNs);
  EXPECT_EQ(Use(session), "external:root\0\0admins\0"s);
  EXPECT_EQ(attempts_.back().client.lifetime_ns, kSecondNs);
  AdvanceClock(kSecondNs);
  EXPECT_EQ(Use(session), "");
}

TEST_F(ChainTest, ALoginWithALifetimeOfZeroHasExpired) {
  abi_minor_ = KW_ABI_MINOR;
  AddDirectory(Granting({"dev"}, 0));

  Attempt& login = Begin(KW_EVIDENCE_PASSWORD, "eve", "secret");

  EXPECT_EQ(login.Wait(), KW_UNAUTHENTICATED);
  EXPECT_TRUE(std::string_view(login.error.text).starts_with("expired:")) << login.error.text;
}

TEST_F(ChainTest, ALoginWithoutALifetimeLastsAnHour) {
  abi_minor_ = KW_ABI_MINOR;
  AddDirectory([](const kw_login&, kw_login_result* out) {
    return out->groups->write(out->groups->self, ToSlice("dev"));
  });

  LogIn("eve");

  EXPECT_EQ(attempts_.back().client.lifetime_ns, 3600 * kSecondNs);
}

TEST_F(ChainTest, ZeroStillSelectsTheDefaultInAPluginOfAnEarlierAbi) {
  AddDirectory(Granting({"dev"}, 0));

  LogIn("eve");

  EXPECT_EQ(attempts_.back().client.lifetime_ns, 3600 * kSecondNs);
}

TEST_F(ChainTest, OnlyATokenWithoutALifetimeNeverExpires) {
  abi_minor_ = KW_ABI_MINOR;
  Add(kKnowsTokens, [](const kw_evidence& evidence, kw_principal* out, kw_completion* completion) {
    if (ToView(evidence.primary) == "expired") out->lifetime_ns = 0;
    return Accepting("eve")(evidence, out, completion);
  });

  EXPECT_EQ(Use("expired"), "");
  EXPECT_EQ(Use("lasting"), "eve");
  EXPECT_EQ(attempts_.back().client.lifetime_ns, 0U);
}

TEST_F(ChainTest, ASuspendedAuthenticatorAdmitsNeitherLoginsNorSessions) {
  AddDirectory(Granting({"dev"}));
  const std::string session = LogIn("eve");

  chain_.SetOptions(&fakes_.back().role, options_, /*is_suspended=*/true);
  EXPECT_EQ(Use(session), "");
  EXPECT_EQ(Begin(KW_EVIDENCE_PASSWORD, "eve", "secret").Wait(), KW_UNAUTHENTICATED);

  chain_.SetOptions(&fakes_.back().role, options_, /*is_suspended=*/false);
  EXPECT_NE(Use(session), "");
}

TEST_F(ChainTest, ALowerLifetimeLimitEndsOlderSessions) {
  AddDirectory(Granting({"dev"}, UINT64_MAX));
  const std::string session = LogIn("eve");
  AdvanceClock(10 * kSecondNs);
  EXPECT_NE(Use(session), "");

  SetOption("session_lifetime_max", "10000");

  EXPECT_EQ(Use(session), "");
}

TEST_F(ChainTest, ASessionIsValidOnlyUnchangedAndForItsKeyAndSection) {
  AddDirectory(Granting({"dev"}));
  const std::string session = LogIn("eve");

  for (size_t at = 0; at < session.size(); ++at) {
    std::string changed = session;
    changed[at] = changed[at] == 'a' ? 'b' : 'a';
    EXPECT_EQ(Use(changed), "") << at;
    EXPECT_EQ(Use(session.substr(0, at)), "") << at;
  }
  const std::string key = std::exchange(token_key_, "another key");
  EXPECT_EQ(Use(session), "");
  token_key_ = key;
  EXPECT_NE(Use(session), "");
  SetOption("name_prefix", "other:");
  EXPECT_EQ(Use(session), "");
}

TEST_F(ChainTest, ASessionKeepsManyGroupsAndBeyondThatTheMappedOnes) {
  chain_.caller_groups().Enable();
  AddDirectory(nullptr);
  const auto find_groups = [&](int count) {
    std::vector<std::string> groups = {"dev"};
    for (int i = 0; i < count; ++i) groups.push_back(absl::StrCat("cn=team-", i, ",ou=groups,dc=example"));
    fakes_.back().directory = Granting(groups);
    const std::string caller = Use(LogIn("eve"));
    EXPECT_TRUE(caller.starts_with("external:eve\0\0readers\0writers\0"s));
    return *chain_.caller_groups().Find({.kind = KW_CALLER_EXTERNAL, .name = ToSlice(caller)});
  };

  EXPECT_EQ(find_groups(1000).names.size(), 1001u);
  EXPECT_TRUE(find_groups(1000).is_complete);
  EXPECT_EQ(find_groups(10000).names, std::vector<std::string>{"dev"});
  EXPECT_FALSE(find_groups(10000).is_complete);
}

TEST(CallerGroupsTest, TheLeastRecentlyUsedSetIsDropped) {
  CallerGroups table(25'000);
  table.Enable();
  std::vector<std::string> callers(3, "external:eve\0\0role\0"s);
  const auto find = [&](size_t i) {
    return table.Find({.kind = KW_CALLER_EXTERNAL, .name = ToSlice(callers[i])});
  };

  table.Attach({std::string(10'000, 'a')}, true, callers.data());
  table.Attach({std::string(10'000, 'b')}, true, &callers[1]);
  EXPECT_NE(find(0), nullptr);
  table.Attach({std::string(10'000, 'c')}, true, &callers[2]);

  EXPECT_NE(find(0), nullptr);
  EXPECT_EQ(find(1), nullptr);
  EXPECT_NE(find(2), nullptr);
}

TEST_F(ChainTest, ALoginPluginSeesNoStoredUsersPasswordAndNoEmptyOne) {
  AddDirectory([](const kw_login& login, kw_login_result*) -> int32_t {
    ADD_FAILURE() << "it was asked about " << ToView(login.name);
    return KW_OK;
  });
  Add(kKnowsPasswords | KW_AUTH_CHAINS, Failing(KW_UNAUTHENTICATED));

  EXPECT_EQ(Begin(KW_EVIDENCE_PASSWORD, "ada", "mistyped", "hash").Wait(), KW_UNAUTHENTICATED);
  EXPECT_EQ(Begin(KW_EVIDENCE_PASSWORD, "ada", "").Wait(), KW_UNAUTHENTICATED);
  EXPECT_EQ(Begin(KW_EVIDENCE_PASSWORD, "", "secret").Wait(), KW_UNAUTHENTICATED);
}

TEST_F(ChainTest, HungLoginsFailAtTheDeadlineAndFreeTheirSlots) {
  const auto recovery = std::make_shared<std::promise<void>>();
  const auto hung = std::make_shared<std::atomic<size_t>>();
  AddDirectory(
      [hung, recovered = recovery->get_future().share()](const kw_login& login, kw_login_result* out) {
        if (ToView(login.name) == "hangs") {
          ++*hung;
          recovered.wait();
        }
        return Granting({"dev"})(login, out);
      });
  for (size_t i = 0; i < AuthenticatorRunner::kThreadsActiveMax + 4; ++i) {
    Begin(KW_EVIDENCE_PASSWORD, "hangs", "secret");
  }
  while (*hung < AuthenticatorRunner::kThreadsActiveMax) std::this_thread::yield();

  AdvanceClock(5 * kSecondNs);

  for (Attempt& attempt : attempts_) EXPECT_EQ(attempt.Wait(), KW_UNAVAILABLE);
  EXPECT_EQ(lines_.front(), "password|1||unavailable: no answer within 5000 ms|0|");
  EXPECT_NE(Use(LogIn("eve")), "");
  recovery->set_value();
}

TEST_F(ChainTest, LoginsWaitWhileThePluginsQueueMovesUnlessTheirClientsLeave) {
  std::deque<std::promise<authentication::Question>> queued(4);
  std::atomic<size_t> count = 0;
  Add(kKnowsPasswords, [&](const kw_evidence&, kw_principal* out, kw_completion* completion) -> int32_t {
    queued[count++].set_value({.completion = completion, .principal = out});
    return KW_PENDING;
  });
  std::vector<authentication::Question> questions;
  for (auto& question : queued) {
    Begin(KW_EVIDENCE_PASSWORD, "alice", "secret");
    questions.push_back(question.get_future().get());
  }
  attempts_[1].is_left = true;

  for (size_t i = 0; i < 3; ++i) {
    AdvanceClock(20 * kSecondNs);
    const bool is_wanted = authentication::IsStillWanted(questions[i]);
    EXPECT_EQ(is_wanted, i != 1);
    questions[i].completion->done(questions[i].completion, is_wanted ? KW_OK : KW_CANCELLED, nullptr);
    EXPECT_EQ(attempts_[i].Wait(), is_wanted ? KW_OK : KW_CANCELLED);
  }
  EXPECT_TRUE(lines_.empty());

  AdvanceClock(30 * kSecondNs);  // The queue stands still.
  EXPECT_EQ(attempts_[3].Wait(), KW_UNAVAILABLE);
  EXPECT_FALSE(authentication::IsStillWanted(questions[3]));
  kw_refuse(questions[3].completion, KW_CANCELLED, "skipped");
}

TEST_F(ChainTest, AnApiPluginIsNotAskedAboutDeparturesUnlessItOffersThat) {
  Add(kKnowsPasswords, [&](const kw_evidence&, kw_principal* principal, kw_completion*) -> int32_t {
    return authentication::IsStillWanted({.principal = principal}) ? KW_UNAUTHENTICATED : KW_CANCELLED;
  });
  Attempt attempt;
  attempt.is_left = true;
  attempt.client.flags = 0;
  const kw_evidence evidence = {
      .size = sizeof(kw_evidence), .kind = KW_EVIDENCE_PASSWORD, .primary = ToSlice("alice")};
  const int32_t code = chain_.Identify(evidence, &attempt.client, &attempt.completion);
  EXPECT_EQ(code == KW_PENDING ? attempt.Wait() : code, KW_UNAUTHENTICATED);
}

TEST_F(ChainTest, AnOldPluginThatNeverAnswersFailsItsLoginsButNotRoot) {
  std::promise<std::pair<const kw_evidence*, kw_completion*>> asked, asked_for_root;
  Add(kKnowsPasswords | KW_AUTH_CHAINS | KW_AUTH_EXTERNAL,
      [&](const kw_evidence& evidence, kw_principal*, kw_completion* completion) -> int32_t {
        (evidence.sealed.len == 0 ? asked : asked_for_root).set_value({&evidence, completion});
        return KW_PENDING;
      });
  Add(kKnowsPasswords | KW_AUTH_CHAINS, Accepting("root"));
  Attempt& login = Begin(KW_EVIDENCE_PASSWORD, std::string(100, 'e'), "secret");
  Attempt& root = Begin(KW_EVIDENCE_PASSWORD, "root", "secret", "hash");
  const auto [evidence, completion] = asked.get_future().get();
  kw_completion* const root_completion = asked_for_root.get_future().get().second;

  AdvanceClock(kSecondNs);
  EXPECT_EQ(root.Wait(), KW_OK);
  AdvanceClock(29 * kSecondNs);
  EXPECT_EQ(login.Wait(), KW_UNAVAILABLE);

  EXPECT_FALSE(chain_.Remove(&fakes_.front().role));
  EXPECT_EQ(ToView(evidence->primary), std::string(100, 'e'));
  completion->done(completion, KW_OK, nullptr);
  root_completion->done(root_completion, KW_UNAUTHENTICATED, nullptr);
  EXPECT_EQ(login.client.kind, uint32_t{KW_CALLER_ANONYMOUS});
  EXPECT_EQ(root.name(), "root");
}

}  // namespace
}  // namespace keyway
