// SPDX-License-Identifier: Apache-2.0
//
// What keyway.authenticator/1 promises for each kind of evidence that the plugin knows.
#include <algorithm>
#include <string_view>

#include "identity.h"
#include "subject.h"

namespace keyway::validator {
namespace {

class Authenticator : public ::testing::Test, protected Identity {
 protected:
  void Begin(const kw_descriptor& descriptor) { ASSERT_EQ(Start(descriptor), KW_OK) << running.error.text; }
  void Begin() { Begin(Provider(KW_AUTHENTICATOR)); }
  // Each proves nothing, since it is not what was issued.
  void ExpectNothingButTheWhole(const std::string& token) {
    const std::string others[] = {"",          token.substr(0, 1), token.substr(0, token.size() - 1),
                                  token + "x", token + token,      token + std::string(1, '\0')};
    for (const std::string& other : others) {
      if (other == token) continue;  // It has one character.
      EXPECT_TRUE(IsDenial(Ask(KW_EVIDENCE_TOKEN, other)))
          << "a token of " << token.size() << " bytes, shortened or extended to " << other.size();
    }
    for (size_t at = 0; at < token.size(); at += 1 + token.size() / 16) {
      std::string changed = token;
      changed[at] = changed[at] == 'A' ? 'B' : 'A';
      EXPECT_TRUE(IsDenial(Ask(KW_EVIDENCE_TOKEN, changed))) << "with a changed character at offset " << at;
    }
  }
  void CheckTls(const char* role) {
    kw_tls* tls = nullptr;
    kw_error error = NoError();
    ASSERT_EQ(table.tls(running.plugin, role, &tls, &error), KW_OK) << role << ": " << error.text;
    if (tls == nullptr) return;  // Plain text.
    EXPECT_NE(View(tls->chain).find("-----BEGIN"), std::string::npos)
        << role << ": the chain is not in PEM format";
    EXPECT_NE(View(tls->key).find("-----BEGIN"), std::string::npos)
        << role << ": the key is not in PEM format";
    EXPECT_TRUE(View(tls->min_version) == "1.2" || View(tls->min_version) == "1.3") << View(tls->min_version);
    tls->release(tls);
  }
};

PROMISE(Authenticator, KeepsTheContract,
        "abi.h: the rules for threads, lifetimes, result codes and errors (see RULES.md)") {
  Begin(CheckedProvider(KW_AUTHENTICATOR));
  if (HasFailure()) return;
  std::string text;
  if (Knows(KW_EVIDENCE_X509)) Ask(KW_EVIDENCE_X509, "no certificate");
  if (Knows(KW_EVIDENCE_X509)) Ask(KW_EVIDENCE_X509, "");
  if (Knows(KW_EVIDENCE_X509) && table.tls != nullptr) {
    kw_tls* tls = nullptr;
    kw_error error = NoError();
    if (table.tls(running.plugin, "client-server", &tls, &error) == KW_OK && tls != nullptr)
      tls->release(tls);
  }
  if (Knows(KW_EVIDENCE_PASSWORD)) Ask(KW_EVIDENCE_PASSWORD, "root", "secret");
  if (Knows(KW_EVIDENCE_PASSWORD)) Seal("secret", &text);
  if (Has(KW_AUTH_LOGIN)) LogIn("keyway-unknown-user", "secret");
  if (Knows(KW_EVIDENCE_TOKEN)) Ask(KW_EVIDENCE_TOKEN, "no token");
  if (Knows(KW_EVIDENCE_TOKEN) && !flags.token.empty()) Ask(KW_EVIDENCE_TOKEN, flags.token);
  if (Knows(KW_EVIDENCE_TOKEN)) Issue("root", &text);
}

PROMISE(Authenticator, RefusesWhatProvesNothing,
        "authenticate: returns UNAUTHENTICATED for invalid evidence, or NOT_FOUND with KW_AUTH_CHAINS") {
  Begin();
  if (HasFailure()) return;
  for (const std::string& garbage : {std::string(), std::string("keyway-unknown-user"), std::string(60000, '\xff')}) {
    if (!Has(KW_AUTH_LOGIN)) break;
    // The directory may be unreachable without --login, so any error will do.
    EXPECT_NE(LogIn(garbage, garbage).code, KW_OK) << "a login with " << garbage.size() << " bytes of garbage";
  }
  for (const uint32_t kind : {KW_EVIDENCE_X509, KW_EVIDENCE_PASSWORD, KW_EVIDENCE_TOKEN}) {
    if (!Knows(kind)) continue;
    for (const std::string& garbage :
         {std::string(), std::string("x"), std::string("root\0", 5), std::string(60000, '\xff')}) {
      if (garbage.empty() && kind == KW_EVIDENCE_X509) continue;  // Who has no certificate may have a token.
      EXPECT_TRUE(IsDenial(Ask(kind, garbage, garbage)))
          << "evidence of kind " << kind << ", " << garbage.size() << " bytes of garbage";
    }
  }
}

PROMISE(Authenticator, KnowsAPasswordThatItSealed,
        "seal: the result verifies the password without revealing it") {
  Begin();
  if (HasFailure()) return;
  if (!Knows(KW_EVIDENCE_PASSWORD)) GTEST_SKIP() << "the plugin stores no passwords";
  std::string sealed, again;
  const int32_t code = Seal("correct horse", &sealed);
  if (code == KW_UNIMPLEMENTED && Has(KW_AUTH_CHAINS)) GTEST_SKIP() << "the plugin stores no passwords";
  ASSERT_EQ(code, KW_OK);
  ASSERT_EQ(Seal("correct horse", &again), KW_OK);
  EXPECT_EQ(sealed.find("correct horse"), std::string::npos) << "the sealed password contains the plain text";
  EXPECT_NE(sealed, again) << "equal passwords give equal sealed values: add a salt";
  EXPECT_EQ(Ask(KW_EVIDENCE_PASSWORD, "ada", "correct horse", sealed), KW_OK);
  EXPECT_EQ(Name(), "ada");
  EXPECT_EQ(Ask(KW_EVIDENCE_PASSWORD, "ada", "correct hors", sealed), KW_UNAUTHENTICATED)
      << "a wrong password";
  EXPECT_TRUE(IsDenial(Ask(KW_EVIDENCE_PASSWORD, "ada", "correct horse", ""))) << "a user without a password";
}

PROMISE(Authenticator, KnowsATokenThatItIssued,
        "issue_token: every member accepts the token as `principal`") {
  Begin();
  if (HasFailure()) return;
  if (!Knows(KW_EVIDENCE_TOKEN)) GTEST_SKIP() << "the plugin does not accept tokens";
  std::string token;
  const int32_t code = Issue("ada", &token);
  if (code == KW_FAILED_PRECONDITION || code == KW_UNIMPLEMENTED)
    GTEST_SKIP() << "the plugin issues no tokens with these options";
  ASSERT_EQ(code, KW_OK);
  EXPECT_EQ(Ask(KW_EVIDENCE_TOKEN, token), KW_OK);
  EXPECT_EQ(Name(), "ada");
  EXPECT_EQ(principal.shown_at, 17u);
  ExpectNothingButTheWhole(token);
}

PROMISE(Authenticator, KnowsATokenByAllOfIt, "authenticate: denies a token unless all of it matches") {
  Begin();
  if (HasFailure()) return;
  if (!Knows(KW_EVIDENCE_TOKEN)) GTEST_SKIP() << "the plugin does not accept tokens";
  if (flags.token.empty()) GTEST_SKIP() << "the test needs a valid token: pass --token";
  ASSERT_EQ(Ask(KW_EVIDENCE_TOKEN, flags.token), KW_OK) << "the token from --token";
  ExpectNothingButTheWhole(flags.token);
}

PROMISE(Authenticator, PassesOnForeignTokens,
        "authenticate: passes an unknown token on to the next authenticator of the chain") {
  Begin();
  if (HasFailure()) return;
  if (!Knows(KW_EVIDENCE_TOKEN) || !Has(KW_AUTH_CHAINS)) GTEST_SKIP() << "the plugin does not pass tokens on";
  remaining = 1;
  // The author of a webhook service knows its protocol, and not the C ABI.
  const bool is_webhook = std::string_view(Provider(KW_AUTHENTICATOR).id) == "webhook";
  // The second is a JWT of the issuer https://other.invalid.
  for (const char* token : {"token-of-another-plugin",
                            "eyJhbGciOiJSUzI1NiJ9.eyJpc3MiOiJodHRwczovL290aGVyLmludmFsaWQifQ.c2lnbmF0dXJl"}) {
    const int32_t code = Ask(KW_EVIDENCE_TOKEN, token);
    if (is_webhook && code == KW_UNAUTHENTICATED) {
      FAIL() << "the service refused the unknown token " << token
             << ", so the next [[auth]] section would never see it. For a token that the service did not issue, "
                R"(return {"allow": false, "unknown_token": true})";
    }
    if (is_webhook && code == KW_UNAVAILABLE) {
      FAIL() << "the service gave no valid result for the unknown token " << token
             << R"(. Check that it runs, and that it returns {"allow": false, "unknown_token": true})";
    }
    EXPECT_EQ(code, KW_NOT_FOUND) << "the next authenticator would never see the token " << token
                                  << ": with KW_AUTH_CHAINS, return KW_NOT_FOUND for it";
  }
}

PROMISE(Authenticator, DeclaresItsMappingOptions,
        "KW_AUTH_EXTERNAL: the options include KW_MAPPING_FIELDS, without which the host refuses every "
        "identity") {
  Begin();
  if (HasFailure()) return;
  if (!Has(KW_AUTH_EXTERNAL)) GTEST_SKIP() << "the plugin returns no external identities";
  const kw_descriptor& descriptor = Provider(KW_AUTHENTICATOR);
  EXPECT_TRUE(std::any_of(descriptor.fields, descriptor.fields + descriptor.field_count,
                          [](const kw_config_field& field) {
                            const std::string_view key = field.key;
                            return (key == "group_roles" || key == "name_roles" || key == "name_users") &&
                                   std::string_view(field.type) == "strings";
                          }))
      << "none of the options group_roles, name_roles and name_users has the type \"strings\"";
}

PROMISE(Authenticator, GivesSoundTlsMaterial,
        "tls: returns the chain and key as PEM, or *out == NULL for no encryption") {
  Begin();
  if (HasFailure()) return;
  if (!Knows(KW_EVIDENCE_X509) || table.tls == nullptr)
    GTEST_SKIP() << "the plugin does not accept certificates";
  for (const char* role : {"client-server", "peer-server", "peer-client"}) CheckTls(role);
}

}  // namespace
}  // namespace keyway::validator
