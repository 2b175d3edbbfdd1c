// SPDX-License-Identifier: Apache-2.0
#include "host/auth/authenticator_chain.h"

#include <algorithm>
#include <cstddef>
#include <cstring>
#include <optional>
#include <string_view>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "host/auth/login_session.h"
#include "kernel/base/bytes.h"
#include "kernel/base/sha256.h"
#include "keyway/detail.h"
#include "keyway/error.h"
#include "keyway/kernel.h"

namespace keyway {
namespace {

// One asynchronous call that goes to the authenticators in turn. It deletes itself when it has its result.
class ChainedCall {
 public:
  ChainedCall(AuthenticatorChain::Links links, kw_completion* completion)
      : links_(std::move(links)), completions_(links_.size()), outer_(completion) {}
  virtual ~ChainedCall() = default;

  // Returns as a function with a kw_completion does.
  int32_t Start() { return Continue(/*has_returned=*/false); }

 protected:
  virtual int32_t Call(kw_completion* completion) = 0;
  // Takes the answer in `result_`, and may change it. Returns whether it is the result of the whole call.
  virtual bool TakeAnswer() = 0;

  const AuthenticatorLink& link() const { return *links_[index_]; }
  size_t index() const { return index_; }
  size_t remaining() const { return links_.size() - index_ - 1; }

  kw_error result_ = {};

 private:
  // Stores an answer. Returns true if the call is over, and otherwise moves to the next authenticator.
  bool Advance(int32_t code, const kw_error* maybe_error) {
    result_ = maybe_error == nullptr ? kw_error{} : *maybe_error;
    result_.size = sizeof result_;
    result_.code = code;
    result_.text[sizeof result_.text - 1] = '\0';
    if (TakeAnswer() || remaining() == 0) return true;
    ++index_;
    return false;
  }

  int32_t Continue(bool has_returned) {
    for (;;) {
      // Each authenticator gets its own completion, because the previous one may still be inside done().
      kw_completion& completion = completions_[index_];
      completion.ctx = this;
      completion.done = &ChainedCall::OnDone;
      const int32_t code = Call(&completion);
      if (code == KW_PENDING) return KW_PENDING;  // This object may be gone already.
      if (Advance(code, nullptr)) return Finish(has_returned);
    }
  }

  static void OnDone(kw_completion* completion, int32_t code, const kw_error* error) {
    auto* const self = static_cast<ChainedCall*>(completion->ctx);
    if (self->Advance(code, error)) {
      self->Finish(/*has_returned=*/true);
    } else {
      self->Continue(/*has_returned=*/true);
    }
  }

  int32_t Finish(bool has_returned) {
    const kw_error result = result_;
    kw_completion* const outer = outer_;
    delete this;
    // Only done() can carry a text.
    if (!has_returned && result.text[0] == '\0') return result.code;
    outer->done(outer, result.code, result.code == KW_OK ? nullptr : &result);
    return KW_PENDING;
  }

  const AuthenticatorChain::Links links_;
  std::vector<kw_completion> completions_;
  kw_completion* const outer_;
  size_t index_ = 0;
};

class SealCall final : public ChainedCall {
 public:
  SealCall(AuthenticatorChain::Links links, kw_slice password, kw_credential* out, kw_completion* completion)
      : ChainedCall(std::move(links), completion), password_(password), out_(out) {}

 private:
  int32_t Call(kw_completion* completion) override {
    return link().role->table.seal(link().role->plugin, password_, out_, completion);
  }
  bool TakeAnswer() override { return result_.code != KW_UNIMPLEMENTED; }

  const kw_slice password_;
  kw_credential* const out_;
};

constexpr uint64_t kNsPerMs = 1'000'000;
// An authenticator of tokens may wait for its issuer's keys for minutes, within limits of its own.
constexpr uint64_t kTokenTimeoutNs = 300'000'000'000;
// etcdctl waits two seconds for a login.
constexpr uint64_t kRootBypassNs = 1'000'000'000;
constexpr uint64_t kSessionLifetimeDefaultNs = 3'600'000'000'000;
constexpr uint64_t kSessionHoldsNs = 10'000'000'000;
// Proxies commonly limit a header to 8 KiB.
constexpr size_t kLongSessionBytesMax = 8000;
constexpr char kNotCaughtUp[] =
    "this member has not caught up with the cluster's identity rules since it started. Try again, or "
    "use another member";

bool IsLoginSession(const kw_evidence& evidence) {
  return evidence.kind == KW_EVIDENCE_TOKEN && ToView(evidence.primary).starts_with(kLoginSessionPrefix);
}

// Returns the first groups, for the reason of a refusal.
std::string ShowGroups(const std::vector<std::string>& groups) {
  constexpr size_t kShownBytesMax = 100;
  std::string shown;
  for (const std::string& group : groups) {
    if (!shown.empty()) shown.append(", ");
    if (shown.size() + group.size() > kShownBytesMax) return shown.append("...");
    absl::StrAppend(&shown, "\"", group, "\"");
  }
  return shown;
}

class AuthenticationCall final : public ChainedCall {
 public:
  struct Arguments {
    kw_evidence evidence = {};
    size_t token_links = 0;  // So many of the first authenticators get the password as a token.
    kw_principal* maybe_principal = nullptr;  // Exactly one of these two is set.
    kw_client* maybe_client = nullptr;
    RefusalLog* refusals = nullptr;
    CallerGroups* caller_groups = nullptr;
    Clock* maybe_clock = nullptr;
    bool are_rules_current = true;  // When the call began.
    bool has_verifier = false;  // The first authenticator only verifies the certificate, and names no user.
  };

  AuthenticationCall(AuthenticatorChain::Links links, const Arguments& arguments, kw_completion* completion)
      : ChainedCall(std::move(links), completion), arguments_(arguments) {}

 private:
  bool is_password_a_token() const { return index() < arguments_.token_links; }
  bool is_login() const { return evidence_.kind == KW_EVIDENCE_PASSWORD && link().Has(KW_AUTH_LOGIN); }
  bool is_session() const { return link().Has(KW_AUTH_LOGIN) && IsLoginSession(arguments_.evidence); }
  // A directory that hangs must not lock out the stored root user, even if its plugin is asked first.
  bool may_bypass_directory() const {
    return evidence_.kind == KW_EVIDENCE_PASSWORD && link().Has(KW_AUTH_EXTERNAL) && remaining() != 0 &&
           ToView(evidence_.primary) == "root" && evidence_.sealed.len != 0;
  }
  std::string session_source() const { return link().plugin_id + '\0' + link().mapping.name_prefix(); }
  uint64_t ReadWallMs() const {
    return arguments_.maybe_clock == nullptr ? 0 : arguments_.maybe_clock->WallNs() / kNsPerMs;
  }

  int32_t Call(kw_completion* completion) override {
    evidence_ = arguments_.evidence;
    evidence_.remaining = remaining();
    if (is_password_a_token()) {
      evidence_.kind = KW_EVIDENCE_TOKEN;
      evidence_.primary = std::exchange(evidence_.secondary, {});
      evidence_.sealed = {};
    }
    identity_ = {};
    if (is_session()) return ReadSession(completion);
    if (const char* const reason = is_login() ? FindReasonToWithhold() : nullptr) {
      return kw_refuse(completion, KW_NOT_FOUND, reason);
    }
    // Until it has caught up, a member may not know that this name belongs to a stored user.
    if (is_login() && !arguments_.are_rules_current) {
      return kw_refuse(completion, KW_UNAVAILABLE, kNotCaughtUp);
    }
    uint64_t timeout_ns = evidence_.kind == KW_EVIDENCE_PASSWORD ? link().login_timeout_ns : kTokenTimeoutNs;
    if (may_bypass_directory()) timeout_ns = kRootBypassNs;
    return link().runner->Ask(evidence_, timeout_ns, FindDepartureWriter(), &identity_, completion);
  }

  // Returns why a login plugin must not see this password, or NULL.
  const char* FindReasonToWithhold() const {
    if (evidence_.sealed.len != 0) return "other: the name belongs to a stored user with a password";
    // LDAP servers take an empty password for an anonymous bind, and report success.
    if (evidence_.primary.len == 0 || evidence_.secondary.len == 0)
      return "other: the name or password is empty";
    if (arguments_.maybe_client == nullptr) return "other: this port does not support external identities";
    if (evidence_.token_key.len == 0) return "other: the cluster has not generated its token key yet";
    return nullptr;
  }

  int32_t ReadSession(kw_completion* completion) {
    std::optional<LoginSession> session =
        DecodeLoginSession(ToView(evidence_.primary), session_source(), ToView(evidence_.token_key));
    if (!session) {
      return kw_refuse(completion, KW_NOT_FOUND,
                       "other: the session is damaged, or belongs to another cluster, plugin or name_prefix");
    }
    const uint64_t now_ms = ReadWallMs();
    const uint64_t end_ms =
        std::min(session->expires_ms, session->issued_ms + link().session_lifetime_max_ns / kNsPerMs);
    if (now_ms >= end_ms) return kw_refuse(completion, KW_UNAUTHENTICATED, "expired: the session has ended");
    identity_ = {.is_external = true,
                 .name = std::move(session->name),
                 .groups = std::move(session->groups),
                 .has_all_groups = session->has_all_groups,
                 .holds_ns = kSessionHoldsNs,
                 .lifetime_ns = (end_ms - now_ms) * kNsPerMs};
    return KW_OK;
  }

  // Returns false if the token is too long even with only the groups that have a rule.
  bool IssueSession() {
    const uint64_t wanted_ns = identity_.lifetime_ns == 0 ? kSessionLifetimeDefaultNs : identity_.lifetime_ns;
    identity_.lifetime_ns = std::min(wanted_ns, link().session_lifetime_max_ns);
    const uint64_t now_ms = ReadWallMs();
    const size_t bytes_max =
        FindLongSessionWriter() == nullptr ? sizeof(kw_credential::text) : kLongSessionBytesMax;
    const auto encode = [&] {
      identity_.session = EncodeLoginSession({now_ms, now_ms + identity_.lifetime_ns / kNsPerMs,
                                              identity_.has_all_groups, identity_.name, identity_.groups},
                                             session_source(), ToView(evidence_.token_key));
      return identity_.session.size() <= bytes_max;
    };
    if (encode()) return true;
    identity_.has_all_groups = false;
    std::erase_if(identity_.groups,
                  [&](const std::string& group) { return !link().mapping.HasRuleForGroup(group); });
    return encode();
  }

  const kw_writer* FindLongSessionWriter() const {
    const kw_client* const client = arguments_.maybe_client;
    return client != nullptr && client->size > offsetof(kw_client, long_session) ? client->long_session
                                                                                 : nullptr;
  }

  // Returns the writer that tells whether the client has left, or NULL if the API plugin does not support that.
  const kw_writer* FindDepartureWriter() const {
    const kw_writer* const writer = FindLongSessionWriter();
    return writer != nullptr && (arguments_.maybe_client->flags & KW_CLIENT_TELLS_DEPARTURE) != 0 ? writer
                                                                                                  : nullptr;
  }

  bool HasClientLeft() const {
    const kw_writer* const writer = FindDepartureWriter();
    return writer != nullptr && writer->write(writer->self, {}) == KW_CANCELLED;
  }

  // The supplier of the TLS material need not find a name in a valid certificate, because another plugin may.
  bool TakeVerification() {
    if (result_.code == KW_OK || (result_.code == KW_NOT_FOUND && link().Has(KW_AUTH_CHAINS))) return false;
    if (result_.code != KW_UNAUTHENTICATED) return TakeFailure();
    return !absl::StartsWith(result_.text, "no_identity:");  // keyway/authenticator.h defines this prefix.
  }

  bool TakeAnswer() override {
    if (arguments_.has_verifier && index() == 0) return TakeVerification();
    if (result_.code == KW_OK) return AcceptIdentity();
    const bool chains = link().Has(KW_AUTH_CHAINS);
    const bool is_foreign = chains && result_.code == KW_NOT_FOUND;
    if (!is_foreign && result_.code != KW_UNAUTHENTICATED) return TakeFailure();
    // Other authenticators count their own refusals.
    if (!is_foreign && (is_login() || is_session())) CountRefusal();
    // The last authenticator may refuse foreign evidence instead of passing it on, so its reason alone can mislead.
    if (chains && !is_foreign && (remaining() != 0 || result_.detail == KW_DETAIL_REASON_IS_PUBLIC)) {
      LogRefusal(link().plugin_id, result_.text);
      return true;
    }
    // It is not known which authenticator the client meant, so the log gets the reason of each.
    absl::StrAppend(&plugins_, plugins_.empty() ? "" : ",", link().plugin_id);
    absl::StrAppend(&reasons_, reasons_.empty() ? "" : "; ",
                    result_.text[0] == '\0' ? "other: no reason given" : result_.text,
                    is_password_a_token() ? " (the password was tried as a token)" : "");
    if (remaining() != 0) return false;
    result_.code = KW_UNAUTHENTICATED;
    if (is_foreign) CountRefusal();
    LogRefusal(plugins_, reasons_);
    return true;
  }

  // The authenticator could not decide. The reason may name internal hosts, so only the log gets it.
  bool TakeFailure() {
    if (result_.code == KW_CANCELLED && HasClientLeft()) return true;
    const bool is_timeout = result_.code == KW_DEADLINE_EXCEEDED;
    if (is_timeout && may_bypass_directory()) return false;
    if (!is_login() && result_.code == KW_UNAVAILABLE && link().Has(KW_AUTH_EXTERNAL) &&
        arguments_.are_rules_current)
      arguments_.refusals->CountFailure(link().plugin_id,
                                        false);  // The service that verifies tokens is down.
    if (!is_timeout && (!is_login() || !arguments_.are_rules_current)) return true;
    arguments_.refusals->CountFailure(link().plugin_id, is_timeout);
    LogRefusal(link().plugin_id, absl::StrCat("unavailable: ", result_.text));
    if (result_.code == KW_RESOURCE_EXHAUSTED) return true;
    const std::string text =
        absl::StrCat("cannot check the credentials now: the plugin ", link().plugin_id,
                     is_timeout ? " did not answer in time" : " failed", ". The member's log has the reason");
    kw_fail(&result_, KW_UNAVAILABLE, text.c_str());
    return true;
  }

  bool AcceptIdentity() {
    if (identity_.is_expired) return RefuseIdentity("expired: the credential's lifetime has ended");
    if (link().is_suspended) {
      return RefuseIdentity(
          "other: this member cannot apply a cluster setting of the authenticator. An administrator can find "
          "it with `keywayctl settings list`");
    }
    const std::string& name = identity_.name;
    if (!identity_.is_external) return WriteResult(name.empty() ? KW_CALLER_ANONYMOUS : KW_CALLER_USER, name);
    if (arguments_.maybe_client == nullptr) {
      return RefuseIdentity("other: this port does not support external identities");
    }
    if (name.empty() || name.find('\0') != std::string::npos) {
      return RefuseIdentity("no_identity: the name is empty or contains a zero byte");
    }
    // Such a name would match the rules of the longer name whose digest it quotes.
    if (is_login() && absl::StrContains(name, "#sha256:")) {
      return RefuseIdentity("no_identity: the name contains #sha256:");
    }
    // A certificate is checked once per connection, so its client could not retry.
    if (!arguments_.are_rules_current && !is_certificate()) {
      kw_fail(&result_, KW_UNAVAILABLE, kNotCaughtUp);
      return true;
    }
    std::string caller = link().mapping.EncodeCaller(name, identity_.groups);
    if (caller.empty()) {
      const char* const none = link().Has(KW_AUTH_LOGIN) ? "it has none" : "it has none; check groups_claim";
      return RefuseIdentity(
          absl::StrCat("no_identity: no rule in group_roles, name_roles or name_users matches \"", name,
                       "\" or its groups: ", identity_.groups.empty() ? none : ShowGroups(identity_.groups)));
    }
    if (is_login() && !IssueSession()) {
      return RefuseIdentity(
          "other: the name and the mapped groups do not fit into a session; map fewer groups");
    }
    if (evidence_.kind == KW_EVIDENCE_PASSWORD && identity_.session.empty()) {
      return RefuseIdentity(
          identity_.is_session_too_long
              ? "other: the authenticator's session token is longer than 2040 bytes. With "
                "login(), the host issues sessions with many groups"
              : "other: the authenticator returned an external identity without a session token");
    }
    arguments_.caller_groups->Attach(std::move(identity_.groups), identity_.has_all_groups, &caller);
    if (caller.size() > KW_CLIENT_NAME_BYTES_MAX) {
      return RefuseIdentity(absl::StrCat("other: the name and roles of the identity take ", caller.size(),
                                         " bytes, and the limit is 4096; map fewer roles"));
    }
    identity_.shown_at = 0;
    return WriteResult(KW_CALLER_EXTERNAL, caller);
  }

  bool WriteResult(uint32_t caller_kind, std::string_view name) {
    if (kw_principal* const out = arguments_.maybe_principal; out != nullptr) {
      out->len = static_cast<uint32_t>(name.copy(out->name, sizeof out->name));
      out->shown_at = identity_.shown_at;
      out->holds_ns = CalculateHoldNs();
      return true;
    }
    kw_client* const out = arguments_.maybe_client;
    const std::string& session = identity_.session;
    out->flags = is_password_a_token() && session.empty() ? uint32_t{KW_CLIENT_PASSWORD_IS_TOKEN} : 0;
    out->kind = caller_kind;
    out->len = static_cast<uint32_t>(name.copy(out->name, sizeof out->name));
    out->shown_at = identity_.shown_at;
    out->holds_ns = CalculateHoldNs();
    out->lifetime_ns = identity_.lifetime_ns;
    out->session.size = sizeof out->session;
    if (session.size() <= sizeof out->session.text) {
      out->session.len = static_cast<uint32_t>(session.copy(out->session.text, session.size()));
    } else {
      result_.code = out->long_session->write(out->long_session->self, ToSlice(session));
    }
    return true;
  }

  uint64_t CalculateHoldNs() const {
    return identity_.lifetime_ns == 0 ? identity_.holds_ns
                                      : std::min(identity_.holds_ns, identity_.lifetime_ns);
  }

  // The client has proven who it is, so it may see the reason.
  bool RefuseIdentity(const std::string& reason) {
    kw_fail(&result_, KW_UNAUTHENTICATED, reason.c_str());
    result_.detail = KW_DETAIL_REASON_IS_PUBLIC;
    CountRefusal();
    LogRefusal(link().plugin_id, reason);
    return true;
  }

  // The plugin that runs the TLS handshake logs and counts refused certificates.
  bool is_certificate() const { return arguments_.evidence.kind == KW_EVIDENCE_X509; }
  std::string_view evidence_name() const {
    return arguments_.evidence.kind == KW_EVIDENCE_PASSWORD ? "password" : "token";
  }
  void CountRefusal() const {
    if (!is_certificate()) arguments_.refusals->Count(evidence_name());
  }
  void LogRefusal(std::string_view plugin, std::string_view reason) const {
    if (!is_certificate())
      arguments_.refusals->Write({evidence_name(), plugin, ToView(evidence_.address), reason});
  }

  const Arguments arguments_;
  // The argument and the result of the authenticator that is being asked.
  kw_evidence evidence_ = {};
  ProvenIdentity identity_;
  // The authenticators that have passed the evidence on, and their reasons.
  std::string plugins_, reasons_;
};

// Copies the fields that the caller sets. The chain sets the others.
kw_evidence CompleteEvidence(const kw_evidence& given) {
  kw_evidence evidence = {};
  std::memcpy(&evidence, &given, offsetof(kw_evidence, remaining));
  evidence.size = sizeof evidence;
  return evidence;
}

}  // namespace

void AuthenticatorLink::ReadOptions(const Options& options) {
  std::vector<ConfigError> errors;
  if (Has(KW_AUTH_EXTERNAL)) mapping = IdentityMapping::Read(options, "", &errors);
  if (!Has(KW_AUTH_LOGIN)) return;
  const auto read_duration = [&](const char* key, uint64_t* out_ns) {
    const Option* const option = options.Find(key);
    uint64_t ms = 0;
    if (option == nullptr || option->values.empty() || !absl::SimpleAtoi(option->values[0], &ms)) return;
    if (ms != 0) *out_ns = ms * kNsPerMs;
  };
  read_duration("login_timeout", &login_timeout_ns);
  read_duration("session_lifetime_max", &session_lifetime_max_ns);
}

void AuthenticatorChain::Add(const Role<kw_authenticator>* role, std::string plugin_id,
                             const Options& options, const RefusalLog::Dependencies& dependencies) {
  AuthenticatorLink link = {.role = role,
                            .plugin_id = std::move(plugin_id),
                            .runner = std::make_shared<AuthenticatorRunner>(*role, dependencies.maybe_clock)};
  link.ReadOptions(options);
  const std::lock_guard lock(mutex_);
  if (refusals_ == nullptr) {
    refusals_ = std::make_unique<RefusalLog>(dependencies);
    maybe_clock_ = dependencies.maybe_clock;
  }
  links_.push_back(std::make_shared<const AuthenticatorLink>(std::move(link)));
}

void AuthenticatorChain::Interrupt() {
  for (const auto& link : Select(0)) link->runner->Interrupt();
}

bool AuthenticatorChain::Remove(const Role<kw_authenticator>* role) {
  std::shared_ptr<AuthenticatorRunner> runner;
  {
    const std::lock_guard lock(mutex_);
    const auto found = std::ranges::find(links_, role, [](const auto& link) { return link->role; });
    if (found == links_.end()) return true;
    runner = (*found)->runner;
    links_.erase(found);
  }
  return runner->Stop();
}

void AuthenticatorChain::SetOptions(const Role<kw_authenticator>* role, const Options& options,
                                    bool is_suspended) {
  const std::lock_guard lock(mutex_);
  for (auto& link : links_) {
    if (link->role != role) continue;
    AuthenticatorLink changed = *link;
    changed.ReadOptions(options);
    changed.is_suspended = is_suspended;
    link = std::make_shared<const AuthenticatorLink>(std::move(changed));
  }
}

void AuthenticatorChain::SetGate(std::function<bool()> are_rules_current) {
  const std::lock_guard lock(mutex_);
  are_rules_current_ = std::move(are_rules_current);
}

bool AuthenticatorChain::SetEndedTokens(const std::map<std::string, std::string>& rules) {
  const std::lock_guard lock(mutex_);
  std::erase_if(ended_tokens_, [&](const std::string& digest) { return !rules.contains(digest); });
  const size_t known_count = ended_tokens_.size();
  for (const auto& [digest, value] : rules) ended_tokens_.insert(digest);
  return ended_tokens_.size() > known_count;
}

bool AuthenticatorChain::IsTokenEnded(kw_slice token) const {
  const std::string digest = Sha256(ToView(token)).Hex();
  const std::lock_guard lock(mutex_);
  return ended_tokens_.contains(digest);
}

bool AuthenticatorChain::AreRulesCurrent() const {
  const std::lock_guard lock(mutex_);
  return !are_rules_current_ || are_rules_current_();
}

AuthenticatorChain::Links AuthenticatorChain::Select(uint32_t caps) const {
  const std::lock_guard lock(mutex_);
  Links selected;
  for (const auto& link : links_) {
    if ((link->role->table.caps & caps) == caps) selected.push_back(link);
  }
  return selected;
}

AuthenticatorChain::Links AuthenticatorChain::SelectFor(const kw_evidence& evidence, bool accepts_external,
                                                        size_t* token_links) const {
  Links links;
  if (IsLoginSession(evidence)) links = Select(KW_AUTH_LOGIN);
  if (!links.empty()) return links;
  const bool is_password = evidence.kind == KW_EVIDENCE_PASSWORD;
  if (is_password && accepts_external) {
    links = Select(KW_KNOWS(KW_EVIDENCE_TOKEN) | KW_AUTH_CHAINS | KW_AUTH_TOKEN_AS_PASSWORD);
  }
  *token_links = links.size();
  for (auto& link : Select(0)) {
    if (link->Has(KW_KNOWS(evidence.kind)) || (is_password && link->Has(KW_AUTH_LOGIN))) {
      links.push_back(std::move(link));
    }
  }
  if (evidence.kind != KW_EVIDENCE_TOKEN) return links;
  // Like their passwords, the tokens of stored users must not reach a directory, and must work while it is down.
  const auto directory =
      std::ranges::find_if(links, [](const auto& link) { return link->Has(KW_AUTH_LOGIN); });
  std::stable_partition(directory, links.end(),
                        [](const auto& link) { return link->Has(KW_KNOWS(KW_EVIDENCE_PASSWORD)); });
  return links;
}

int32_t AuthenticatorChain::Authenticate(const kw_evidence& evidence, kw_principal* out,
                                         kw_completion* completion) {
  out->len = 0;
  return StartAuthentication(evidence, out, nullptr, completion);
}

int32_t AuthenticatorChain::Identify(const kw_evidence& evidence, kw_client* out, kw_completion* completion) {
  if (out->size < offsetof(kw_client, name) + sizeof out->name) return KW_INVALID_ARGUMENT;
  out->kind = KW_CALLER_ANONYMOUS;
  out->flags &= KW_CLIENT_TELLS_DEPARTURE;
  out->len = out->session.len = 0;
  out->shown_at = out->holds_ns = out->lifetime_ns = 0;
  return StartAuthentication(evidence, nullptr, out, completion);
}

int32_t AuthenticatorChain::StartAuthentication(const kw_evidence& evidence, kw_principal* maybe_principal,
                                                kw_client* maybe_client, kw_completion* completion) {
  if (evidence.kind == 0 || evidence.kind >= KW_EVIDENCE_END) return KW_UNIMPLEMENTED;
  // No authenticator sees such a token, because that would count as a use, and the token would outlive its rule.
  if (evidence.kind == KW_EVIDENCE_TOKEN && IsTokenEnded(evidence.primary)) {
    return kw_refuse(completion, KW_UNAUTHENTICATED, "revoked: the user has logged out");
  }
  const bool are_rules_current = AreRulesCurrent();  // Before Select() copies the rules.
  size_t token_links = 0;
  Links links = SelectFor(evidence, maybe_client != nullptr, &token_links);
  if (links.empty()) return evidence.kind == KW_EVIDENCE_X509 ? KW_OK : KW_UNIMPLEMENTED;
  // Only the supplier of the TLS material knows the CAs, CRLs and allow lists, so no other plugin may bypass it.
  const bool has_verifier = evidence.kind == KW_EVIDENCE_X509 && links.size() > 1;
  if (has_verifier) links.insert(links.begin(), links.back());
  const AuthenticationCall::Arguments arguments = {CompleteEvidence(evidence),
                                                   token_links,
                                                   maybe_principal,
                                                   maybe_client,
                                                   refusals_.get(),
                                                   &caller_groups_,
                                                   maybe_clock_,
                                                   are_rules_current,
                                                   has_verifier};
  return (new AuthenticationCall(std::move(links), arguments, completion))->Start();
}

int32_t AuthenticatorChain::GetTls(const char* role, kw_tls** out, kw_error* error) const {
  const Links links = Select(KW_KNOWS(KW_EVIDENCE_X509));
  *out = nullptr;
  return links.empty() ? KW_OK : links.back()->role->table.tls(links.back()->role->plugin, role, out, error);
}

int32_t AuthenticatorChain::Seal(kw_slice password, kw_credential* out, kw_completion* completion) const {
  Links links = Select(KW_KNOWS(KW_EVIDENCE_PASSWORD));
  if (links.empty()) return KW_UNIMPLEMENTED;
  return (new SealCall(std::move(links), password, out, completion))->Start();
}

int32_t AuthenticatorChain::IssueToken(const kw_principal* principal, kw_slice token_key, kw_credential* out,
                                       kw_error* error) const {
  // If no authenticator issues a token, the last FAILED_PRECONDITION says more than an UNIMPLEMENTED.
  kw_error failure = {};
  kw_fail(&failure, KW_UNIMPLEMENTED,
          "no authenticator of this node issues tokens. Add an [[auth]] section with plugin = "
          "\"auth-password\".");
  for (const auto& link : Select(KW_KNOWS(KW_EVIDENCE_TOKEN))) {
    kw_error own = {};
    own.size = sizeof own;
    own.code = link->role->table.issue_token(link->role->plugin, principal, token_key, out, &own);
    if (own.code == KW_OK) return KW_OK;
    if (own.code != KW_UNIMPLEMENTED) failure = own;
    if (own.code != KW_UNIMPLEMENTED && own.code != KW_FAILED_PRECONDITION) break;
  }
  failure.size = sizeof failure;
  if (error != nullptr) *error = failure;
  return failure.code;
}

}  // namespace keyway
