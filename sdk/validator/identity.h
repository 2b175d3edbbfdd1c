// SPDX-License-Identifier: Apache-2.0
//
// An authenticator of any plugin, asked over the C ABI as the kernel does, with C++ values.
#pragma once

#include <algorithm>
#include <string>
#include <string_view>
#include <vector>

#include "keyway/authenticator.h"
#include "running.h"
#include "store.h"

namespace keyway::validator {

struct LoginAnswer {
  int32_t code = KW_OK;
  std::string error, name;
  std::vector<std::string> groups;
};

class Identity {
 public:
  int32_t Start(const kw_descriptor& descriptor, const std::vector<kw_config_item>& items = {}) {
    const int32_t code = running.Start(descriptor, items);
    if (code == KW_OK) table = TableOf<kw_authenticator>(running.plugin, KW_AUTHENTICATOR);
    if (Has(KW_AUTH_LOGIN)) table.caps |= KW_AUTH_CHAINS | KW_AUTH_EXTERNAL;
    return code;
  }
  // What it knows can be asked without a start.
  static bool KnowsCertificatesAlone(const kw_descriptor& descriptor, bool* maybe_chains = nullptr) {
    Identity identity;
    kw_plugin* plugin = nullptr;
    if (descriptor.create(identity.running.host.get(), nullptr, 0, &plugin, &identity.running.error) != KW_OK)
      return false;
    identity.table = TableOf<kw_authenticator>(plugin, KW_AUTHENTICATOR);
    plugin->destroy(plugin);
    if (maybe_chains != nullptr) *maybe_chains = identity.Has(KW_AUTH_CHAINS);
    return identity.KnowsCertificatesAlone();
  }
  bool Knows(uint32_t kind) const {
    return table.caps == 0 ? kind == KW_EVIDENCE_X509 : (table.caps & KW_KNOWS(kind)) != 0;
  }
  // Such a one is of no use without encryption.
  bool KnowsCertificatesAlone() const {
    return !Knows(KW_EVIDENCE_PASSWORD) && !Knows(KW_EVIDENCE_TOKEN) && !Has(KW_AUTH_LOGIN);
  }
  // Calls login(). Any thread may call this.
  LoginAnswer LogIn(std::string_view name, std::string_view password) const {
    LoginAnswer answer;
    const kw_writer name_writer = {&answer.name, &Identity::AppendText};
    const kw_writer group_writer = {&answer.groups, &Identity::AddGroup};
    const kw_login login = {sizeof login, 0, Slice(name), Slice(password), Slice("127.0.0.1:40312"), kLoginTimeoutNs};
    kw_login_result result = {sizeof result, 0, &name_writer, &group_writer, 0};
    kw_error error = NoError();
    answer.code = table.login(running.plugin, &login, &result, &error);
    answer.error = error.text;
    return answer;
  }
  int32_t Ask(uint32_t kind, std::string_view primary, std::string_view secondary = {},
              std::string_view sealed = {}) {
    kw_evidence evidence = {};
    evidence.size = sizeof evidence;
    evidence.kind = kind;
    evidence.role = Slice("client");
    evidence.primary = Slice(primary);
    evidence.secondary = Slice(secondary);
    evidence.address = Slice("127.0.0.1:40312");
    evidence.sealed = Slice(sealed);
    evidence.token_key = Slice(kTokenKey);
    evidence.remaining = remaining;
    principal = {};
    principal.size = sizeof principal;
    groups.clear();
    session.clear();
    principal.groups = &group_writer_;
    principal.session = &session_writer_;
    Waiter waiter;
    return waiter.Wait(table.authenticate(running.plugin, &evidence, &principal, waiter.completion()));
  }
  bool Has(uint32_t cap) const { return (table.caps & cap) != 0; }
  // Returns whether `code` denies access, by a refusal or by passing the evidence on.
  bool IsDenial(int32_t code) const {
    return code == KW_UNAUTHENTICATED || (code == KW_NOT_FOUND && Has(KW_AUTH_CHAINS));
  }
  // Whom the last answer names.
  std::string Name() const {
    return {principal.name, std::min<size_t>(principal.len, sizeof principal.name)};
  }
  int32_t Seal(std::string_view password, std::string* out) {
    kw_credential sealed = {};
    sealed.size = sizeof sealed;
    Waiter waiter;
    const int32_t code =
        waiter.Wait(table.seal(running.plugin, Slice(password), &sealed, waiter.completion()));
    out->assign(sealed.text, std::min<size_t>(sealed.len, sizeof sealed.text));
    return code;
  }
  int32_t Issue(std::string_view name, std::string* out) {
    kw_principal whom = {};
    whom.size = sizeof whom;
    whom.len = static_cast<uint32_t>(name.copy(whom.name, sizeof whom.name));
    whom.shown_at = 17;
    kw_credential token = {};
    token.size = sizeof token;
    kw_error error = NoError();
    const int32_t code = table.issue_token(running.plugin, &whom, Slice(kTokenKey), &token, &error);
    out->assign(token.text, std::min<size_t>(token.len, sizeof token.text));
    return code;
  }

  Running running;
  kw_authenticator table = {};
  kw_principal principal = {};
  // Of the last answer.
  std::vector<std::string> groups;
  std::string session;
  uint64_t remaining = 0;  // The number of authenticators that the plugin is told follow it.

 private:
  static int32_t AddGroup(void* list, kw_slice group) {
    static_cast<std::vector<std::string>*>(list)->emplace_back(View(group));
    return KW_OK;
  }
  static int32_t AppendText(void* text, kw_slice bytes) {
    static_cast<std::string*>(text)->append(View(bytes));
    return KW_OK;
  }

  const kw_writer group_writer_ = {&groups, &Identity::AddGroup};
  const kw_writer session_writer_ = {&session, &Identity::AppendText};
  static constexpr uint64_t kLoginTimeoutNs = 10'000'000'000;
  static constexpr std::string_view kTokenKey = "0123456789abcdef0123456789abcdef";
};

}  // namespace keyway::validator
