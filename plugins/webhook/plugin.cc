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
#include "token.h"

namespace keyway::webhook {
namespace {

class Webhook {
 public:
  Webhook(const kw_host* host, const ConfigReader& config)
      : host_(host),
        service_options_(ReadServiceOptions(config)),
        decision_options_(ReadDecisionOptions(config)),
        verifies_tokens_(config.Bool("verify_tokens")) {}

  static int32_t Create(const kw_host* host, const ConfigReader& config, std::unique_ptr<Webhook>* out,
                        kw_error*) {
    *out = std::make_unique<Webhook>(host, config);
    return KW_OK;
  }
  static void Check(const OptionCheck& check) { CheckServiceOptions(check); }
  static const void* Get(std::string_view interface_id);
  [[nodiscard]] bool verifies_tokens() const { return verifies_tokens_; }

  // The member starts even if the service is down.
  int32_t Start(kw_error*) {
    client_ = std::make_unique<ServiceClient>(host_, service_options_);
    const Decider::Submit submit = std::bind_front(&ServiceClient::Submit, client_.get());
    admission_ = std::make_unique<Admission>(host_, decision_options_, submit);
    if (verifies_tokens_) tokens_ = std::make_unique<TokenVerifier>(host_, decision_options_, submit);
    return KW_OK;
  }
  void Stop() { client_->Stop(); }

  int32_t Login(const kw_login* login, kw_login_result* out, kw_error* error) {
    return ForwardLogin(client_.get(), *login, out, error);
  }
  int32_t Authenticate(const kw_evidence* evidence, kw_principal* out, kw_completion* completion) {
    return evidence->kind == KW_EVIDENCE_TOKEN ? tokens_->Authenticate(*evidence, out, completion)
                                               : KW_INVALID_ARGUMENT;
  }
  int32_t Authorize(const kw_policy_query* query, kw_policy_decision* decision, kw_completion* completion,
                    kw_error* error) {
    return admission_->Authorize(*query, decision, completion, error);
  }
  uint64_t GetPolicyVersion() { return admission_->GetPolicyVersion(); }

 private:
  const kw_host* const host_;
  const ServiceOptions service_options_;
  const DecisionOptions decision_options_;
  const bool verifies_tokens_;
  std::unique_ptr<Admission> admission_;
  std::unique_ptr<TokenVerifier> tokens_;
  std::unique_ptr<ServiceClient>
      client_;  // Its threads call the two objects above, so it is destroyed first.
};

constexpr kw_authenticator kAuthenticatorTable = {
    .size = sizeof(kw_authenticator), .caps = KW_AUTH_LOGIN, .login = Thunk<&Webhook::Login>};

int32_t IssueNoToken(kw_plugin*, const kw_principal*, kw_slice, kw_credential*, kw_error* error) {
  return Fail(error, KW_UNIMPLEMENTED, "webhook issues no tokens");
}

// KW_AUTH_TOKEN_AS_PASSWORD is absent, because it would show the service the passwords of stored users.
constexpr kw_authenticator kTokenAuthenticatorTable = {.size = sizeof(kw_authenticator),
                                                       .caps = KW_AUTH_LOGIN | KW_KNOWS(KW_EVIDENCE_TOKEN),
                                                       .authenticate = Thunk<&Webhook::Authenticate>,
                                                       .issue_token = IssueNoToken,
                                                       .login = Thunk<&Webhook::Login>};
constexpr kw_admission kAdmissionTable = {.size = sizeof(kw_admission),
                                          .authorize = Thunk<&Webhook::Authorize>,
                                          .policy_version = Thunk<&Webhook::GetPolicyVersion>};

const void* Webhook::Get(std::string_view interface_id) {
  if (interface_id == KW_AUTHENTICATOR) return &kAuthenticatorTable;
  if (interface_id == KW_ADMISSION) return &kAdmissionTable;
  return nullptr;
}

// The authenticator's caps depend on an option, but Lifecycle has only one table for all instances.
int32_t CreateWebhook(const kw_host* host, const kw_config_item* items, size_t item_count, kw_plugin** out,
                      kw_error* error) {
  const int32_t code = Lifecycle<Webhook>::Create(host, items, item_count, out, error);
  if (code != KW_OK || !SelfOf<Webhook>(*out).verifies_tokens()) return code;
  (*out)->get = [](kw_plugin*, const char* interface_id) -> const void* {
    return std::string_view(interface_id) == KW_AUTHENTICATOR ? &kTokenAuthenticatorTable
                                                              : Webhook::Get(interface_id);
  };
  return code;
}

constexpr const char* kProvides[] = {KW_AUTHENTICATOR, KW_ADMISSION, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, KW_CLOCK, KW_METRICS, nullptr};
constexpr kw_descriptor kDescriptor = [] {
  kw_descriptor descriptor =
      Describe<Webhook>({"webhook", "0.8.0", "Apache-2.0", "stable"}, kProvides, kNeeds, kOptionFields);
  descriptor.abi_minor = 5;
  descriptor.create = CreateWebhook;
  return descriptor;
}();

}  // namespace
}  // namespace keyway::webhook

KEYWAY_PLUGIN(webhook, keyway::webhook::kDescriptor)
