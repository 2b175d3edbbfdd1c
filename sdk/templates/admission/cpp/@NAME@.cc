// SPDX-License-Identifier: Apache-2.0
//
// @NAME@: an access policy. Only the members of a group or a role may read or change the keys under a prefix.
//
// The stored user root and the member's backups are exempt. A caller who may change users, roles or settings can gain
// access, and this policy does not stop that. Each member enforces only its own plugins, so configure it on all of them.
#include <memory>
#include <string>
#include <string_view>

#include "keyway/entry.hpp"
#include "keyway/plugin.hpp"
#include "keyway/policy.hpp"
#include "keyway/thunk.hpp"

namespace {

using namespace keyway;  // NOLINT(google-build-using-namespace)

class Policy {
 public:
  static int32_t Create(const kw_host*, const ConfigReader& config, std::unique_ptr<Policy>* out, kw_error*) {
    *out = std::make_unique<Policy>();
    (*out)->prefix_ = config.String("prefix");
    (*out)->group_ = config.String("group");
    return KW_OK;
  }
  int32_t Start(kw_error*) { return KW_OK; }
  void Stop() {}
  static const void* Get(std::string_view interface_id);

  // This must not block. To ask a service, copy the query, return KW_PENDING, and use the completion later.
  int32_t Authorize(const kw_policy_query* query, kw_policy_decision*, kw_completion*, kw_error* error) {
    if (HasGroup(*query, group_) || HasRole(*query, group_)) return KW_OK;
    for (const kw_key_access& access : ListAccesses(*query)) {
      if (OverlapsPrefix(access, prefix_)) {
        return Fail(error, KW_PERMISSION_DENIED, "only ", group_, " may ", GetVerbName(access.verb),
                    " keys under ", prefix_);
      }
    }
    return KW_OK;
  }

 private:
  std::string prefix_, group_;
};

constexpr kw_admission kTable = {.size = sizeof(kw_admission), .authorize = Thunk<&Policy::Authorize>};
const void* Policy::Get(std::string_view interface_id) {
  return interface_id == KW_ADMISSION ? &kTable : nullptr;
}

constexpr const char* kProvides[] = {KW_ADMISSION, nullptr};
constexpr const char* kNeeds[] = {nullptr};
constexpr kw_config_field kFields[] = {
    {"prefix", "string", "/secret/", "The keys under this prefix are protected."},
    {"group", "string", "security", "The group or role that may use them."}};
constexpr kw_descriptor kDescriptor = [] {
  kw_descriptor descriptor =
      Describe<Policy>({"@NAME@", "0.1.0", "Apache-2.0", "alpha"}, kProvides, kNeeds, kFields);
  descriptor.abi_minor = 5;  // An older host would not call authorize().
  return descriptor;
}();

}  // namespace

KEYWAY_PLUGIN(PLUGIN_ID, kDescriptor)
