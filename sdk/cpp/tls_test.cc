// SPDX-License-Identifier: Apache-2.0
//
// The cases that the matrix of tests/compat/chains cannot produce: host names, keys that Go lacks, CRLs, and system policies.
#include "keyway/tls.hpp"

#include <gtest/gtest.h>

#include <string>
#include <tuple>
#include <vector>

#include "keyway/testing/pki.hpp"

namespace keyway::tls {
namespace {

using testing::Certificate;

Verification VerifyAgainst(const std::string& roots, const std::string& lists, X509* leaf,
                           const std::string& intermediates = "", int security_level = 0) {
  const StorePtr store(X509_STORE_new());
  std::string error;
  EXPECT_TRUE(FillStore(store.get(), Slice(roots), Slice(lists), &error)) << error;
  return VerifyChain(store.get(), leaf, ReadCertificates(Slice(intermediates)),
                     {.security_level = security_level});
}

TEST(IsFor, MatchesHostsAsGoDoes) {
  const Certificate ca("ca");
  const std::vector<std::tuple<std::string, std::string, bool>> cases = {
      {"a.example", "A.Example.", true},
      {"a.example.", "a.example", false},
      {"a.example.", "a.example.", true},
      {"*.example", "a.example", true},
      {"*.example", "a.b.example", false},
      {"*.example", "example", false},
      {"*.example", "-a.example", false},
      {"*.example", "a_b.example.", true},
      {"*", "a", false},
      {"n*.example", "node.example", false},
      {"a.*.example", "a.b.example", false},
      {"a.example", ".example", false},
      {"a+b", "A+b", true},
      {"10.0.0.1", "10.0.0.1", false}};
  for (const auto& [name, host, matches] : cases) {
    const std::string names = "DNS:" + name;
    EXPECT_EQ(IsFor(Certificate("leaf", &ca, {.names = names.c_str()}).x509(), host), matches)
        << name << " " << host;
  }
}

TEST(VerifyChain, RefusesKeysThatGoLacksOrTheSystemForbids) {
  const Certificate ca("ca");
  const auto verify = [&](EVP_PKEY* generated, int security_level) {
    const KeyPtr key(generated);
    const BuiltCertificate leaf = BuildCertificate({.common_name = "leaf"}, key.get(), {ca.x509(), ca.key()});
    return VerifyAgainst(ca.CertificatePem(), "", leaf.certificate.get(), "", security_level).error;
  };
  EXPECT_EQ(verify(EVP_PKEY_Q_keygen(nullptr, nullptr, "ED448"), 0), X509_V_ERR_CERT_REJECTED);
  EXPECT_EQ(verify(EVP_EC_gen("secp256k1"), 0), X509_V_ERR_CERT_REJECTED);
  EXPECT_EQ(verify(EVP_RSA_gen(768), 0), X509_V_ERR_EE_KEY_TOO_SMALL);
  EXPECT_EQ(verify(EVP_RSA_gen(1024), 1), X509_V_OK);
  EXPECT_EQ(verify(EVP_RSA_gen(1024), 2), X509_V_ERR_EE_KEY_TOO_SMALL);
}

TEST(VerifyChain, ACrlRevokesOnlyWhatItsOwnCaIssued) {
  const Certificate old_ca("ca"), new_ca("ca"), issuer("issuer", &new_ca, {.is_authority = true}),
      leaf("leaf", &issuer);
  const std::string roots = old_ca.CertificatePem() + new_ca.CertificatePem(),
                    presented = issuer.CertificatePem();
  EXPECT_TRUE(VerifyAgainst(roots, old_ca.ListPem({&issuer}), leaf.x509(), presented).is_valid());
  const Verification revoked = VerifyAgainst(roots, new_ca.ListPem({&issuer}), leaf.x509(), presented);
  EXPECT_TRUE(revoked.Explain(leaf.x509()).starts_with("certificate revoked (certificate CN=issuer"))
      << revoked.text;
  // Trusting a certificate directly does not undo its revocation.
  EXPECT_EQ(VerifyAgainst(roots + presented, new_ca.ListPem({&issuer}), leaf.x509(), presented).error,
            X509_V_ERR_CERT_REVOKED);
  EXPECT_EQ(VerifyAgainst(leaf.CertificatePem(), issuer.ListPem({&leaf}), leaf.x509()).error,
            X509_V_ERR_CERT_REVOKED);
}

TEST(VerifyChain, ARevokedCaIsNotBypassedByATrustedCaBelowIt) {
  const Certificate root("root"), revoked("revoked", &root, {.is_authority = true});
  const Certificate issuer("issuer", &revoked, {.is_authority = true}), leaf("leaf", &issuer);
  const std::string presented = issuer.CertificatePem() + revoked.CertificatePem();
  const std::string roots = root.CertificatePem() + issuer.CertificatePem();
  EXPECT_TRUE(VerifyAgainst(roots, root.ListPem({}), leaf.x509(), presented).is_valid());
  EXPECT_EQ(VerifyAgainst(roots, root.ListPem({&revoked}), leaf.x509(), presented).error,
            X509_V_ERR_CERT_REVOKED);
}

TEST(ChooseFastGroups, NeverWidensOrWeakensWhatIsAllowed) {
  using Groups = std::vector<int>;
  constexpr int kX25519 = 0x1d, kP256 = 0x17, kP384 = 0x18, kHybrid = 0x11ec, kP256Hybrid = 0x11eb;
  EXPECT_EQ(detail::ChooseFastGroups({kHybrid, kX25519, kP256, kP384}, {kP384, kP256, kX25519}),
            Groups({kX25519, kP256}));
  EXPECT_EQ(detail::ChooseFastGroups({kX25519, kP384}, {kHybrid, kP384, kP256, kX25519}), Groups({kX25519}));
  EXPECT_EQ(detail::ChooseFastGroups({kHybrid, kX25519}, {kX25519, kHybrid}), Groups());
  EXPECT_EQ(detail::ChooseFastGroups({kX25519, kP256Hybrid}, {kX25519, kP256Hybrid}), Groups());
  EXPECT_EQ(detail::ChooseFastGroups({kP384}, {kX25519, kP384}), Groups());
  EXPECT_EQ(detail::ChooseFastGroups({kP384, kX25519}, {kX25519, kP256, kP384}), Groups({kX25519}));
}

}  // namespace
}  // namespace keyway::tls
