// SPDX-License-Identifier: Apache-2.0
#include "token.h"

#include <gtest/gtest.h>

#include <deque>
#include <string>
#include <utility>
#include <vector>

namespace keyway::webhook {
namespace {

class WebhookTokenTest : public ::testing::Test {
 protected:
  static constexpr uint64_t kOneSecondNs = 1'000'000'000;
  static constexpr const char* kAda = R"({"allow": true, "name": "ada", "groups": ["dev", "ops"]})";

  struct Shown {
    kw_completion completion = {};
    kw_principal principal = {};
    kw_writer group_writer = {};
    std::vector<std::string> groups;
    int32_t code = KW_PENDING;
    std::string error;
  };

  // The result's code is KW_PENDING until the plugin has answered.
  const Shown& Show(const std::string& token, const std::string& address = "10.0.0.7:40312") {
    Shown& shown = shown_.emplace_back();
    shown.completion.ctx = &shown;
    shown.completion.done = [](kw_completion* self, int32_t code, const kw_error* error) {
      static_cast<Shown*>(self->ctx)->code = code;
      if (error != nullptr) static_cast<Shown*>(self->ctx)->error = error->text;
    };
    shown.group_writer = {&shown, [](void* self, kw_slice group) -> int32_t {
                            static_cast<Shown*>(self)->groups.emplace_back(View(group));
                            return KW_OK;
                          }};
    shown.principal.size = sizeof shown.principal;
    shown.principal.groups = &shown.group_writer;
    const kw_evidence evidence = {.size = sizeof evidence,
                                  .kind = KW_EVIDENCE_TOKEN,
                                  .primary = Slice(token),
                                  .address = Slice(address)};
    const int32_t code = verifier_.Authenticate(evidence, &shown.principal, &shown.completion);
    if (code != KW_PENDING) shown.code = code;
    return shown;
  }
  void Reply(ServiceReply reply) {
    const ServiceClient::OnReply on_reply = std::move(calls_.at(0));
    calls_.pop_front();
    on_reply(std::move(reply));
  }
  void Answer(const std::string& result) { Reply({.result = nlohmann::json::parse(result)}); }
  const Shown& Verify(const std::string& token, const std::string& result) {
    const Shown& shown = Show(token);
    Answer(result);
    return shown;
  }

  static inline uint64_t now_ns = kOneSecondNs;
  static constexpr kw_clock kClock = {.size = sizeof(kw_clock),
                                      .mono_ns = [](const kw_host*) { return now_ns; }};
  const kw_host host_ = {.size = sizeof(kw_host), .get = [](const kw_host*, const char* id) -> const void* {
                           return std::string_view(id) == KW_CLOCK ? &kClock : nullptr;
                         }};
  std::deque<Shown> shown_;
  std::deque<ServiceClient::OnReply> calls_;
  nlohmann::json last_input_;
  TokenVerifier verifier_{
      &host_,
      {.cache_ttl_ns = 8 * kOneSecondNs, .cache_bytes = 65536, .connections = 2, .queue_size = 3},
      [this](nlohmann::json input, ServiceClient::OnReply on_reply) {
        last_input_ = std::move(input);
        calls_.push_back(std::move(on_reply));
      }};
};

TEST_F(WebhookTokenTest, ARevocationAppliesWithinTheCacheTimeOfTheFirstQuestion) {
  const Shown& first = Show("secret", "[::1]:1");
  EXPECT_EQ(last_input_, nlohmann::json({{"kind", "token"}, {"token", "secret"}, {"address", "::1"}}));
  now_ns += kOneSecondNs;
  Answer(kAda);
  EXPECT_EQ(first.code, KW_OK);
  EXPECT_EQ(first.principal.holds_ns, 7 * kOneSecondNs);

  now_ns += 5 * kOneSecondNs;
  const Shown& cached = Show("secret", "[::1]:2");
  EXPECT_EQ(cached.code, KW_OK);
  EXPECT_EQ(std::string(cached.principal.name, cached.principal.len), "ada");
  EXPECT_EQ(cached.groups, (std::vector<std::string>{"dev", "ops"}));
  EXPECT_EQ(cached.principal.flags, uint32_t{KW_PRINCIPAL_EXTERNAL});
  EXPECT_EQ(cached.principal.holds_ns, 2 * kOneSecondNs);
  EXPECT_EQ(cached.principal.lifetime_ns, 0U);

  now_ns += 2 * kOneSecondNs;
  const Shown& revoked = Show("secret", "[::1]:2");
  Answer("false");
  EXPECT_EQ(revoked.code, KW_UNAUTHENTICATED);
}

TEST_F(WebhookTokenTest, TheCacheCoversNoOtherTokenOrAddress) {
  Verify("secret", kAda);
  EXPECT_EQ(Show("secre").code, KW_PENDING);
  EXPECT_EQ(Show("secret", "10.0.0.8:1").code, KW_PENDING);
}

TEST_F(WebhookTokenTest, ATokenExpiresInTheCache) {
  const Shown& first = Verify("secret", R"({"allow": true, "name": "ada", "lifetime_seconds": 3})");
  EXPECT_EQ(first.principal.lifetime_ns, 3 * kOneSecondNs);
  now_ns += 2 * kOneSecondNs;
  EXPECT_EQ(Show("secret").principal.lifetime_ns, kOneSecondNs);
  now_ns += kOneSecondNs;
  EXPECT_EQ(Verify("secret", "false").code, KW_UNAUTHENTICATED);
}

TEST_F(WebhookTokenTest, ALifetimeOfZeroHasEnded) {
  EXPECT_EQ(Verify("secret", R"({"allow": true, "name": "ada", "lifetime_seconds": 0})").code,
            KW_UNAUTHENTICATED);
  EXPECT_EQ(Verify("older", R"({"allow": true, "name": "ada", "lifetime_seconds": -1})").code,
            KW_UNAUTHENTICATED);
}

TEST_F(WebhookTokenTest, AnAnswerAfterTheTokensExpiryIsARefusal) {
  const Shown& shown = Show("secret");
  now_ns += kOneSecondNs;
  Answer(R"({"allow": true, "name": "ada", "lifetime_seconds": 0.5})");
  EXPECT_EQ(shown.code, KW_UNAUTHENTICATED);
}

TEST_F(WebhookTokenTest, TheServiceCanForbidCachingOrEmptyTheCache) {
  EXPECT_EQ(Verify("once", R"({"allow": true, "name": "ada", "cache_seconds": 0})").principal.holds_ns, 0U);
  Verify("once", kAda);
  Verify("other", R"({"allow": false, "policy_version": "2"})");
  EXPECT_EQ(Show("once").code, KW_PENDING);
}

TEST_F(WebhookTokenTest, AnOutageNeitherExtendsTheCacheNorRefusesTheToken) {
  Verify("secret", kAda);
  now_ns += 8 * kOneSecondNs;
  const Shown& shown = Show("secret");
  Reply({.code = KW_DEADLINE_EXCEEDED, .error = "internal.example"});
  EXPECT_EQ(shown.code, KW_UNAVAILABLE);
  EXPECT_EQ(shown.error.find("internal.example"), std::string::npos);
  EXPECT_EQ(Verify("secret", kAda).code, KW_OK);
}

TEST_F(WebhookTokenTest, AnInvalidResultAcceptsNoToken) {
  const std::string allow = R"({"allow": true, "name": )";
  for (const std::string& result : std::vector<std::string>{
           "true", "[]", R"({"allow": true})", R"({"name": "ada"})", allow + "1}", allow + R"(""})",
           allow + R"("a#sha256:0"})", allow + '"' + std::string(249, 'a') + "\"}",
           allow + R"("a", "groups": [1]})", allow + R"("a", "lifetime_seconds": "1"})"}) {
    EXPECT_EQ(Verify("secret", result).code, KW_UNAVAILABLE) << result;
  }
}

TEST_F(WebhookTokenTest, OnlyAnUnknownTokenGoesToTheNextAuthenticator) {
  EXPECT_EQ(Verify("foreign", R"({"allow": false, "unknown_token": true})").code, KW_NOT_FOUND);
  EXPECT_EQ(Show("foreign").code, KW_NOT_FOUND);
  for (const std::string& token : {std::string(), std::string("\xff"), std::string(16385, 'a')}) {
    EXPECT_EQ(Show(token).code, KW_NOT_FOUND);
  }
  const Shown& refused = Verify("secret", R"({"allow": false, "reason": "revoked"})");
  EXPECT_EQ(refused.code, KW_UNAUTHENTICATED);
  EXPECT_TRUE(refused.error.ends_with(": revoked")) << refused.error;
}

TEST_F(WebhookTokenTest, AReasonThatQuotesTheTokenIsDropped) {
  const std::string token(300, 'x');
  const Shown& refused = Verify(token, R"({"allow": false, "reason": "bad )" + token + "\"}");
  EXPECT_EQ(refused.error.find("xx"), std::string::npos) << refused.error;
}

TEST_F(WebhookTokenTest, OneAddressCannotKeepOthersFromTheService) {
  for (int i = 0; i < 4; ++i) EXPECT_EQ(Show("guess " + std::to_string(i)).code, KW_PENDING);
  EXPECT_EQ(Show("guess 4").code, KW_UNAVAILABLE);
  EXPECT_EQ(calls_.size(), 1U);
  Show("secret", "10.0.0.8:1");
  EXPECT_EQ(calls_.size(), 2U);
}

}  // namespace
}  // namespace keyway::webhook
