// SPDX-License-Identifier: Apache-2.0
//
// The plugin "rate-limit" offers the Limiter through keyway.admission/1.
#include "keyway/plugin.hpp"

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string_view>

#include "keyway/admission.h"
#include "keyway/entry.hpp"
#include "keyway/thunk.hpp"
#include "limiter.h"

namespace keyway::rate_limit {
namespace {

class RateLimitPlugin {
 public:
  RateLimitPlugin(const kw_host* host, bool is_enabled)
      : is_enabled_(is_enabled),
        log_(host),
        limiter_([clock = Clock(host)] { return clock.WallNs() / 1'000'000; }) {}

  static int32_t Create(const kw_host* host, const ConfigReader& config,
                        std::unique_ptr<RateLimitPlugin>* out, kw_error*) {
    *out = std::make_unique<RateLimitPlugin>(host, config.Bool("enabled", true));
    return KW_OK;
  }
  int32_t Start(kw_error*) { return KW_OK; }
  void Stop() {}
  static const void* Get(std::string_view interface_id);

  int32_t AdmitRequest(const kw_admission_query* query, kw_admission_verdict* verdict, kw_error* error) {
    return limiter_.AdmitRequest(*query, verdict, error);
  }
  int32_t AdmitWatch(const kw_watch* watch, uint64_t now_ns, uint64_t* pause_ns) {
    return limiter_.AdmitWatch(*watch, now_ns, pause_ns);
  }
  void ChargeResponse(const kw_admission_cost* cost) { limiter_.ChargeResponse(*cost); }
  uint64_t PaceWatch(const kw_admission_delivery* delivery) { return limiter_.PaceWatch(*delivery); }
  int32_t SetRules(const kw_rule* rules, size_t rule_count) {
    if (!is_enabled_) return KW_UNIMPLEMENTED;
    const size_t unreadable_count = limiter_.SetRules({rules, rule_count});
    if (unreadable_count != 0) log_.Warn("limits_unreadable", {{"count", unreadable_count}});
    return KW_OK;
  }

 private:
  const bool is_enabled_;
  Logger log_;
  Limiter limiter_;
};

constexpr kw_admission kTable = {.size = sizeof(kw_admission),
                                 .caps = KW_ADMISSION_NEEDS_RULES | uint32_t{KW_ADMISSION_SEES_ALL},
                                 .admit = Thunk<&RateLimitPlugin::AdmitRequest>,
                                 .charge = Thunk<&RateLimitPlugin::ChargeResponse>,
                                 .pace_watch = Thunk<&RateLimitPlugin::PaceWatch>,
                                 .set_rules = Thunk<&RateLimitPlugin::SetRules>,
                                 .admit_watch = Thunk<&RateLimitPlugin::AdmitWatch>};

const void* RateLimitPlugin::Get(std::string_view interface_id) {
  return interface_id == KW_ADMISSION ? &kTable : nullptr;
}

constexpr const char* kProvides[] = {KW_ADMISSION, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, KW_CLOCK, nullptr};
constexpr kw_config_field kFields[] = {
    {"enabled", "bool", "true",
     "Enforce the rules of `keywayctl limit` on this member. The plugin is loaded even without a section."}};
constexpr kw_descriptor kDescriptor = [] {
  kw_descriptor descriptor =
      Describe<RateLimitPlugin>({"rate-limit", "0.8.0", "Apache-2.0", "stable"}, kProvides, kNeeds, kFields);
  descriptor.abi_minor = KW_ABI_MINOR;
  return descriptor;
}();

}  // namespace
}  // namespace keyway::rate_limit

KEYWAY_PLUGIN(rate_limit, keyway::rate_limit::kDescriptor)
