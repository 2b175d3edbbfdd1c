// SPDX-License-Identifier: Apache-2.0
//
// Storage quotas in a simulated cluster. A member that decided differently from the others would end with another digest.
#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>

#include "tests/sim/world/cluster_internal.h"
#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

class PrefixQuotas : public ::testing::Test {
 protected:
  void Start(uint64_t seed) {
    Swarm swarm;
    swarm.finalize_after_ms = 0;
    swarm.log_entries_kept = 0;  // A member that was down then needs a snapshot.
    swarm.log_entries_per_truncation = 1;
    swarm.apply_keys_per_turn = 3;
    cluster_.reset();
    cluster_ = std::make_unique<Cluster>(seed, swarm, false);
    script_ = std::make_unique<Script>(cluster_.get());
    cluster_->StartAll();
    ASSERT_TRUE(script_->Put(0, "first", "1"));
    Pass(kSecond);
  }
  void TearDown() override { cluster_.reset(); }

  void Pass(uint64_t ns) { cluster_->RunUntil(cluster_->scheduler().now_ns() + ns, nullptr); }
  void Stop(size_t slot) {
    cluster_->KillMachine(slot, true);
    Pass(5 * kSecond);
  }
  void Resume(size_t slot) {
    ASSERT_TRUE(cluster_->StartAlone(slot)) << cluster_->node(slot).failure();
    Pass(5 * kSecond);
  }
  keyway::Outcome SetRule(size_t slot, uint32_t kind, const std::string& name, const std::string& value) {
    std::optional<keyway::Outcome> outcome;
    kw_rule_request request{};
    request.req.size = sizeof request;
    request.req.kind = KW_REQ_RULE_SET;
    request.req.caller.kind = KW_CALLER_ANONYMOUS;
    request.rule_kind = kind;
    request.name = ToSlice(name);
    request.value = ToSlice(value);
    request.req.ctx = &outcome;
    request.req.done = [](kw_request* self, int32_t code, const kw_error* error, kw_reply* reply) {
      static_cast<std::optional<keyway::Outcome>*>(self->ctx)->emplace(
          keyway::Outcome{code, error == nullptr ? 0 : error->detail});
      if (reply != nullptr) reply->release(reply);
    };
    cluster_->Submit(slot, &request.req);
    cluster_->RunUntil(UINT64_MAX, [&] { return outcome.has_value(); });
    return outcome.value_or(Failure(KW_DETAIL_TIMEOUT));
  }

  // Makes a random request to one member, and compares the result with the model.
  void RunRandomRequest(size_t slot, Random* random) {
    const std::string child = "/t/" + std::to_string(random->Below(3)) + "/";
    const std::string key = child + std::to_string(random->Below(8));
    const uint64_t choice = random->Below(20);
    if (choice == 0) {
      keys_max_ = 1 + static_cast<int64_t>(random->Below(5));
      ASSERT_TRUE(SetRule(slot, KW_RULE_QUOTA, "children:/t/", "keys=" + std::to_string(keys_max_)).ok());
    } else if (choice < 6) {
      ASSERT_TRUE(script_->Remove(slot, key));
      model_.erase(key);
    } else {
      const int64_t keys =
          std::ranges::count_if(model_, [&](const auto& item) { return item.first.starts_with(child); });
      const bool fits = model_.contains(key) || keys < keys_max_;
      ASSERT_EQ(script_->Put(slot, key, "v"), fits) << key;
      if (fits) model_[key] = "v";
    }
  }

  std::map<std::string, std::string> model_;
  int64_t keys_max_ = 0;
  std::unique_ptr<Script> script_;
  std::unique_ptr<Cluster> cluster_;
};

TEST_F(PrefixQuotas, AllMembersAgreeAcrossCrashesCompactionsAndSnapshots) {
  for (uint64_t seed = 1; seed <= 3 && !HasFailure(); ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    Start(seed);
    Random random(seed);
    model_ = {{"first", "1"}};
    keys_max_ = 3;
    ASSERT_TRUE(SetRule(1, KW_RULE_QUOTA, "children:/t/", "keys=3").ok());
    for (size_t round = 0; round < 6 && !HasFailure(); ++round) {
      const size_t down = random.Below(3);
      Stop(down);
      for (int i = 0; i < 40 && !HasFailure(); ++i)
        RunRandomRequest((down + 1 + random.Below(2)) % 3, &random);
      ASSERT_TRUE(script_->Compact((down + 1) % 3, script_->last_revision()));
      if (round % 2 == 0) Pass(3 * kSecond);  // The others truncate their logs.
      Resume(down);
      for (int i = 0; i < 10 && !HasFailure(); ++i) RunRandomRequest(down, &random);
      for (size_t slot = 0; slot < 3; ++slot) EXPECT_EQ(script_->ReadAll(slot), model_);
    }
    EXPECT_EQ(cluster_->failure(), "");
  }
}

TEST_F(PrefixQuotas, InvalidRulesAreRefused) {
  Start(1);
  EXPECT_EQ(SetRule(1, KW_RULE_SETTING, "limits.quota_bytes", "1"), Failure(KW_DETAIL_BAD_RULE));
  EXPECT_EQ(SetRule(1, KW_RULE_QUOTA, "prefix:/a/", "many"), Failure(KW_DETAIL_BAD_RULE));
  EXPECT_TRUE(SetRule(1, KW_RULE_QUOTA, "prefix:/a/", "bytes=1").ok());
  EXPECT_FALSE(script_->Put(2, "/a/key", "value"));
  EXPECT_EQ(cluster_->failure(), "");
}

}  // namespace
}  // namespace keyway::sim
