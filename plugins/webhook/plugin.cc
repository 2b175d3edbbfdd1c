// SPDX-License-Identifier: Apache-2.0
//
// The descriptor, the lifecycle and the tables of webhook.
#include <functional>
#include <memory>
#include <string_view>
#include <utility>

#include "admission.h"
#include "keyway/entry.hpp"
#include "keyway/thunk.hpp"
#include "login.h"
#include "options.h"
#include "service_client.h"

namespace keyway::webhook {
namespace {

class Webhook {
 public:
  Webhook(const kw_host* host, const ConfigReader& config)
      : host_(host),
        service_options_(ReadServiceOptions(config)),
        admission_options_(ReadAdmissionOptions(config)) {}

  static int32_t Create(const kw_host* host, const ConfigReader& config, std::unique_ptr<Webhook>* out,
                        kw_error*) {
    *out = std::make_unique<Webhook>(host, config);
    return KW_OK;
  }
  static void Check(const OptionCheck& check) { CheckServiceOptions(check); }
  static const void* Get(std::string_view interface_id);

  // The member starts even if the service is down.
  int32_t Start(kw_error*) {
    client_ = std::make_unique<ServiceClient>(host_, service_options_);
    admission_ = std::make_unique<Admission>(host_, admission_options_,
                                             std::bind_front(&ServiceClient::Submit, client_.get()));
    return KW_OK;
  }
  void Stop() { client_->Stop(); }

  int32_t Login(const kw_login* login, kw_login_result* out, kw_error* error) {
    return ForwardLogin(client_.get(), *login, out, error);
  }
  int32_t Authorize(const kw_policy_query* query, kw_policy_decision* decision, kw_completion* completion,
                    kw_error* error) {
    return admission_->Authorize(*query, decision, completion, error);
  }
  uint64_t GetPolicyVersion() { return admission_->GetPolicyVersion(); }

 private:
  const kw_host* const host_;
  const ServiceOptions service_options_;
  const AdmissionOptions admission_options_;
  std::unique_ptr<Admission> admission_;
  std::unique_ptr<ServiceClient> client_;  // Its threads call `admission_`, so it is destroyed first.
};

constexpr kw_authenticator kAuthenticatorTable = {
    .size = sizeof(kw_authenticator), .caps = KW_AUTH_LOGIN, .login = Thunk<&Webhook::Login>};
constexpr kw_admission kAdmissionTable = {.size = sizeof(kw_admission),
                                          .authorize = Thunk<&Webhook::Authorize>,
                                          .policy_version = Thunk<&Webhook::GetPolicyVersion>};

const void* Webhook::Get(std::string_view interface_id) {
  if (interface_id == KW_AUTHENTICATOR) return &kAuthenticatorTable;
  if (interface_id == KW_ADMISSION) return &kAdmissionTable;
  return nullptr;
}

constexpr const char* kProvides[] = {KW_AUTHENTICATOR, KW_ADMISSION, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, KW_CLOCK, KW_METRICS, nullptr};
constexpr kw_descriptor kDescriptor = [] {
  kw_descriptor descriptor =
      Describe<Webhook>({"webhook", "0.7.0", "Apache-2.0", "stable"}, kProvides, kNeeds, kOptionFields);
  descriptor.abi_minor = 5;
  return descriptor;
}();

}  // namespace
}  // namespace keyway::webhook

KEYWAY_PLUGIN(webhook, keyway::webhook::kDescriptor)
