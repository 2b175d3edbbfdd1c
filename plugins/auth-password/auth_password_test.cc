// SPDX-License-Identifier: Apache-2.0
//
// The plugin through its ABI, with a clock of the test's own and key files that change.
#include <crypt.h>
#include <gtest/gtest.h>
#include <stdlib.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdio>
#include <ctime>
#include <deque>
#include <fstream>
#include <limits>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "keyway/authenticator.h"
#include "keyway/host.h"
#include "keyway/question_queue.hpp"
#include "keyway/slice.hpp"
#include "keyway/testing/faults.hpp"
#include "keyway/testing/pki.hpp"
#include "tests/runner/run_mode.h"

extern "C" const kw_entry* kw_plugin_entry_auth_password(void);

// Replaces the library's function to hold and count bcrypt's work. A hash begins with the logarithm of its rounds, as in "$2b$10$".
static std::atomic<uint64_t> bcrypt_rounds = 0;
static std::atomic<bool> is_bcrypt_held = false;
extern "C" char* crypt_r(const char* phrase, const char* setting, crypt_data* data) noexcept {
  is_bcrypt_held.wait(true);
  char* const hash = crypt_rn(phrase, setting, data, sizeof *data);
  if (hash != nullptr) bcrypt_rounds += uint64_t{1} << atoi(hash + 4);
  return hash;
}

namespace keyway::auth_password {
namespace {

constexpr uint64_t kSecond = 1'000'000'000;
constexpr uint64_t kTtlS = 300;

class Host {
 public:
  Host() {
    host_ = {sizeof(kw_host), KW_ABI_MAJOR, KW_ABI_MINOR, this, "keyway test", &Host::Get};
    log_ = {sizeof(kw_log), KW_LOG_DEBUG, &Host::Write};
    clock_.size = sizeof clock_;
    clock_.mono_ns = [](const kw_host*) { return now_s * kSecond; };
    clock_.wall_ns = [](const kw_host*) { return (1'700'000'000 + now_s) * kSecond; };
  }
  const kw_host* get() const { return &host_; }
  bool WaitForLine(const std::string& text) {
    std::unique_lock<std::mutex> lock(mutex_);
    return changed_.wait_for(lock, std::chrono::seconds(20),
                             [&] { return lines_.find(text) != std::string::npos; });
  }
  std::string lines() {
    const std::lock_guard<std::mutex> lock(mutex_);
    return lines_;
  }
  static inline std::atomic<uint64_t> now_s = 1000;  // Of all hosts: they are members of one cluster.

 private:
  static const void* Get(const kw_host* host, const char* service) {
    const Host& self = *static_cast<const Host*>(host->self);
    const std::string id = service;
    if (id == KW_LOG) return &self.log_;
    return id == KW_CLOCK ? &self.clock_ : nullptr;
  }
  static void Write(const kw_host* host, uint32_t, const char* event, const kw_field* fields, size_t count) {
    Host& self = *static_cast<Host*>(host->self);
    const std::lock_guard<std::mutex> lock(self.mutex_);
    self.lines_ += event;
    for (size_t i = 0; i < count; ++i) {
      self.lines_ += std::string(" ") + fields[i].key + "=" + std::string(View(fields[i].value));
    }
    self.lines_ += "\n";
    self.changed_.notify_all();
  }

  kw_host host_ = {};
  kw_log log_ = {};
  kw_clock clock_ = {};
  std::mutex mutex_;
  std::condition_variable changed_;
  std::string lines_;
};

// The outcome of a function that takes a completion.
struct Call {
  Call() {
    completion.ctx = this;
    completion.done = [](kw_completion* self, int32_t code, const kw_error* error) {
      auto* const call = static_cast<Call*>(self->ctx);
      const std::lock_guard<std::mutex> lock(call->mutex);
      call->code = code;
      if (error != nullptr) call->text = error->text;
      call->changed.notify_all();
    };
  }
  int32_t Wait(int32_t returned) {
    if (returned != KW_PENDING) return returned;
    std::unique_lock<std::mutex> lock(mutex);
    EXPECT_TRUE(changed.wait_for(lock, std::chrono::seconds(60), [&] { return code != KW_PENDING; }));
    return code;
  }
  kw_completion completion = {};
  std::mutex mutex;
  std::condition_variable changed;
  int32_t code = KW_PENDING;
  std::string text;
};

using OptionList = std::vector<std::pair<std::string, std::string>>;

class Member {
 public:
  explicit Member(OptionList options = {}) {
    options.insert(options.end(), {{"bcrypt_cost", "4"}, {"poll_interval", "100"}});
    std::vector<kw_config_item> items;
    for (const auto& [key, value] : options) items.push_back({key.c_str(), Slice(value), 0, 0});
    kw_error error = {};
    error.size = sizeof error;
    const kw_descriptor* const descriptor = kw_plugin_entry_auth_password()->plugins[0];
    EXPECT_EQ(descriptor->create(host.get(), items.data(), items.size(), &plugin_, &error), KW_OK);
    EXPECT_EQ(plugin_->start(plugin_, &error), KW_OK) << error.text;
    table = static_cast<const kw_authenticator*>(plugin_->get(plugin_, KW_AUTHENTICATOR));
  }
  ~Member() {
    plugin_->stop(plugin_);
    plugin_->destroy(plugin_);
  }

  std::string Seal(const std::string& password, const std::string& current = "") {
    Call call;
    kw_credential sealed = {sizeof(kw_credential), 0, {}};
    sealed.len = static_cast<uint32_t>(current.copy(sealed.text, sizeof sealed.text));
    const int32_t code = call.Wait(table->seal(plugin_, Slice(password), &sealed, &call.completion));
    return code == KW_OK ? std::string(sealed.text, sealed.len) : call.text;
  }
  // The name that the authenticator gives, or the reason of the refusal.
  std::string LogIn(const std::string& password, const std::string& sealed) {
    return Show(KW_EVIDENCE_PASSWORD, "alice", password, sealed, "");
  }
  std::string ShowToken(const std::string& token, const std::string& key = "key") {
    return Show(KW_EVIDENCE_TOKEN, token, "", "", key);
  }
  std::string Issue(const std::string& name, uint64_t revision, const std::string& key = "key") {
    kw_principal who = {};
    who.size = sizeof who;
    who.len = static_cast<uint32_t>(name.copy(who.name, sizeof who.name));
    who.shown_at = revision;
    kw_credential token = {sizeof(kw_credential), 0, {}};
    kw_error error = {};
    error.size = sizeof error;
    if (table->issue_token(plugin_, &who, Slice(key), &token, &error) != KW_OK) return error.text;
    return std::string(token.text, token.len);
  }
  kw_plugin* plugin() { return plugin_; }

  Host host;
  const kw_authenticator* table = nullptr;
  kw_principal principal = {};  // Of the last question.

 private:
  std::string Show(uint32_t kind, const std::string& primary, const std::string& secondary,
                   const std::string& sealed, const std::string& key) {
    kw_evidence evidence = {};
    evidence.size = sizeof evidence;
    evidence.kind = kind;
    evidence.primary = Slice(primary);
    evidence.secondary = Slice(secondary);
    evidence.sealed = Slice(sealed);
    evidence.token_key = Slice(key);
    principal = {};
    principal.size = sizeof principal;
    Call call;
    const int32_t code = call.Wait(table->authenticate(plugin_, &evidence, &principal, &call.completion));
    if (code == KW_OK) return std::string(principal.name, principal.len);
    EXPECT_EQ(code, KW_UNAUTHENTICATED);
    return call.text;
  }

  kw_plugin* plugin_ = nullptr;
};

// ---- passwords

constexpr char kNobody[] = "other: unknown user or wrong password";

TEST(AuthPassword, PasswordIsKnownByItsSeal) {
  Member member;
  const std::string sealed = member.Seal("correct horse");

  EXPECT_TRUE(sealed.starts_with("$2b$04$")) << sealed;
  EXPECT_NE(sealed, member.Seal("correct horse")) << "the salt differs";
  EXPECT_EQ(member.LogIn("correct horse", sealed), "alice");
  EXPECT_EQ(member.LogIn("wrong horse", sealed), kNobody);
  EXPECT_EQ(member.LogIn("", sealed), kNobody);
  EXPECT_EQ(member.LogIn("correct horse", ""), kNobody);
  EXPECT_EQ(member.LogIn("", "no hash"), kNobody);
  EXPECT_EQ(member.host.lines().find("horse"), std::string::npos);
  EXPECT_NE(member.host.lines().find("password_refused user=alice"), std::string::npos);
}

TEST(AuthPassword, TheLogExplainsAHashThatIsTooCostly) {
  Member member;
  std::string sealed = member.Seal("right");
  EXPECT_EQ(member.LogIn("wrong", sealed), kNobody);
  EXPECT_EQ(member.host.lines().find("bcrypt_cost"), std::string::npos);

  EXPECT_EQ(member.LogIn("right", sealed.replace(4, 2, "19")), kNobody);

  EXPECT_NE(member.host.lines().find("bcrypt_cost"), std::string::npos);
}

TEST(AuthPassword, TheSamePasswordKeepsItsHash) {
  Member member;
  const std::string current = member.Seal("same");
  EXPECT_EQ(member.Seal("same", current), current);
  EXPECT_EQ(member.LogIn("new", member.Seal("new", current)), "alice");
  EXPECT_EQ(member.LogIn("new", member.Seal("new", "no hash")), "alice");
  EXPECT_EQ(member.host.lines().find("password_refused"), std::string::npos);
}

// Of crypt_blowfish's own tests: hashes of other programs, etcd's as well, are understood.
TEST(AuthPassword, ForeignHashIsUnderstood) {
  Member member;
  EXPECT_EQ(member.LogIn("U*U", "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW"), "alice");
}

TEST(AuthPassword, PasswordThatBcryptWouldCutIsRefused) {
  Member member;
  EXPECT_EQ(member.Seal(std::string(73, 'x')), "bcrypt: password length exceeds 72 bytes");
  EXPECT_EQ(member.LogIn(std::string(72, 'x'), member.Seal(std::string(72, 'x'))), "alice");
  EXPECT_EQ(member.Seal(std::string("a\0b", 3)), "bcrypt: a password must not contain a zero byte");
  EXPECT_EQ(member.LogIn(std::string("a\0b", 3), member.Seal("a")), kNobody);
}

TEST(AuthPassword, UnknownUserTakesAsLongAsAWrongPassword) {
  Member member(OptionList{{"bcrypt_cost", "9"}});
  const std::string sealed = member.Seal("right");
  for (const std::string& stored : {sealed, std::string()}) {
    bcrypt_rounds = 0;
    member.LogIn("wrong", stored);
    EXPECT_EQ(bcrypt_rounds.load(), 1u << 9) << stored;
  }
  if (!IsTimedRun()) return;
  // Of this process alone, since the machine may be busy; and the least of some.
  const auto least = [&](const std::string& of) {
    std::clock_t least = std::numeric_limits<std::clock_t>::max();
    for (int i = 0; i < 5; ++i) {
      const std::clock_t begin = std::clock();
      member.LogIn("wrong", of);
      least = std::min(least, std::clock() - begin);
    }
    return least;
  };
  EXPECT_GT(least("") * 2, least(sealed));
}

TEST(AuthPassword, QueueIsBoundedAndEveryQuestionIsAnswered) {
  std::deque<Call> calls(2048 + 150);
  std::deque<kw_credential> sealed(calls.size());
  size_t refused_count = 0;
  {
    Member member(OptionList{{"threads", "1"}, {"bcrypt_cost", "7"}});
    is_bcrypt_held = true;
    for (size_t i = 0; i < calls.size(); ++i) {
      sealed[i].size = sizeof(kw_credential);
      const int32_t code =
          member.table->seal(member.plugin(), Slice("password"), &sealed[i], &calls[i].completion);
      EXPECT_EQ(code, KW_PENDING);
    }
    is_bcrypt_held = false;
    is_bcrypt_held.notify_all();
  }
  for (const Call& call : calls) refused_count += call.code == KW_RESOURCE_EXHAUSTED ? 1 : 0;
  EXPECT_GT(refused_count, 100u);
  EXPECT_LT(refused_count, 200u);
  for (const Call& call : calls) EXPECT_NE(call.code, KW_PENDING) << "stop() returned before";
}

TEST(AuthPassword, WhoLogsInWaitsForNoFloodOfAnotherHost) {
  using authentication::Question;
  authentication::QuestionQueue queue(100);
  const auto evidence_of = [](std::string_view address) {
    kw_evidence evidence = {};
    evidence.address = Slice(address);
    return evidence;
  };
  const kw_evidence flood = evidence_of("10.0.0.1:1000"), flood_too = evidence_of("10.0.0.1:2000");
  const kw_evidence honest = evidence_of("10.0.0.2:1000");
  for (int i = 0; i < 100; ++i) {
    EXPECT_FALSE(queue.Add({.maybe_evidence = i % 2 == 0 ? &flood : &flood_too}).has_value());
  }
  queue.Take();
  queue.Add({.maybe_evidence = &flood});

  const std::optional<Question> left_over = queue.Add({.maybe_evidence = &honest});

  ASSERT_TRUE(left_over.has_value());
  EXPECT_NE(left_over->maybe_evidence, &honest);
  queue.Take();
  EXPECT_EQ(queue.Take().maybe_evidence, &honest);
}

TEST(AuthPassword, AConnectionWaitsForNoFloodOfItsOwnHost) {
  authentication::QuestionQueue queue(100);
  const kw_evidence flood = {.address = Slice("10.0.0.1:1000")}, honest = {.address = Slice("10.0.0.1:2000")};
  for (int i = 0; i < 200; ++i) EXPECT_EQ(queue.Add({.maybe_evidence = &flood}).has_value(), i >= 100);

  EXPECT_EQ(queue.Add({.maybe_evidence = &honest}).value().maybe_evidence, &flood);

  queue.Take();
  EXPECT_EQ(queue.Take().maybe_evidence, &honest);
  for (int i = 0; i < 98; ++i) EXPECT_EQ(queue.Take().maybe_evidence, &flood);
  EXPECT_TRUE(queue.empty());
}

TEST(AuthPassword, LongPasswordsCannotFillTheMemory) {
  authentication::QuestionQueue queue(100, 4000);
  const std::string password(2000, 'x');
  EXPECT_FALSE(queue.Add({.password = Slice(password)}).has_value());
  EXPECT_FALSE(queue.Add({.password = Slice(password)}).has_value());
  EXPECT_TRUE(queue.Add({.password = Slice(password)}).has_value());
  queue.Take();
  EXPECT_FALSE(queue.Add({.password = Slice(password)}).has_value());
  EXPECT_FALSE(queue.Add({.password = Slice("short")}).has_value());
}

TEST(AuthPassword, LoginsWaitForMinutesAndOnlyThoseOfPresentClientsAreHashed) {
  Member member;
  const std::string sealed = member.Seal("secret");
  const kw_evidence evidence = {.size = sizeof(kw_evidence),
                                .kind = KW_EVIDENCE_PASSWORD,
                                .primary = Slice("alice"),
                                .secondary = Slice("secret"),
                                .sealed = Slice(sealed)};
  const kw_writer present = {nullptr, [](void*, kw_slice) -> int32_t { return KW_OK; }};
  const kw_writer left = {nullptr, [](void*, kw_slice) -> int32_t { return KW_CANCELLED; }};
  std::deque<Call> calls(2000);
  std::deque<kw_principal> principals(calls.size());
  bcrypt_rounds = 0;
  is_bcrypt_held = true;
  for (size_t i = 0; i < calls.size(); ++i) {
    principals[i].size = sizeof(kw_principal);
    principals[i].session = i % 100 == 0 ? &present : &left;
    EXPECT_EQ(member.table->authenticate(member.plugin(), &evidence, &principals[i], &calls[i].completion), KW_PENDING);
  }
  Host::now_s += 120;
  is_bcrypt_held = false;
  is_bcrypt_held.notify_all();

  for (size_t i = 0; i < calls.size(); ++i) EXPECT_EQ(calls[i].Wait(KW_PENDING), i % 100 == 0 ? KW_OK : KW_CANCELLED);
  EXPECT_EQ(bcrypt_rounds, 20u << 4);
}

// ---- simple tokens

TEST(AuthPassword, TokenIsGoodOnEveryMember) {
  Member one, other;
  const std::string token = one.Issue("alice", 7);

  EXPECT_EQ(other.ShowToken(token), "alice");
  EXPECT_EQ(other.principal.shown_at, 7u);
  EXPECT_EQ(other.principal.holds_ns, 10 * kSecond);
  EXPECT_EQ(other.ShowToken(token, "key of another cluster"),
            "other: the token was not signed by this cluster");
  EXPECT_EQ(other.ShowToken(token, ""), "other: the token was not signed by this cluster");
  for (size_t i = 0; i < token.size(); ++i) {
    std::string changed = token;
    changed[i] = changed[i] == 'A' ? 'B' : 'A';
    EXPECT_TRUE(other.ShowToken(changed).starts_with("other: ")) << i;
  }
  for (const char* text : {"", ".", "abc", "a.b", "QUJD.QUJD"}) {
    EXPECT_TRUE(other.ShowToken(text).starts_with("other: ")) << text;
  }
  EXPECT_EQ(one.Issue("alice", 7, ""),
            "cannot issue a token: the cluster has not generated its token key yet");
}

TEST(AuthPassword, TokenEndsWhenItIsNotUsed) {
  Member used, unused;
  const std::string token = used.Issue("alice", 1);
  for (int i = 0; i < 10; ++i) {
    Host::now_s += kTtlS - 10;
    EXPECT_EQ(used.ShowToken(token), "alice") << i;
  }
  EXPECT_EQ(unused.ShowToken(token), "expired: the token was idle for longer than token_ttl")
      << "issued long ago, never seen";
  Host::now_s += kTtlS + 11;
  EXPECT_EQ(used.ShowToken(token), "expired: the token was idle for longer than token_ttl");
}

// ---- JWT

class AuthPasswordJwt : public ::testing::Test {
 protected:
  AuthPasswordJwt() {
    char name[] = "/tmp/keyway-jwt-XXXXXX";
    directory_ = mkdtemp(name);
  }
  ~AuthPasswordJwt() override {
    for (const char* name : {"private", "public"}) unlink(Path(name).c_str());
    rmdir(directory_.c_str());
  }
  std::string Path(const std::string& name) const { return directory_ + "/" + name; }
  void Save(const std::string& name, const std::string& text) const {
    std::ofstream(Path(name) + ".new", std::ios::binary) << text;
    std::rename((Path(name) + ".new").c_str(), Path(name).c_str());
  }
  void SaveKey(EVP_PKEY* key) const {
    Save("private", testing::ToPem([&](BIO* bio) {
           PEM_write_bio_PrivateKey(bio, key, nullptr, nullptr, 0, nullptr, nullptr);
         }));
    Save("public", testing::ToPem([&](BIO* bio) { PEM_write_bio_PUBKEY(bio, key); }));
  }
  OptionList With(const std::string& method, bool has_private = true, bool has_public = true) const {
    OptionList options = {{"tokens", "jwt"}, {"jwt_method", method}};
    if (has_private) options.push_back({"jwt_private_key_file", Path("private")});
    if (has_public) options.push_back({"jwt_public_key_file", Path("public")});
    return options;
  }

  std::string directory_;
};

TEST_F(AuthPasswordJwt, EachMethodSignsAndKnowsItsSignature) {
  EVP_PKEY* const rsa = EVP_RSA_gen(2048);
  const std::pair<EVP_PKEY*, std::vector<std::string>> all[] = {
      {rsa, {"RS256", "RS384", "RS512", "PS256", "PS384", "PS512"}},
      {EVP_EC_gen("P-256"), {"ES256"}},
      {EVP_EC_gen("P-384"), {"ES384"}},
      {EVP_EC_gen("P-521"), {"ES512"}},
      {EVP_PKEY_Q_keygen(nullptr, nullptr, "ED25519"), {"EdDSA"}}};
  for (const auto& [key, methods] : all) {
    SaveKey(key);
    for (const std::string& method : methods) {
      Member issuer(With(method, true, false)), reader(With(method, false, true));
      const std::string token = issuer.Issue("al\"ice", 7);
      EXPECT_EQ(reader.ShowToken(token), "al\"ice") << method;
      EXPECT_EQ(reader.principal.shown_at, 7u);
      std::string changed = token;
      changed[changed.size() - 9] = changed[changed.size() - 9] == 'A' ? 'B' : 'A';
      EXPECT_EQ(reader.ShowToken(changed), "other: the token's signature is invalid") << method;
      EXPECT_EQ(reader.Issue("alice", 7), "auth: token signing attempted with verify-only key");
      Host::now_s += kTtlS;
      EXPECT_EQ(reader.ShowToken(token), "expired: the exp claim is in the past");
    }
    EVP_PKEY_free(key);
  }
}

// Of no revision, no change of a password would ever make it void.
TEST_F(AuthPasswordJwt, ATokenOfNoRevisionIsNobodys) {
  Save("private", "secret");
  Member member(With("HS256", true, false));
  EXPECT_EQ(member.ShowToken(member.Issue("alice", 1)), "alice");
  EXPECT_EQ(member.ShowToken(member.Issue("alice", 0)),
            "no_identity: the username or revision claim is missing or invalid");
}

TEST_F(AuthPasswordJwt, AnExpiryOfZeroMeansNone) {
  Save("private", "secret");
  Member member(With("HS256", true, false));
  // The claims are {"exp":0,"revision":1,"username":"alice"}.
  EXPECT_EQ(member.ShowToken("eyJhbGciOiJIUzI1NiJ9.eyJleHAiOjAsInJldmlzaW9uIjoxLCJ1c2VybmFtZSI6ImFsaWNlIn0."
                             "LIZk9nhiBymo_yST5Z7h3KbotFsoYleqN9hTaQqO6x0"),
            "alice");
  EXPECT_EQ(member.principal.lifetime_ns, 0U);
}

// RFC 7515, appendix A.1: a token of somebody else, whose signature is good.
TEST_F(AuthPasswordJwt, TokenOfTheStandardIsUnderstood) {
  const uint8_t secret[] = {3,   35,  53, 75,  43,  15, 165, 188, 131, 126, 6,   101, 119, 123, 166, 143,
                            90,  179, 40, 230, 240, 84, 201, 40,  169, 15,  132, 178, 210, 80,  46,  191,
                            211, 251, 90, 146, 210, 6,  71,  239, 150, 138, 180, 195, 119, 98,  61,  34,
                            61,  46,  33, 114, 5,   46, 79,  8,   192, 205, 154, 245, 103, 208, 128, 163};
  Save("private", std::string(reinterpret_cast<const char*>(secret), sizeof secret));
  Member member(With("HS256", true, false));
  const std::string token =
      "eyJ0eXAiOiJKV1QiLA0KICJhbGciOiJIUzI1NiJ9."
      "eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ."
      "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk";
  EXPECT_EQ(member.ShowToken(token), "expired: the exp claim is in the past");
  EXPECT_EQ(member.ShowToken(token.substr(0, token.size() - 3)), "other: the token's signature is invalid");
  // {"alg":"none"}
  EXPECT_EQ(member.ShowToken("eyJhbGciOiJub25lIn0.e30."), "other: the token's algorithm is not jwt_method");
}

TEST_F(AuthPasswordJwt, WhoHasFoundAKeySignsNothingOnceItIsReplaced) {
  EVP_PKEY* const first = EVP_EC_gen("P-256");
  EVP_PKEY* const second = EVP_EC_gen("P-256");
  SaveKey(first);
  Member member(With("ES256"));
  const std::string old_token = member.Issue("alice", 1);

  Save("private", "garbage");
  EXPECT_TRUE(member.host.WaitForLine("jwt_keys_rejected"));
  EXPECT_EQ(member.ShowToken(member.Issue("bob", 1)), "bob");
  SaveKey(second);
  ASSERT_TRUE(member.host.WaitForLine("jwt_keys_loaded"));
  const std::string new_token = member.Issue("bob", 1);

  Member later(With("ES256"));
  EXPECT_EQ(later.ShowToken(new_token), "bob");
  EXPECT_EQ(later.ShowToken(old_token), "other: the token's signature is invalid");
  EXPECT_EQ(member.ShowToken(new_token), "bob");
  EXPECT_EQ(member.ShowToken(old_token), "other: the token's signature is invalid");
  EVP_PKEY_free(first);
  EVP_PKEY_free(second);
}

TEST_F(AuthPasswordJwt, OptionsThatCannotWorkAreTold) {
  const kw_descriptor& plugin = *kw_plugin_entry_auth_password()->plugins[0];
  EXPECT_EQ(FaultsOf(plugin, {}), "");
  EXPECT_EQ(FaultsOf(plugin, {{"tokens", "jwt"}}), "tokens: \"jwt\" needs a key: set jwt_private_key_file\n");
  EXPECT_EQ(FaultsOf(plugin, {{"jwt_private_key_file", "x"}}),
            "jwt_private_key_file: has no effect without tokens = \"jwt\"\n");
  EXPECT_EQ(FaultsOf(plugin, With("ES256")),
            "jwt_public_key_file: \"" + Path("public") +
                "\": No such file or directory: put the file there, or correct the path\n");
  EVP_PKEY* const key = EVP_EC_gen("P-256");
  SaveKey(key);
  EVP_PKEY_free(key);
  EXPECT_EQ(FaultsOf(plugin, With("ES256")), "");
  EXPECT_EQ(FaultsOf(plugin, With("RS256")),
            "jwt_private_key_file: \"" + Path("private") +
                "\": the key has the wrong type or curve for the method RS256\n");
  const testing::Certificate other("other");
  Save("public", other.CertificatePem());
  EXPECT_EQ(FaultsOf(plugin, With("ES256")), "jwt_public_key_file: \"" + Path("public") +
                                                 "\": the public key does not match the private key\n");
}

}  // namespace
}  // namespace keyway::auth_password
