// SPDX-License-Identifier: Apache-2.0
#include "keyway/certificate.hpp"

#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "keyway/testing/pki.hpp"

namespace keyway {
namespace {

TEST(BuildCertificate, IssuerSignsAndSerialsAreRandom) {
  const testing::Certificate ca("ca"), other("other");
  const CertificateFields fields = {.common_name = "n\xc3\xa4me",
                                    .extensions = {{NID_subject_alt_name, "DNS:a.example,IP:::1"}}};
  const BuiltCertificate first = BuildCertificate(fields, other.key(), {ca.x509(), ca.key()});
  const BuiltCertificate second = BuildCertificate(fields, other.key(), {ca.x509(), ca.key()});
  X509* const leaf = first.certificate.get();
  ASSERT_NE(leaf, nullptr) << first.failed_action;
  EXPECT_EQ(X509_verify(leaf, ca.key()), 1);
  EXPECT_EQ(X509_check_issued(ca.x509(), leaf), X509_V_OK);
  EXPECT_EQ(X509_check_ip_asc(leaf, "::1", 0), 1);
  EXPECT_NE(ASN1_INTEGER_cmp(X509_get0_serialNumber(leaf), X509_get0_serialNumber(second.certificate.get())),
            0);
}

// Members that derive their CA from the cluster token depend on this.
TEST(BuildCertificate, Ed25519CertificateIsReproducible) {
  const unsigned char seed[32] = {1};
  const std::unique_ptr<EVP_PKEY, decltype(&EVP_PKEY_free)> key(
      EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, nullptr, seed, sizeof seed), EVP_PKEY_free);
  const CertificateFields fields = {"ca", 1, 1'577'836'800, 253'402'300'799, {}};
  const BuiltCertificate first = BuildCertificate(fields, key.get()),
                         second = BuildCertificate(fields, key.get());
  ASSERT_NE(first.certificate, nullptr) << first.failed_action;
  EXPECT_EQ(X509_cmp(first.certificate.get(), second.certificate.get()), 0);
  // RFC 5280, section 4.1.2.5, prescribes these encodings.
  EXPECT_EQ(ASN1_STRING_type(X509_get0_notBefore(first.certificate.get())), V_ASN1_UTCTIME);
  EXPECT_EQ(ASN1_STRING_type(X509_get0_notAfter(first.certificate.get())), V_ASN1_GENERALIZEDTIME);
}

TEST(BuildCertificate, RefusesInvalidFields) {
  const testing::Certificate ca("ca");
  EXPECT_NE(BuildCertificate({.common_name = std::string(64, 'a')}, ca.key()).certificate, nullptr);
  EXPECT_EQ(BuildCertificate({.common_name = std::string(65, 'a')}, ca.key()).certificate, nullptr);
  EXPECT_EQ(BuildCertificate({.common_name = "\xff"}, ca.key()).certificate, nullptr);
  const BuiltCertificate built = BuildCertificate({.extensions = {{NID_subject_alt_name, "IP:x"}}}, ca.key());
  EXPECT_EQ(built.certificate, nullptr);
  EXPECT_STREQ(built.failed_action, "create an extension");
}

}  // namespace
}  // namespace keyway
