// SPDX-License-Identifier: Apache-2.0
#include "token.h"

#include <openssl/sha.h>

#include <algorithm>
#include <array>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>

#include "keyway/error.hpp"
#include "keyway/plugin.hpp"
#include "login.h"

namespace keyway::webhook {
namespace {

constexpr size_t kTokenBytesMax = 16 << 10;
constexpr uint64_t kTokenWaitNsMax = 5'000'000'000;  // An admission decision has the same deadline.

bool CanBeBearerToken(std::string_view token) {
  return !token.empty() && token.size() <= kTokenBytesMax &&
         std::ranges::all_of(token, [](char c) { return c >= ' ' && c <= '~'; });
}

// The cache holds this digest instead of the token.
std::string HashToken(std::string_view token) {
  std::array<unsigned char, SHA256_DIGEST_LENGTH> digest = {};
  if (SHA256(Slice(token).ptr, token.size(), digest.data()) == nullptr) {
    throw std::runtime_error("OpenSSL cannot compute SHA-256");
  }
  return {digest.begin(), digest.end()};
}

// Turns "10.0.0.7:40312" or "[::1]:40312" into the IP address.
std::string RemovePort(std::string_view address) {
  if (address.starts_with('[')) return std::string(address.substr(1, address.find(']') - 1));
  return std::string(address.substr(0, address.rfind(':')));
}

// `maybe_decision` is empty if the service gave none.
int32_t WritePrincipal(const std::optional<Decision>& maybe_decision, uint64_t now_ns,
                       const Counter& refusals, kw_principal* out, kw_error* error) {
  if (!maybe_decision.has_value()) {
    return Fail(
        error, KW_UNAVAILABLE,
        "cannot check the credentials now: the service of the plugin webhook is down, slow or overloaded. "
        "The member's log has the reason");
  }
  const Decision& decision = *maybe_decision;
  const TokenOwner& owner = *decision.maybe_owner;
  if (!decision.is_allowed && owner.is_unknown) {
    return Fail(error, KW_NOT_FOUND, "other: the webhook service does not know the token");
  }
  if (!decision.is_allowed || owner.expires_ns <= now_ns || kw_mark_external(out) == 0) {
    refusals.Add();
    if (decision.is_allowed)
      return Fail(error, KW_UNAUTHENTICATED, "expired: the token's lifetime has ended");
    return Fail(error, KW_UNAUTHENTICATED, "other: the webhook service refused the token",
                decision.reason.empty() ? "" : ": ", decision.reason);
  }
  out->len = static_cast<uint32_t>(owner.name.copy(out->name, sizeof out->name));
  for (const std::string& group : owner.groups) out->groups->write(out->groups->self, Slice(group));
  // The connection's own cache ends with this one, so cache_ttl bounds the delay of a revocation.
  out->holds_ns = std::max(decision.expires_ns, now_ns) - now_ns;
  if (owner.expires_ns != UINT64_MAX) out->lifetime_ns = owner.expires_ns - now_ns;
  return KW_OK;
}

struct TokenCall final : DecisionCall {
  [[nodiscard]] Question question() const override { return {address, digest, {}}; }

  [[nodiscard]] AdmissionResult ParseResult(const nlohmann::json& result) const override {
    AdmissionResult parsed = ParseAdmissionResult(result);
    if (!parsed.error.empty()) return parsed;
    parsed.grants.clear();
    const auto owner = std::make_shared<TokenOwner>();
    parsed.maybe_owner = owner;
    if (!parsed.is_allowed) {
      owner->is_unknown = result.contains("unknown_token") && result["unknown_token"] == true;
      // The reason goes to the log, so it is dropped if a careless service has quoted the token.
      const bool quotes_token = parsed.reason.find(token_start) != std::string::npos;
      parsed.reason = quotes_token ? "" : http::SanitizeServerText(parsed.reason);
      return parsed;
    }
    ServiceIdentity identity;
    if (std::string error = ParseIdentity(result, &identity); !error.empty())
      return {.error = std::move(error)};
    owner->name = identity.name.value_or("");
    // A name with this marker would match the rules of the longer name whose digest it quotes.
    if (owner->name.empty() || owner->name.size() > sizeof out->name ||
        owner->name.find("#sha256:") != std::string::npos) {
      return {.error = "\"name\" must be a string of 1 to 248 bytes without #sha256:"};
    }
    owner->groups = std::move(identity.groups);
    if (!identity.lifetime_ns.has_value()) return parsed;
    owner->expires_ns = asked_ns + *identity.lifetime_ns;
    parsed.cache_ns_max = std::min(parsed.cache_ns_max, *identity.lifetime_ns);
    return parsed;
  }

  void Complete(uint64_t now_ns) const override {
    kw_error error = NoError();
    const int32_t code = WritePrincipal(decision, now_ns, *refusals, out, &error);
    keyway::Complete(completion, code, &error);
  }

  std::string address, digest, token_start;
  const Counter* refusals = nullptr;
  kw_principal* out = nullptr;
  kw_completion* completion = nullptr;
};

}  // namespace

TokenVerifier::TokenVerifier(const kw_host* host, const DecisionOptions& options, Decider::Submit submit)
    : host_(host),
      clock_(HostService<kw_clock>(host, KW_CLOCK)),
      logger_(host),
      refusals_(Counter(host, "keyway_auth_refusals_total",
                        "Passwords, tokens and certificates that an authenticator refused.",
                        {LogField("role", "client"), LogField("reason", "token")})),
      decider_(host, options, std::move(submit), [this](const std::string& reason) {
        logger_.Warn("webhook_token_failed", {{"reason", reason}});
      }) {}

int32_t TokenVerifier::Authenticate(const kw_evidence& evidence, kw_principal* out,
                                    kw_completion* completion) {
  const std::string_view token = View(evidence.primary);
  if (!CanBeBearerToken(token)) {
    return Refuse(completion, KW_NOT_FOUND,
                  "other: webhook takes only tokens of 1 to 16384 printable ASCII bytes");
  }
  const uint64_t now_ns = clock_->mono_ns(host_);
  std::string address = RemovePort(View(evidence.address)), digest = HashToken(token);
  bool needs_refresh = false;
  const std::optional<Decision> cached = decider_.FindCached({address, digest, {}}, now_ns, &needs_refresh);
  if (!cached.has_value()) {
    const auto call = std::make_shared<TokenCall>();
    call->input = {{"kind", "token"}, {"token", token}, {"address", address}};
    call->asked_ns = now_ns;
    call->deadline_ns = now_ns + kTokenWaitNsMax;
    call->bytes = token.size();
    call->address = std::move(address);
    call->digest = std::move(digest);
    call->token_start = token.substr(0, 8);  // The reason is cut, so it may have only the start of a token.
    call->refusals = &refusals_;
    call->out = out;
    call->completion = completion;
    if (decider_.StartCall(call)) return KW_PENDING;
    decider_.LogFailure("too many tokens are waiting for the webhook service; raise queue_size", now_ns);
  }
  kw_error error = NoError();
  const int32_t code = WritePrincipal(cached, now_ns, refusals_, out, &error);
  return code == KW_OK ? code : Refuse(completion, code, std::string_view(error.text));
}

}  // namespace keyway::webhook
