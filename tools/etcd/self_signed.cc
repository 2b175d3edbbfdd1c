// SPDX-License-Identifier: Apache-2.0
#include "self_signed.h"

#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <ctime>
#include <filesystem>
#include <set>
#include <utility>
#include <vector>

#include "keyway/certificate.hpp"
#include "keyway/replace_file.hpp"
#include "keyway/uri_san.hpp"

namespace keyway::etcd_flags {
namespace {

constexpr int64_t kYearS = 365 * 24 * 3600;
// 9999-12-31T23:59:59Z, which means "no expiry" (RFC 5280, 4.1.2.5). The certificates begin in 1970, so no clock matters.
constexpr std::time_t kNever = 253'402'300'799;
// A token may be a word: this makes guessing it from a certificate cost, and a start 30 ms.
constexpr int kTokenRounds = 100'000;

struct KeyPair {
  [[nodiscard]] bool is_whole() const {
    return key != nullptr && certificate != nullptr &&
           X509_check_private_key(certificate.get(), key.get()) == 1;
  }

  tls::KeyPtr key;
  tls::X509Ptr certificate;
};

// Returns an empty text if OpenSSL fails.
template <typename Write>
std::string WritePem(Write write) {
  const tls::BioPtr out(BIO_new(BIO_s_mem()));
  char* text = nullptr;
  const long size = out != nullptr && write(out.get()) == 1 ? BIO_get_mem_data(out.get(), &text) : 0;
  return size > 0 ? std::string(text, static_cast<size_t>(size)) : "";
}

std::string FormatCertificate(const KeyPair& pair) {
  return WritePem([&](BIO* out) { return PEM_write_bio_X509(out, pair.certificate.get()); });
}

std::string FormatKey(const KeyPair& pair) {
  return WritePem([&](BIO* out) {
    return PEM_write_bio_PrivateKey(out, pair.key.get(), nullptr, nullptr, 0, nullptr, nullptr);
  });
}

// Returns the first certificate of one file and the key of another. A part that cannot be read is null.
KeyPair ReadKeyPair(const std::string& certificate_path, const std::string& key_path) {
  const tls::BioPtr certificate(BIO_new_file(certificate_path.c_str(), "re")),
      key(BIO_new_file(key_path.c_str(), "re"));
  KeyPair pair;
  if (certificate != nullptr)
    pair.certificate.reset(PEM_read_bio_X509(certificate.get(), nullptr, nullptr, nullptr));
  if (key != nullptr) pair.key.reset(PEM_read_bio_PrivateKey(key.get(), nullptr, &tls::NoPassword, nullptr));
  ERR_clear_error();
  return pair;
}

KeyPair MakeAuthority(tls::KeyPtr key, const std::string& name, uint64_t serial) {
  if (key == nullptr) return {};
  const CertificateFields fields = {.common_name = name,
                                    .serial = serial,
                                    .not_after = kNever,
                                    .extensions = {{NID_basic_constraints, "critical,CA:TRUE"},
                                                   {NID_key_usage, "critical,keyCertSign"},
                                                   {NID_subject_key_identifier, "hash"}}};
  tls::X509Ptr certificate(BuildCertificate(fields, key.get()).certificate.release());
  return {std::move(key), std::move(certificate)};
}

// The same bytes on each member with the same token: such signatures have nothing random.
KeyPair DeriveAuthority(const std::string& token) {
  constexpr std::string_view kSalt = "keyway peer-auto-tls";
  unsigned char seed[32];
  if (PKCS5_PBKDF2_HMAC(token.data(), static_cast<int>(token.size()),
                        reinterpret_cast<const unsigned char*>(kSalt.data()), static_cast<int>(kSalt.size()),
                        kTokenRounds, EVP_sha256(), sizeof seed, seed) != 1) {
    return {};
  }
  return MakeAuthority(
      tls::KeyPtr(EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, nullptr, seed, sizeof seed)),
      "members of a Keyway cluster", 1);
}

std::string AlternativeNames(const SelfSigned& wanted) {
  std::string names;
  for (const std::string& host : std::set<std::string>(wanted.hosts.begin(), wanted.hosts.end())) {
    const bool is_address = tls::IsIpAddress(host);
    names +=
        (names.empty() ? "" : ",") + (is_address ? "IP:" + host.substr(0, host.find('%')) : "DNS:" + host);
  }
  return wanted.is_for_members ? names + ",URI:" + std::string(tls::kAnyMemberUri) : names;
}

KeyPair MakeLeaf(const SelfSigned& wanted, const KeyPair& authority) {
  tls::KeyPtr key(EVP_EC_gen("P-256"));
  if (key == nullptr || !authority.is_whole()) return {};
  const CertificateFields fields = {
      .common_name = "keyway",
      .not_after = wanted.years == 0 ? kNever : std::time(nullptr) + wanted.years * kYearS,
      .extensions = {{NID_basic_constraints, "critical,CA:FALSE"},
                     {NID_ext_key_usage, wanted.is_for_members ? "serverAuth,clientAuth" : "serverAuth"},
                     {NID_authority_key_identifier, "keyid"},
                     {NID_subject_alt_name, AlternativeNames(wanted)}}};
  BuiltCertificate built =
      BuildCertificate(fields, key.get(), {authority.certificate.get(), authority.key.get()});
  return {std::move(key), tls::X509Ptr(built.certificate.release())};
}

// Returns whether the folder has a usable self-signed certificate, as etcd generates it. Clients may trust exactly that one.
bool HasSelfSignedCertificate(const std::string& folder) {
  const KeyPair own = ReadKeyPair(folder + "/cert.pem", folder + "/key.pem");
  return own.is_whole() && tls::SecondsOf(X509_get0_notAfter(own.certificate.get())) > std::time(nullptr);
}

// Returns whether the folder's certificate can stay. Some clients import only the first certificate of a file, so it should.
bool HasCurrentLeaf(const SelfSigned& wanted, const KeyPair& authority) {
  constexpr int64_t kRenewalS = 30 * 24 * 3600;
  const KeyPair own = ReadKeyPair(wanted.folder + "/cert.pem", wanted.folder + "/key.pem");
  X509* const leaf = own.certificate.get();
  if (!own.is_whole() || !tls::HasSigned(authority.certificate.get(), leaf)) return false;
  const int64_t end_s = tls::SecondsOf(X509_get0_notAfter(leaf));
  return (wanted.years == 0) == (end_s == kNever) && end_s > std::time(nullptr) + kRenewalS &&
         std::ranges::all_of(wanted.hosts, [&](const std::string& host) { return tls::IsFor(leaf, host); });
}

}  // namespace

std::string MakeCertificate(const SelfSigned& wanted) {
  const std::string ca_key_path = wanted.folder + "/ca-key.pem";
  const bool is_member = wanted.is_for_members;
  KeyPair authority =
      is_member ? DeriveAuthority(wanted.cluster_token) : ReadKeyPair(ca_key_path, ca_key_path);
  if (!is_member && authority.is_whole() && HasCurrentLeaf(wanted, authority)) return "";
  std::vector<std::pair<std::string, std::string>> files;
  if (!is_member && !authority.is_whole()) {
    if (HasSelfSignedCertificate(wanted.folder)) return "";
    authority = MakeAuthority(tls::KeyPtr(EVP_EC_gen("P-256")), "CA of a Keyway member", /*serial=*/0);
    if (authority.is_whole())
      files.emplace_back(ca_key_path, FormatCertificate(authority) + FormatKey(authority));
  }
  const KeyPair leaf = MakeLeaf(wanted, authority);
  if (!leaf.is_whole()) return "cannot generate a certificate: " + tls::LastError();
  if (is_member) files.emplace_back(wanted.folder + "/ca.pem", FormatCertificate(authority));
  files.emplace_back(wanted.folder + "/key.pem", FormatKey(leaf));
  files.emplace_back(wanted.folder + "/cert.pem",
                     FormatCertificate(leaf) + (is_member ? "" : FormatCertificate(authority)));
  std::error_code failure;
  std::filesystem::create_directories(wanted.folder, failure);
  if (failure) return "cannot create the directory " + wanted.folder + ": " + failure.message();
  for (const auto& [path, text] : files) {
    if (!ReplaceFile(path, text)) return "cannot write " + path + ": " + std::strerror(errno);
  }
  return "";
}

}  // namespace keyway::etcd_flags
