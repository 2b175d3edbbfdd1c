// SPDX-License-Identifier: Apache-2.0
#include "admission.h"

#include <gtest/gtest.h>

#include <deque>
#include <string>
#include <utility>

#include "admission_json.h"
#include "keyway/error.hpp"
#include "keyway/policy.hpp"

namespace keyway::webhook {
namespace {

constexpr uint64_t kSecondNs = 1'000'000'000;
constexpr char kGrantOfA[] = R"({"allow": true, "grants": [{"prefix": "/a/", "verbs": ["read"]}]})";

class WebhookAdmissionTest : public ::testing::Test {
 protected:
  struct Asked {
    kw_completion completion = {};
    kw_policy_decision decision = {};
    int32_t code = KW_PENDING;
  };

  // The result's code is KW_PENDING until the plugin has answered.
  const Asked& Ask(const std::string& key, uint32_t verb = KW_VERB_READ, const std::string& end = "") {
    Asked& asked = asked_.emplace_back();
    asked.completion.ctx = &asked;
    asked.completion.done = [](kw_completion* self, int32_t code, const kw_error*) {
      static_cast<Asked*>(self->ctx)->code = code;
    };
    const kw_key_access access = {verb, 0, Slice(key), Slice(end)};
    kw_policy_query query = query_;
    query.accesses = &access;
    query.access_count = 1;
    query.now_ns = now_ns;
    query.deadline_ns = now_ns + 5 * kSecondNs;
    kw_error error = NoError();
    asked.code = admission_.Authorize(query, &asked.decision, &asked.completion, &error);
    return asked;
  }
  void Reply(ServiceReply reply) {
    const ServiceClient::OnReply on_reply = std::move(calls_.at(0));
    calls_.pop_front();
    on_reply(std::move(reply));
  }
  void Answer(const char* result) { Reply({.result = nlohmann::json::parse(result)}); }

  static inline uint64_t now_ns = kSecondNs;
  static constexpr kw_clock kClock = {.size = sizeof(kw_clock),
                                      .mono_ns = [](const kw_host*) { return now_ns; }};
  const kw_host host_ = {.size = sizeof(kw_host), .get = [](const kw_host*, const char* id) -> const void* {
                           return std::string_view(id) == KW_CLOCK ? &kClock : nullptr;
                         }};
  kw_policy_query query_ = {.operation = Slice("range"), .caller_kind = KW_CALLER_USER, .user = Slice("ada")};
  std::deque<Asked> asked_;
  std::deque<ServiceClient::OnReply> calls_;
  Admission admission_{
      &host_,
      {.cache_ttl_ns = 8 * kSecondNs, .cache_bytes = 65536, .connections = 2, .queue_size = 3},
      [this](const nlohmann::json&, ServiceClient::OnReply on_reply) {
        calls_.push_back(std::move(on_reply));
      }};
};

TEST_F(WebhookAdmissionTest, ADecisionAnswersTheSameQuestionUntilItExpires) {
  const Asked& first = Ask("/a/1");
  Answer(R"({"allow": true, "cache_seconds": 2})");
  EXPECT_EQ(first.code, KW_OK);
  now_ns += kSecondNs;
  EXPECT_EQ(Ask("/a/1").decision.lifetime_ns, kSecondNs);
  EXPECT_EQ(Ask("/a/2").code, KW_PENDING);
  Answer("false");
  EXPECT_EQ(Ask("/a/2").code, KW_PERMISSION_DENIED);
  now_ns += kSecondNs;
  EXPECT_EQ(Ask("/a/1").code, KW_PENDING);
}

TEST_F(WebhookAdmissionTest, AGrantCoversOnlyItsCallerPrefixAndVerbs) {
  Ask("/a/1");
  Answer(kGrantOfA);
  EXPECT_EQ(Ask("/a/2").code, KW_OK);
  EXPECT_EQ(Ask("/a/5", KW_VERB_READ, "/a0").code, KW_OK);
  const auto expect_call = [this](const Asked& asked) {
    EXPECT_EQ(asked.code, KW_PENDING);
    Answer("false");
  };
  expect_call(Ask("/a/5", KW_VERB_READ, "/a00"));
  expect_call(Ask("/a/2", KW_VERB_PUT));
  const kw_policy_query same = query_;
  const kw_slice name = Slice("x");
  for (int change = 0; change < 7; ++change) {
    query_ = same;
    if (change == 0) query_.operation = Slice("rule_set");
    if (change == 1) query_.user = name;
    if (change == 2) query_.host = name;
    if (change == 3) query_.caller_kind = KW_CALLER_EXTERNAL;
    if (change == 4) query_.flags = KW_POLICY_AUTH_ENABLED;
    query_.groups = query_.roles = &name;
    query_.group_count = change == 5 ? 1 : 0;
    query_.role_count = change == 6 ? 1 : 0;
    expect_call(Ask("/a/2"));
  }
}

TEST_F(WebhookAdmissionTest, OneAnswerSettlesABurstAndTheQueueIsBounded) {
  for (const char* key : {"/a/1", "/a/2", "/a/3", "/b"}) EXPECT_EQ(Ask(key).code, KW_PENDING);
  EXPECT_EQ(Ask("/a/4").code, KW_UNAVAILABLE);
  ASSERT_EQ(calls_.size(), 1U);
  Answer(kGrantOfA);
  EXPECT_EQ(asked_[2].code, KW_OK);
  EXPECT_EQ(asked_[3].code, KW_PENDING);
  Answer("false");
  EXPECT_EQ(asked_[3].code, KW_PERMISSION_DENIED);
}

TEST_F(WebhookAdmissionTest, AGrantInUseIsRefreshedOnceButNeverOutlivesAnOutage) {
  Ask("/a/1");
  Answer(kGrantOfA);
  now_ns += 7 * kSecondNs;
  EXPECT_EQ(Ask("/a/2").code, KW_OK);
  EXPECT_EQ(Ask("/a/3").code, KW_OK);
  ASSERT_EQ(calls_.size(), 1U);
  Answer(kGrantOfA);
  now_ns += 7 * kSecondNs;
  EXPECT_EQ(Ask("/a/4").code, KW_OK);
  Reply({.code = KW_UNAVAILABLE});
  now_ns += kSecondNs;
  const Asked& sent = Ask("/a/5");
  Reply({.code = KW_DEADLINE_EXCEEDED});
  EXPECT_EQ(sent.code, KW_UNAVAILABLE);
}

TEST_F(WebhookAdmissionTest, AWaitingQuestionOutlastsFailuresOfOthersUntilItsDeadline) {
  const Asked &failed = Ask("1"), &allowed = Ask("2"), &late = Ask("3");
  now_ns += 4 * kSecondNs;
  Reply({.code = KW_UNAVAILABLE});
  now_ns += kSecondNs;
  Answer("true");
  EXPECT_EQ(failed.code, KW_UNAVAILABLE);
  EXPECT_EQ(allowed.code, KW_OK);
  EXPECT_EQ(late.code, KW_UNAVAILABLE);
  EXPECT_TRUE(calls_.empty());
}

TEST_F(WebhookAdmissionTest, AStopEndsTheWaitingQuestions) {
  Ask("1");
  const Asked& waiting = Ask("2");
  Reply({.code = KW_CANCELLED});
  EXPECT_EQ(waiting.code, KW_UNAVAILABLE);
}

TEST_F(WebhookAdmissionTest, RequestsAndWatchesTakeTurns) {
  query_.operation = Slice("watch");
  for (const char* key : {"1", "2", "3"}) Ask(key);
  query_.operation = Slice("range");
  const Asked& request = Ask("4");
  for (int i = 0; i < 3; ++i) Answer("true");
  EXPECT_EQ(request.code, KW_OK);
  EXPECT_EQ(asked_[2].code, KW_PENDING);
}

TEST_F(WebhookAdmissionTest, AFlappingPolicyVersionIsAppliedLateButNotLost) {
  for (int i = 0; i < 100; ++i) {
    Ask(std::to_string(i));
    Reply({.result = {{"allow", true}, {"policy_version", std::to_string(i % 2)}}});
  }
  EXPECT_EQ(admission_.GetPolicyVersion(), 4U);
  EXPECT_EQ(Ask("50").code, KW_OK);
  now_ns += 5 * kSecondNs;
  EXPECT_EQ(Ask("50").code, KW_PENDING);
  now_ns += 5 * kSecondNs;
  EXPECT_EQ(admission_.GetPolicyVersion(), 5U);
}

TEST_F(WebhookAdmissionTest, ANewPolicyVersionEmptiesTheCache) {
  Ask("/a/1");
  Answer(R"({"allow": true, "policy_version": "1"})");
  const uint64_t version = admission_.GetPolicyVersion();
  Ask("/a/2");
  Answer(R"({"allow": true, "policy_version": "2"})");
  EXPECT_NE(admission_.GetPolicyVersion(), version);
  EXPECT_EQ(Ask("/a/2").code, KW_OK);
  EXPECT_EQ(Ask("/a/1").code, KW_PENDING);
}

TEST_F(WebhookAdmissionTest, AnInvalidResultAllowsNothing) {
  for (const char* result :
       {"1", R"("true")", "[true]", "{}", R"({"allow": "true"})", R"({"allow": true, "reason": 1})",
        R"({"allow": true, "cache_seconds": -1})", R"({"allow": true, "grants": {}})",
        R"({"allow": true, "grants": [{"verbs": ["read"]}]})",
        R"({"allow": true, "grants": [{"prefix": "", "verbs": [1]}]})"}) {
    const Asked& asked = Ask("/a/1");
    Answer(result);
    EXPECT_EQ(asked.code, KW_UNAVAILABLE) << result;
  }
}

TEST(DecisionCacheTest, StaysWithinItsMemoryAndKeepsTheNewestDecisions) {
  DecisionCache cache(16384);
  const std::string caller = "ada";
  bool needs_refresh = false;
  for (int i = 0; i < 1000; ++i) {
    const std::string key = std::to_string(i);
    const kw_key_access access = {KW_VERB_READ, 0, Slice(key), {}};
    const Grant grant = {"/" + key, 2};
    cache.Add({caller, "range", {&access, 1}}, {.is_allowed = true, .expires_ns = 2}, {&grant, 1}, 1);
    ASSERT_LE(cache.bytes(), 16384U);
    ASSERT_TRUE(cache.Find({caller, "range", {&access, 1}}, 1, &needs_refresh).has_value());
  }
}

TEST(AdmissionJsonTest, ABinaryKeyKeepsItsTextPrefixAndItsExactBytes) {
  const kw_key_access access = {KW_VERB_PUT, 0, Slice("/a/\xff"), {}};
  const nlohmann::json input = FormatAdmissionInput({.accesses = &access, .access_count = 1});
  EXPECT_EQ(input["accesses"][0]["prefix"].get<std::string>(), "/a/\xef\xbf\xbd");
  EXPECT_EQ(input["accesses"][0]["key_base64"].get<std::string>(), "L2Ev/w==");
}

}  // namespace
}  // namespace keyway::webhook
