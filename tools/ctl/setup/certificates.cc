// SPDX-License-Identifier: Apache-2.0
#include "setup/certificates.h"

#include <arpa/inet.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include <ctime>
#include <memory>
#include <stdexcept>

namespace keyway::ctl {
namespace {

constexpr int kCaDays = 3650;
constexpr long kClockSkewSeconds = 3600;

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

// Without `ca`, the result is a self-signed CA.
KeyPair CreateCertificate(const KeyPair* ca, const CertificateRequest& request) {
  const auto key =
      OwnOpenssl(EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", "P-256"), EVP_PKEY_free, "generate a key");
  const auto owned = OwnOpenssl(X509_new(), X509_free, "allocate a certificate");
  X509* const subject = owned.get();
  const auto owned_issuer =
      ca != nullptr ? ReadPemCertificate(ca->certificate) : OpensslPointer<X509>(nullptr, X509_free);
  X509* const issuer = ca != nullptr ? owned_issuer.get() : subject;

  const auto* const name = reinterpret_cast<const unsigned char*>(request.common_name.c_str());
  RequireOpenssl(X509_NAME_add_entry_by_NID(X509_get_subject_name(subject), NID_commonName, MBSTRING_UTF8,
                                            name, -1, -1, 0) == 1,
                 "use the name, which must be UTF-8 and have at most 64 characters");
  RequireOpenssl(
      X509_set_version(subject, X509_VERSION_3) == 1 && X509_set_pubkey(subject, key.get()) == 1 &&
          X509_set_issuer_name(subject, X509_get_subject_name(issuer)) == 1 &&
          BN_to_ASN1_INTEGER(MakeRandomNumber(16).get(), X509_get_serialNumber(subject)) != nullptr &&
          X509_time_adj_ex(X509_getm_notBefore(subject), 0, -kClockSkewSeconds, nullptr) != nullptr &&
          X509_time_adj_ex(X509_getm_notAfter(subject), static_cast<int>(request.days), 0, nullptr) !=
              nullptr,
      "fill in a certificate");
  if (ASN1_TIME_compare(X509_get0_notAfter(subject), X509_get0_notAfter(issuer)) > 0) {
    RequireOpenssl(X509_set1_notAfter(subject, X509_get0_notAfter(issuer)) == 1, "fill in a certificate");
  }

  const auto add = [&](int nid, const std::string& value) {
    RequireOpenssl(X509_add_ext(subject, MakeExtension(issuer, subject, nid, value).get(), -1) == 1,
                   "add an extension");
  };
  add(NID_basic_constraints, ca != nullptr ? "critical,CA:FALSE" : "critical,CA:TRUE,pathlen:0");
  add(NID_key_usage, ca != nullptr ? "critical,digitalSignature" : "critical,keyCertSign,cRLSign");
  add(NID_subject_key_identifier, "hash");
  if (ca != nullptr) {
    add(NID_authority_key_identifier, "keyid:always");
    add(NID_ext_key_usage, request.extended_key_usage);
  }
  std::string names;
  for (const std::string& host : request.hosts) {
    names.append(names.empty() ? "" : ",").append(IsIpAddress(host) ? "IP:" : "DNS:").append(host);
  }
  if (!names.empty()) add(NID_subject_alt_name, names);
  RequireOpenssl(X509_sign(subject, ca != nullptr ? ReadPemKey(ca->key).get() : key.get(), EVP_sha256()) > 0,
                 "sign a certificate");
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
          .has_expired = X509_cmp_current_time(end) < 0,
          .is_for_server = (usage & XKU_SSL_SERVER) != 0,
          .is_for_client = (usage & XKU_SSL_CLIENT) != 0};
}

KeyPair CreateCa(const std::string& common_name) {
  return CreateCertificate(nullptr, {.common_name = common_name, .days = kCaDays});
}

KeyPair IssueCertificate(const KeyPair& ca, const CertificateRequest& request) {
  return CreateCertificate(&ca, request);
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
