// SPDX-License-Identifier: Apache-2.0
#include "setup/certificates.h"

#include <arpa/inet.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <ctime>
#include <limits>
#include <memory>
#include <stdexcept>

#include "keyway/certificate.hpp"

namespace keyway::ctl {
namespace {

constexpr int kCaDays = 3650;
constexpr long kClockSkewSeconds = 3600, kSecondsPerDay = 86'400;

void RequireOpenssl(bool succeeded, const char* action) {
  if (succeeded) return;
  const char* const reason = ERR_reason_error_string(ERR_get_error());
  throw std::runtime_error(std::string("OpenSSL cannot ") + action + ": " +
                           (reason != nullptr ? reason : "unknown error"));
}

template <typename T>
using OpensslPointer = std::unique_ptr<T, void (*)(T*)>;

template <typename T>
OpensslPointer<T> OwnOpenssl(T* object, void (*release)(T*), const char* action) {
  RequireOpenssl(object != nullptr, action);
  return {object, release};
}

OpensslPointer<BIO> OpenPem(const std::string& pem) {
  return OwnOpenssl(BIO_new_mem_buf(pem.data(), static_cast<int>(pem.size())), BIO_free_all,
                    "allocate a buffer");
}

OpensslPointer<X509> ReadPemCertificate(const std::string& pem) {
  return OwnOpenssl(PEM_read_bio_X509(OpenPem(pem).get(), nullptr, nullptr, nullptr), X509_free,
                    "read a certificate");
}

OpensslPointer<EVP_PKEY> ReadPemKey(const std::string& pem) {
  return OwnOpenssl(PEM_read_bio_PrivateKey(OpenPem(pem).get(), nullptr, nullptr, nullptr), EVP_PKEY_free,
                    "read a key");
}

template <typename Write>
std::string WritePem(const Write& write) {
  const auto buffer = OwnOpenssl(BIO_new(BIO_s_mem()), BIO_free_all, "allocate a buffer");
  RequireOpenssl(write(buffer.get()) == 1, "write PEM");
  char* data = nullptr;
  const long size = BIO_get_mem_data(buffer.get(), &data);
  return {data, static_cast<size_t>(size)};
}

OpensslPointer<X509_EXTENSION> MakeExtension(X509* issuer, X509* subject, int nid, const std::string& value) {
  X509V3_CTX context = {};
  X509V3_set_ctx(&context, issuer, subject, nullptr, nullptr, 0);
  return OwnOpenssl(X509V3_EXT_conf_nid(nullptr, &context, nid, value.c_str()), X509_EXTENSION_free,
                    "create an extension");
}

OpensslPointer<BIGNUM> MakeRandomNumber(int bytes) {
  auto number = OwnOpenssl(BN_new(), BN_free, "allocate a number");
  RequireOpenssl(BN_rand(number.get(), 8 * bytes, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) == 1,
                 "get random bytes");
  return number;
}

std::string FormatBigNumber(const BIGNUM* number) {
  const auto release = [](char* text) { OPENSSL_free(text); };
  return OwnOpenssl<char>(BN_bn2hex(number), release, "print a number").get();
}

OpensslPointer<EVP_PKEY> GenerateKey() {
  return OwnOpenssl(EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", "P-256"), EVP_PKEY_free, "generate a key");
}

CertificateFields StartCertificateFields(const std::string& common_name, int64_t days) {
  if (common_name.empty()) throw std::runtime_error("a certificate's name must not be empty");
  const std::time_t now = std::time(nullptr);
  return {.common_name = common_name,
          .not_before = now - kClockSkewSeconds,
          .not_after = now + std::min<int64_t>(days, std::numeric_limits<int>::max()) * kSecondsPerDay};
}

// Generates a key and its certificate.
KeyPair CreateKeyPair(const CertificateFields& fields, CertificateIssuer issuer) {
  const auto key = GenerateKey();
  const BuiltCertificate built = BuildCertificate(fields, key.get(), issuer);
  X509* const subject = built.certificate.get();
  RequireOpenssl(subject != nullptr, built.failed_action);
  return {WritePem([&](BIO* out) { return PEM_write_bio_X509(out, subject); }), WritePem([&](BIO* out) {
            return PEM_write_bio_PrivateKey(out, key.get(), nullptr, nullptr, 0, nullptr, nullptr);
          })};
}

}  // namespace

bool IsIpAddress(const std::string& host) {
  in6_addr address = {};
  return inet_pton(AF_INET, host.c_str(), &address) == 1 || inet_pton(AF_INET6, host.c_str(), &address) == 1;
}

std::string MakeRandomHex(int bytes) { return FormatBigNumber(MakeRandomNumber(bytes).get()); }

CertificateFacts ReadCertificateFacts(const std::string& pem) {
  const auto certificate = ReadPemCertificate(pem);
  const X509_NAME* const subject = X509_get_subject_name(certificate.get());
  const X509_NAME_ENTRY* const entry =
      X509_NAME_get_entry(subject, X509_NAME_get_index_by_NID(subject, NID_commonName, -1));
  const ASN1_TIME* const end = X509_get0_notAfter(certificate.get());
  std::tm utc = {};
  char expires[32] = "";
  RequireOpenssl(entry != nullptr && ASN1_TIME_to_tm(end, &utc) == 1 &&
                     std::strftime(expires, sizeof expires, "%FT%TZ", &utc) != 0,
                 "read a certificate");
  const ASN1_STRING* const name = X509_NAME_ENTRY_get_data(entry);
  const auto serial = OwnOpenssl(ASN1_INTEGER_to_BN(X509_get0_serialNumber(certificate.get()), nullptr),
                                 BN_free, "read a serial number");
  const bool has_usage = (X509_get_extension_flags(certificate.get()) & EXFLAG_XKUSAGE) != 0;
  const uint32_t usage = has_usage ? X509_get_extended_key_usage(certificate.get()) : 0;
  return {.common_name = std::string(reinterpret_cast<const char*>(ASN1_STRING_get0_data(name)),
                                     static_cast<size_t>(ASN1_STRING_length(name))),
          .serial = FormatBigNumber(serial.get()),
          .expires = expires,
          .has_expired = ASN1_TIME_cmp_time_t(end, std::time(nullptr)) <= 0,
          .is_for_server = (usage & XKU_SSL_SERVER) != 0,
          .is_for_client = (usage & XKU_SSL_CLIENT) != 0};
}

TrustBundle ReadTrustBundle(const std::string& pem) {
  // Without a callback, OpenSSL would prompt for the passphrase of an encrypted key.
  pem_password_cb* const no_passphrase = [](char*, int, int, void*) { return -1; };
  const auto items = OwnOpenssl<STACK_OF(X509_INFO)>(
      PEM_X509_INFO_read_bio(OpenPem(pem).get(), nullptr, no_passphrase, nullptr),
      [](STACK_OF(X509_INFO) * stack) { sk_X509_INFO_pop_free(stack, X509_INFO_free); }, "read PEM");
  TrustBundle bundle;
  for (int i = 0; i < sk_X509_INFO_num(items.get()); ++i) {
    const X509_INFO* const item = sk_X509_INFO_value(items.get(), i);
    if (item->x509 != nullptr)
      bundle.cas += WritePem([&](BIO* out) { return PEM_write_bio_X509(out, item->x509); });
    if (item->crl != nullptr)
      bundle.crls += WritePem([&](BIO* out) { return PEM_write_bio_X509_CRL(out, item->crl); });
  }
  return bundle;
}

KeyPair CreateCa(const std::string& common_name) {
  CertificateFields fields = StartCertificateFields(common_name, kCaDays);
  fields.extensions = {{NID_basic_constraints, "critical,CA:TRUE,pathlen:0"},
                       {NID_key_usage, "critical,keyCertSign,cRLSign"},
                       {NID_subject_key_identifier, "hash"}};
  return CreateKeyPair(fields, {});
}

KeyPair IssueCertificate(const KeyPair& ca, const CertificateRequest& request) {
  const auto issuer = ReadPemCertificate(ca.certificate);
  std::tm ca_end = {};
  RequireOpenssl(ASN1_TIME_to_tm(X509_get0_notAfter(issuer.get()), &ca_end) == 1, "read a certificate");
  CertificateFields fields = StartCertificateFields(request.common_name, request.days);
  fields.not_after = std::min(fields.not_after, ::timegm(&ca_end));
  fields.extensions = {{NID_basic_constraints, "critical,CA:FALSE"},
                       {NID_key_usage, "critical,digitalSignature"},
                       {NID_subject_key_identifier, "hash"},
                       {NID_authority_key_identifier, "keyid:always"},
                       {NID_ext_key_usage, request.extended_key_usage}};
  std::string names;
  for (const std::string& host : request.hosts) {
    names.append(names.empty() ? "" : ",").append(IsIpAddress(host) ? "IP:" : "DNS:").append(host);
  }
  if (!names.empty()) fields.extensions.emplace_back(NID_subject_alt_name, names);
  return CreateKeyPair(fields, {issuer.get(), ReadPemKey(ca.key).get()});
}

std::string IssueCrl(const KeyPair& ca, const std::vector<std::string>& certificates, int64_t number) {
  const auto issuer = ReadPemCertificate(ca.certificate);
  const auto crl = OwnOpenssl(X509_CRL_new(), X509_CRL_free, "allocate a CRL");
  const auto now = OwnOpenssl(X509_gmtime_adj(nullptr, -kClockSkewSeconds), ASN1_TIME_free, "read the clock");
  const auto crl_number = OwnOpenssl(ASN1_INTEGER_new(), ASN1_INTEGER_free, "allocate a number");
  const auto key_id = MakeExtension(issuer.get(), nullptr, NID_authority_key_identifier, "keyid:always");
  RequireOpenssl(X509_CRL_set_version(crl.get(), X509_CRL_VERSION_2) == 1 &&
                     X509_CRL_set_issuer_name(crl.get(), X509_get_subject_name(issuer.get())) == 1 &&
                     X509_CRL_set1_lastUpdate(crl.get(), now.get()) == 1 &&
                     X509_CRL_set1_nextUpdate(crl.get(), X509_get0_notAfter(issuer.get())) == 1 &&
                     ASN1_INTEGER_set_int64(crl_number.get(), number) == 1 &&
                     X509_CRL_add1_ext_i2d(crl.get(), NID_crl_number, crl_number.get(), 0, 0) == 1 &&
                     X509_CRL_add_ext(crl.get(), key_id.get(), -1) == 1,
                 "fill in a CRL");
  for (const std::string& pem : certificates) {
    const auto certificate = ReadPemCertificate(pem);
    if (X509_check_issued(issuer.get(), certificate.get()) != X509_V_OK) continue;
    X509_REVOKED* const entry = X509_REVOKED_new();  // The CRL takes ownership.
    RequireOpenssl(entry != nullptr &&
                       X509_REVOKED_set_serialNumber(entry, X509_get_serialNumber(certificate.get())) == 1 &&
                       X509_REVOKED_set_revocationDate(entry, now.get()) == 1 &&
                       X509_CRL_add0_revoked(crl.get(), entry) == 1,
                   "add a certificate to a CRL");
  }
  RequireOpenssl(
      X509_CRL_sort(crl.get()) == 1 && X509_CRL_sign(crl.get(), ReadPemKey(ca.key).get(), EVP_sha256()) > 0,
      "sign a CRL");
  return WritePem([&](BIO* out) { return PEM_write_bio_X509_CRL(out, crl.get()); });
}

}  // namespace keyway::ctl
