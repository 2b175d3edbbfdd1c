// SPDX-License-Identifier: Apache-2.0
#include "checked_identity.h"

#include <cstddef>
#include <memory>
#include <span>
#include <string_view>
#include <utility>

#include "poison.h"

namespace keyway::check {
namespace {

constexpr Function kAuthenticate{"authenticator.authenticate"};
// The host fails a late completion at its own deadline, and checks passwords on threads that may block.
constexpr Function kAuthenticateTimed{.name = "authenticator.authenticate", .is_timed_by_host = true};
constexpr Function kLogin{.name = "authenticator.login", .is_timed_by_host = true};
constexpr Function kTls{"authenticator.tls"};
constexpr Function kSeal{"authenticator.seal"};
constexpr Function kIssueToken{"authenticator.issue_token"};
constexpr Function kRender{"observer.render"};
constexpr Function kObserve{"request-observer.observe"};
constexpr Function kNeedsAll{"request-observer.needs_all", KW_THREAD_CONTROL};

// Stands between the plugin and a writer of the host, and notes whether the plugin used it.
struct NotingWriter {
  kw_writer outer = {this, &NotingWriter::Write};
  const kw_writer* maybe_inner = nullptr;
  bool is_used = false;

  static int32_t Write(void* context, kw_slice bytes) {
    auto* const self = static_cast<NotingWriter*>(context);
    if (bytes.len != 0) self->is_used = true;  // An empty write only asks whether the client still waits.
    return self->maybe_inner->write(self->maybe_inner->self, bytes);
  }
};

// The principal of one call of authenticate(). It lives until the call has ended.
struct CheckedPrincipal {
  kw_principal* out = nullptr;
  bool is_password = false, may_be_external = false;
  NotingWriter groups, session;

  bool has_external_fields() const {
    return out->size >= offsetof(kw_principal, session) + sizeof out->session;
  }
  void InsertWriters() {
    if (!has_external_fields()) return;
    if (out->groups != nullptr) groups.maybe_inner = std::exchange(out->groups, &groups.outer);
    if (out->session != nullptr) session.maybe_inner = std::exchange(out->session, &session.outer);
  }
  void Finish(const Subject& subject, int32_t code) const {
    if (groups.maybe_inner != nullptr) out->groups = groups.maybe_inner;
    if (session.maybe_inner != nullptr) out->session = session.maybe_inner;
    if (code != KW_OK) return;
    if (out->len > sizeof out->name) {
      subject.Condemn(kAuthenticate.name, "principal-within-bounds",
                      absl::StrCat("returned a principal of ", out->len, " bytes; ", sizeof out->name,
                                   " is the maximum"));
    }
    const bool is_external = has_external_fields() && (out->flags & KW_PRINCIPAL_EXTERNAL) != 0;
    const std::string_view name(out->name, out->len);
    const char* fault = nullptr;
    if (!is_external && groups.is_used) fault = "returned groups without KW_PRINCIPAL_EXTERNAL";
    if (is_external && !may_be_external)
      fault = "returned an external identity without KW_AUTH_EXTERNAL in caps";
    if (is_external && (name.empty() || name.find('\0') != std::string_view::npos)) {
      fault = "returned an external identity whose name is empty or contains a zero byte";
    }
    if (fault != nullptr) subject.Condemn(kAuthenticate.name, "external-identity-declared", fault);
    if (is_external && is_password && !session.is_used) {
      subject.Condemn(kAuthenticate.name, "external-login-has-session",
                      "accepted a password as an external identity, and wrote no session token");
    }
  }
};

void CheckCredential(const Subject& subject, const Function& function, const kw_credential& credential) {
  if (credential.len <= sizeof credential.text) return;
  subject.Condemn(function.name, "credential-within-bounds",
                  absl::StrCat("returned a text of ", credential.len, " bytes; ", sizeof credential.text,
                               " is the maximum"));
}

// Material as the host gets it at level full.
struct KeptMaterial {
  kw_tls outer{};  // First.
  kw_tls* inner = nullptr;
  const Subject* subject = nullptr;
  uint64_t hash = 0;

  static uint64_t Hash(const kw_tls& tls) {
    uint64_t hash = 0;
    for (kw_slice each : {tls.chain, tls.key, tls.roots, tls.crl, tls.min_version, tls.ciphers}) {
      hash = HashOf(each.ptr, each.len, hash);
    }
    return hash;
  }
  static kw_tls* Of(kw_tls* given, const Subject* subject) {
    auto* material = new KeptMaterial{*given, given, subject, Hash(*given)};
    material->outer.size = sizeof(kw_tls);
    material->outer.release = &KeptMaterial::Release;
    return &material->outer;
  }
  static void Release(kw_tls* given) {
    const std::unique_ptr<KeptMaterial> material(reinterpret_cast<KeptMaterial*>(given));
    if (Hash(*material->inner) != material->hash) {
      material->subject->Condemn(kTls.name, "results-keep", "changed TLS material before its release");
    }
    material->inner->release(material->inner);
  }
};

const kw_observed* const* CopyObserved(const Subject& subject, std::span<const kw_observed* const> requests,
                                       PoisonedCopy* copy) {
  size_t bytes = PoisonedCopy::RoundUp(requests.size_bytes());
  for (const kw_observed* request : requests) {
    for (const size_t part : {sizeof *request, request->caller.name.len,
                              request->caller.address.len + request->caller.trace_bytes, request->subject.len,
                              request->role.len, request->setting_value.len,
                              request->touch_count * sizeof(kw_touch)}) {
      bytes += PoisonedCopy::RoundUp(part);
    }
    for (const kw_touch& touch : std::span(request->touches, request->touch_count)) {
      bytes += PoisonedCopy::RoundUp(touch.key.len) + PoisonedCopy::RoundUp(touch.end.len);
    }
  }
  *copy = PoisonedCopy(subject, kObserve, bytes);
  const kw_observed** const copies = copy->Array(requests.data(), requests.size());
  for (size_t i = 0; i < requests.size(); ++i) {
    kw_observed* const request = copy->Array(requests[i], 1);
    for (kw_slice* slice : {&request->caller.name, &request->subject, &request->role, &request->setting_value})
      *slice = copy->Slice(*slice);
    kw_slice& address = request->caller.address;
    address.ptr = copy->Array(address.ptr, address.len + request->caller.trace_bytes);
    kw_touch* const touches = copy->Array(request->touches, request->touch_count);
    for (kw_touch& touch : std::span(touches, request->touch_count)) {
      touch.key = copy->Slice(touch.key);
      touch.end = copy->Slice(touch.end);
    }
    request->touches = touches;
    copies[i] = request;
  }
  return copies;
}

}  // namespace

CheckedAuthenticator::CheckedAuthenticator(const Subject* subject, kw_plugin* inner,
                                           const kw_authenticator& table, Facade* facade)
    : subject_(*subject), inner_(inner), table_(table), outer_(table), pending_(subject) {
  facade->authenticator = this;
  Replace(&outer_.authenticate, &CheckedAuthenticator::Authenticate);
  Replace(&outer_.login, &CheckedAuthenticator::Login);
  Replace(&outer_.tls, &CheckedAuthenticator::Tls);
  Replace(&outer_.seal, &CheckedAuthenticator::Seal);
  Replace(&outer_.issue_token, &CheckedAuthenticator::IssueToken);
}

int32_t CheckedAuthenticator::Authenticate(kw_plugin* plugin, const kw_evidence* evidence, kw_principal* out,
                                           kw_completion* completion) {
  CheckedAuthenticator& self = Self(plugin);
  PendingCall* call = self.pending_.Begin(kAuthenticateTimed, completion);
  auto* const principal = new CheckedPrincipal;
  principal->out = out;
  principal->is_password = evidence->kind == KW_EVIDENCE_PASSWORD;
  principal->may_be_external = (self.table_.caps & (KW_AUTH_EXTERNAL | uint32_t{KW_AUTH_LOGIN})) != 0;
  principal->InsertWriters();
  call->context = principal;
  call->on_done = &CheckedAuthenticator::OnAuthenticated;
  if (self.subject_.is_full()) {
    call->copy = PoisonedCopy(
        self.subject_, kAuthenticate,
        PoisonedCopy::RoundUp(sizeof *evidence) + PoisonedCopy::RoundUp(evidence->role.len) +
            PoisonedCopy::RoundUp(evidence->primary.len) + PoisonedCopy::RoundUp(evidence->secondary.len) +
            PoisonedCopy::RoundUp(evidence->address.len) + PoisonedCopy::RoundUp(evidence->sealed.len) +
            PoisonedCopy::RoundUp(evidence->token_key.len));
    kw_evidence* copied = call->copy.Array(evidence, 1);
    copied->role = call->copy.Slice(evidence->role);
    copied->primary = call->copy.Slice(evidence->primary);
    copied->secondary = call->copy.Slice(evidence->secondary);
    copied->address = call->copy.Slice(evidence->address);
    copied->sealed = call->copy.Slice(evidence->sealed);
    copied->token_key = call->copy.Slice(evidence->token_key);
    evidence = copied;
  }
  const int32_t code = Guarded(self.subject_, principal->is_password ? kAuthenticateTimed : kAuthenticate, [&] {
    return self.table_.authenticate(self.inner_, evidence, out, &call->facade);
  });
  if (code != KW_PENDING) {
    self.pending_.CheckNotFired(*call, code);  // Otherwise done() has freed the principal already.
    OnAuthenticated(call, code);
  }
  return self.pending_.Returned(call, code);
}

void CheckedAuthenticator::OnAuthenticated(PendingCall* call, int32_t code) {
  const std::unique_ptr<CheckedPrincipal> principal(static_cast<CheckedPrincipal*>(call->context));
  principal->Finish(call->owner->subject(), code);
}

int32_t CheckedAuthenticator::Login(kw_plugin* plugin, const kw_login* login, kw_login_result* out,
                                    kw_error* error) {
  CheckedAuthenticator& self = Self(plugin);
  kw_login given = *login;
  PoisonedCopy copy;
  if (self.subject_.is_full()) {
    copy = PoisonedCopy(self.subject_, kLogin,
                        PoisonedCopy::RoundUp(given.name.len) + PoisonedCopy::RoundUp(given.password.len) +
                            PoisonedCopy::RoundUp(given.address.len));
    for (kw_slice* slice : {&given.name, &given.password, &given.address}) *slice = copy.Slice(*slice);
  }
  return CheckedCall(self.subject_, kLogin, error,
                     [&] { return self.table_.login(self.inner_, &given, out, error); });
}

int32_t CheckedAuthenticator::Tls(kw_plugin* plugin, const char* role, kw_tls** out, kw_error* error) {
  CheckedAuthenticator& self = Self(plugin);
  kw_tls* given = nullptr;
  const int32_t code = CheckedCall(self.subject_, kTls, error,
                                   [&] { return self.table_.tls(self.inner_, role, &given, error); });
  if (code != KW_OK) return code;
  *out = given;
  if (given == nullptr) return code;  // Plain text.
  const bool is_sound = given->size >= sizeof(kw_tls) && given->release != nullptr && IsSound(given->chain) &&
                        IsSound(given->key) && IsSound(given->roots) && IsSound(given->crl) &&
                        IsSound(given->min_version) && IsSound(given->ciphers);
  if (!is_sound || (given->chain.len != 0 && given->key.len == 0)) {
    self.subject_.Condemn(kTls.name, "sound-material",
                          absl::StrCat("returned invalid TLS material for the role ", role));
  }
  if (self.subject_.is_full()) *out = KeptMaterial::Of(given, &self.subject_);
  return code;
}

int32_t CheckedAuthenticator::Seal(kw_plugin* plugin, kw_slice password, kw_credential* out,
                                   kw_completion* completion) {
  CheckedAuthenticator& self = Self(plugin);
  PendingCall* call = self.pending_.Begin(kSeal, completion);
  call->context = out;
  call->on_done = &CheckedAuthenticator::OnSealed;
  if (self.subject_.is_full()) {
    call->copy = PoisonedCopy(self.subject_, kSeal, PoisonedCopy::RoundUp(password.len));
    password = call->copy.Slice(password);
  }
  const int32_t code = Guarded(self.subject_, kSeal,
                               [&] { return self.table_.seal(self.inner_, password, out, &call->facade); });
  if (code == KW_OK) CheckCredential(self.subject_, kSeal, *out);
  return self.pending_.Returned(call, code);
}

void CheckedAuthenticator::OnSealed(PendingCall* call, int32_t code) {
  if (code != KW_OK) return;
  CheckCredential(call->owner->subject(), kSeal, *static_cast<const kw_credential*>(call->context));
}

int32_t CheckedAuthenticator::IssueToken(kw_plugin* plugin, const kw_principal* principal, kw_slice token_key,
                                         kw_credential* out, kw_error* error) {
  CheckedAuthenticator& self = Self(plugin);
  const int32_t code = CheckedCall(self.subject_, kIssueToken, error, [&] {
    return self.table_.issue_token(self.inner_, principal, token_key, out, error);
  });
  if (code == KW_OK) CheckCredential(self.subject_, kIssueToken, *out);
  return code;
}

CheckedObserver::CheckedObserver(const Subject* subject, kw_plugin* inner, const kw_observer& table,
                                 Facade* facade)
    : subject_(*subject), inner_(inner), table_(table), outer_(table) {
  facade->observer = this;
  Replace(&outer_.render, &CheckedObserver::Render);
}

int32_t CheckedObserver::Render(kw_plugin* plugin, const kw_sample* samples, size_t sample_count,
                                kw_writer* writer, kw_error* error) {
  CheckedObserver& self = *Facade::Of(plugin).observer;
  return CheckedCall(self.subject_, kRender, error,
                     [&] { return self.table_.render(self.inner_, samples, sample_count, writer, error); });
}

CheckedRequestObserver::CheckedRequestObserver(const Subject* subject, kw_plugin* inner,
                                               const kw_request_observer& table, Facade* facade)
    : subject_(*subject), inner_(inner), table_(table), outer_(table) {
  facade->request_observer = this;
  Replace(&outer_.observe, &CheckedRequestObserver::Observe);
  Replace(&outer_.needs_all, &CheckedRequestObserver::NeedsAll);
}

int32_t CheckedRequestObserver::NeedsAll(kw_plugin* plugin) {
  CheckedRequestObserver& self = *Facade::Of(plugin).request_observer;
  return Guarded(self.subject_, kNeedsAll, [&] { return self.table_.needs_all(self.inner_); });
}

size_t CheckedRequestObserver::Observe(kw_plugin* plugin, const kw_observed* const* requests,
                                       size_t request_count) {
  CheckedRequestObserver& self = *Facade::Of(plugin).request_observer;
  PoisonedCopy copy;
  if (self.subject_.is_full()) requests = CopyObserved(self.subject_, {requests, request_count}, &copy);
  const size_t taken = Guarded(self.subject_, kObserve,
                               [&] { return self.table_.observe(self.inner_, requests, request_count); });
  if (taken <= request_count) return taken;
  self.subject_.Condemn(kObserve.name, "takes-what-is-offered",
                        absl::StrCat("reported accepting ", taken, " requests out of ", request_count));
}

}  // namespace keyway::check
