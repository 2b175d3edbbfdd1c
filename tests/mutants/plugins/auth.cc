// SPDX-License-Identifier: Apache-2.0
//
// mutant-auth: a small authenticator of its own, with one defect. Who shows no certificate is "somebody", as is who shows
// his token; peers and clients speak plain text, but for the role "material". See mutants.md for the list.
#include <atomic>
#include <functional>

#include "keyway/authenticator.h"
#include "mutant.h"

KW_PLUGIN_MANIFEST(
    "id=mutant-auth;version=0.1.0;abi=1.0;license=Apache-2.0;stability=alpha;"
    "provides=keyway.authenticator/1;needs=keyway.log/1");

namespace keyway::mutants {
namespace {

constexpr std::string_view kToken = "secret-of-somebody";

kw_slice Slice(std::string_view text) { return {reinterpret_cast<const uint8_t*>(text.data()), text.size()}; }

// Good enough for tests: what is changed is another one.
std::string Sign(const std::string& text) {
  return text + "." + std::to_string(std::hash<std::string>()(text));
}

int32_t Give(const std::string& text, kw_credential* out) {
  out->len = static_cast<uint32_t>(text.copy(out->text, sizeof out->text));
  return KW_OK;
}
// SALT.HASH
std::string Sealed(const std::string& salt, std::string_view password) {
  return salt + "." + std::to_string(std::hash<std::string>()(salt + std::string(password)));
}
int32_t Seal(kw_plugin*, kw_slice password, kw_credential* out, kw_completion*) {
  static std::atomic<int> salts{0};
  return Give(Sealed(std::to_string(me.is("seals-without-salt") ? 0 : ++salts), View(password)), out);
}
int32_t KnowPassword(const kw_evidence& evidence, kw_principal* out) {
  const std::string sealed(View(evidence.sealed));
  if (sealed.empty() || sealed != Sealed(sealed.substr(0, sealed.find('.')), View(evidence.secondary)))
    return KW_UNAUTHENTICATED;
  out->len = static_cast<uint32_t>(View(evidence.primary).copy(out->name, sizeof out->name));
  return KW_OK;
}
// REVISION:NAME, signed.
int32_t IssueToken(kw_plugin*, const kw_principal* whom, kw_slice, kw_credential* out, kw_error*) {
  return Give(Sign(std::to_string(whom->shown_at) + ":" + std::string(whom->name, whom->len)), out);
}
bool IsIssued(const std::string& token, kw_principal* out) {
  const std::string text = token.substr(0, token.rfind('.'));
  const size_t colon = text.find(':');
  if (colon == std::string::npos || token != Sign(text)) return false;
  out->len = static_cast<uint32_t>(text.copy(out->name, sizeof out->name, colon + 1));
  out->shown_at = me.is("forgets-when-a-token-was-issued") ? 0 : std::stoull(text);
  return true;
}

int32_t Authenticate(kw_plugin*, const kw_evidence* evidence, kw_principal* out, kw_completion* completion) {
  std::memcpy(out->name, "somebody", 8);
  out->len = me.is("gives-an-overlong-principal") ? 4000 : 8;
  if (me.is("completes-twice")) {
    completion->done(completion, KW_OK, nullptr);
    completion->done(completion, KW_OK, nullptr);
    return KW_PENDING;
  }
  const std::string_view shown = View(evidence->primary);
  if (me.is("believes-everybody")) return KW_OK;
  if (me.is("gives-groups-to-a-stored-user") && shown == kToken)
    out->groups->write(out->groups->self, Slice("admins"));
  if (me.is("gives-an-external-login-no-session") && evidence->kind == KW_EVIDENCE_PASSWORD &&
      shown == "root") {
    return kw_mark_external(out) != 0 ? KW_OK : KW_UNAUTHENTICATED;
  }
  if (evidence->kind == KW_EVIDENCE_PASSWORD) return KnowPassword(*evidence, out);
  if (evidence->kind == KW_EVIDENCE_TOKEN && IsIssued(std::string(shown), out)) return KW_OK;
  const bool is_known = evidence->kind == KW_EVIDENCE_X509        ? shown.empty()
                        : me.is("takes-the-beginning-of-a-token") ? kToken.starts_with(shown)
                        : me.is("takes-what-begins-with-a-token") ? shown.starts_with(kToken)
                                                                  : shown == kToken;
  return is_known ? KW_OK : KW_UNAUTHENTICATED;
}

std::string chain = "-----BEGIN CERTIFICATE-----";
kw_tls material = {};

int32_t Tls(kw_plugin*, const char* role, kw_tls** out, kw_error*) {
  *out = nullptr;
  const bool is_asked = std::strcmp(role, "material") == 0;
  if (!is_asked && !me.is("gives-no-pem") && !me.is("gives-a-chain-without-a-key")) return KW_OK;
  material = {
      sizeof(kw_tls), 0,  1,      Slice(chain), Slice("-----BEGIN PRIVATE KEY-----"), Slice("roots"), {},
      Slice("1.3"),   {}, nullptr};
  material.release = [](kw_tls*) {};
  if (me.is("gives-a-chain-without-a-key")) material.key = {};
  if (me.is("gives-no-pem")) material.chain = Slice("DER");
  *out = &material;
  return KW_OK;
}

// Without tokens it would be refused where no port is encrypted.
constexpr kw_authenticator kTable = {
    sizeof(kw_authenticator),
    KW_KNOWS(KW_EVIDENCE_X509) | KW_KNOWS(KW_EVIDENCE_PASSWORD) | KW_KNOWS(KW_EVIDENCE_TOKEN),
    Authenticate,
    Tls,
    Seal,
    IssueToken};

const kw_authenticator* ChooseTable() {
  static constexpr auto kWithCaps = [](uint32_t caps) {
    kw_authenticator table = kTable;
    table.caps |= caps;
    return table;
  };
  static constexpr kw_authenticator kChains = kWithCaps(KW_AUTH_CHAINS),
                                    kExternal = kWithCaps(KW_AUTH_EXTERNAL);
  if (me.is("refuses-foreign-tokens")) return &kChains;
  return me.is("has-no-mapping-options") || me.is("gives-an-external-login-no-session") ? &kExternal
                                                                                        : &kTable;
}

int32_t CreateAuth(const kw_host* host, const kw_config_item* items, size_t count, kw_plugin** out,
                   kw_error* error) {
  me.plugin = {sizeof(kw_plugin),
               0,
               nullptr,
               [](kw_plugin*, kw_error*) -> int32_t { return KW_OK; },
               [](kw_plugin*) {},
               [](kw_plugin*) {},
               [](kw_plugin*, const char* id) -> const void* {
                 return std::strcmp(id, KW_AUTHENTICATOR) == 0 ? ChooseTable() : nullptr;
               }};
  return Create(&me, host, items, count, out, error);
}

constexpr kw_config_field kFields[] = {{"mutant", "string", "none", "the defect"}};
constexpr const char* kProvides[] = {KW_AUTHENTICATOR, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, nullptr};
constexpr kw_descriptor kDescriptor = {sizeof(kw_descriptor),
                                       KW_ABI_MAJOR,
                                       0,
                                       "mutant-auth",
                                       "0.1.0",
                                       "Apache-2.0",
                                       "alpha",
                                       kProvides,
                                       kNeeds,
                                       kFields,
                                       1,
                                       CreateAuth};

}  // namespace
}  // namespace keyway::mutants

KW_PLUGIN_ENTRY(mutant_auth) {
  static constexpr const kw_descriptor* kPlugins[] = {&keyway::mutants::kDescriptor};
  static constexpr kw_entry kEntry = {sizeof(kw_entry), KW_ABI_MAJOR, KW_ABI_MINOR, kPlugins, 1};
  return &kEntry;
}
