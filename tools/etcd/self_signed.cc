// SPDX-License-Identifier: Apache-2.0
#include "self_signed.h"

#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>

#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <set>

#include "keyway/tls.hpp"
#include "new_file.h"

namespace keyway::etcd_flags {
namespace {

constexpr int kVersion3 = 2;
constexpr int64_t kYearS = 365 * 24 * 3600;
// A token may be a word: this makes guessing it from a certificate cost, and a first start 30 ms.
constexpr int kTokenRounds = 100'000;

bool Extend(X509* certificate, int id, const std::string& value) {
  X509_EXTENSION* const extension = X509V3_EXT_conf_nid(nullptr, nullptr, id, value.c_str());
  const bool is_added = extension != nullptr && X509_add_ext(certificate, extension, -1) == 1;
  X509_EXTENSION_free(extension);
  return is_added;
}

bool SetName(X509_NAME* name, const char* text) {
  return X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_UTF8, reinterpret_cast<const unsigned char*>(text),
                                    -1, -1, 0) == 1;
}

struct Authority {
  tls::KeyPtr key;
  tls::X509Ptr certificate;
};

// The same bytes on each member with the same token: such signatures have nothing random.
bool MakeAuthority(const std::string& token, Authority* out) {
  constexpr std::string_view kSalt = "keyway peer-auto-tls";
  unsigned char seed[32];
  if (PKCS5_PBKDF2_HMAC(token.data(), static_cast<int>(token.size()),
                        reinterpret_cast<const unsigned char*>(kSalt.data()), static_cast<int>(kSalt.size()),
                        kTokenRounds, EVP_sha256(), sizeof seed, seed) != 1) {
    return false;
  }
  out->key.reset(EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, nullptr, seed, sizeof seed));
  out->certificate.reset(X509_new());
  X509* const certificate = out->certificate.get();
  return out->key != nullptr && certificate != nullptr && X509_set_version(certificate, kVersion3) == 1 &&
         ASN1_INTEGER_set(X509_get_serialNumber(certificate), 1) == 1 &&
         ASN1_TIME_set_string_X509(X509_getm_notBefore(certificate), "20200101000000Z") == 1 &&
         ASN1_TIME_set_string_X509(X509_getm_notAfter(certificate), "99991231235959Z") == 1 &&
         SetName(X509_get_subject_name(certificate), "members of a Keyway cluster") &&
         X509_set_issuer_name(certificate, X509_get_subject_name(certificate)) == 1 &&
         X509_set_pubkey(certificate, out->key.get()) == 1 &&
         Extend(certificate, NID_basic_constraints, "critical,CA:TRUE") &&
         Extend(certificate, NID_key_usage, "critical,keyCertSign") &&
         X509_sign(certificate, out->key.get(), nullptr) != 0;
}

std::string AlternativeNames(const std::vector<std::string>& hosts) {
  std::string names;
  for (const std::string& host : std::set<std::string>(hosts.begin(), hosts.end())) {
    names += (names.empty() ? "" : ",") + std::string(tls::IsIpAddress(host) ? "IP:" : "DNS:") + host;
  }
  return names;
}

// Signed by `maybe_authority`, else by itself.
tls::X509Ptr MakeLeaf(const SelfSigned& wanted, EVP_PKEY* key, const Authority* maybe_authority) {
  tls::X509Ptr leaf(X509_new());
  X509* const certificate = leaf.get();
  uint64_t serial = 0;
  const bool is_made =
      certificate != nullptr && RAND_bytes(reinterpret_cast<unsigned char*>(&serial), sizeof serial) == 1 &&
      X509_set_version(certificate, kVersion3) == 1 &&
      ASN1_INTEGER_set_uint64(X509_get_serialNumber(certificate), serial) == 1 &&
      X509_gmtime_adj(X509_getm_notBefore(certificate), -60) != nullptr &&
      X509_gmtime_adj(X509_getm_notAfter(certificate), wanted.years * kYearS) != nullptr &&
      SetName(X509_get_subject_name(certificate), "keyway") &&
      X509_set_issuer_name(certificate, X509_get_subject_name(maybe_authority == nullptr
                                                                  ? certificate
                                                                  : maybe_authority->certificate.get())) ==
          1 &&
      X509_set_pubkey(certificate, key) == 1 &&
      // Some clients trust nothing but authorities.
      Extend(certificate, NID_basic_constraints,
             maybe_authority == nullptr ? "critical,CA:TRUE" : "critical,CA:FALSE") &&
      Extend(certificate, NID_ext_key_usage,
             maybe_authority == nullptr ? "serverAuth" : "serverAuth,clientAuth") &&
      Extend(certificate, NID_subject_alt_name, AlternativeNames(wanted.hosts)) &&
      (maybe_authority == nullptr ? X509_sign(certificate, key, EVP_sha256())
                                  : X509_sign(certificate, maybe_authority->key.get(), nullptr)) != 0;
  return is_made ? std::move(leaf) : nullptr;
}

template <typename Write>
bool WriteFile(const std::string& path, Write write) {
  std::FILE* const file = OpenNewFile(path);
  if (file == nullptr) return false;
  const bool is_written = write(file) == 1;
  return std::fclose(file) == 0 && is_written;
}

bool IsValid(const std::string& path) {
  std::FILE* const file = std::fopen(path.c_str(), "re");
  if (file == nullptr) return false;
  const tls::X509Ptr certificate(PEM_read_X509(file, nullptr, nullptr, nullptr));
  std::fclose(file);
  return certificate != nullptr && X509_cmp_current_time(X509_get0_notAfter(certificate.get())) > 0;
}

}  // namespace

std::string MakeCertificate(const SelfSigned& wanted) {
  const std::string chain = wanted.folder + "/cert.pem", key_path = wanted.folder + "/key.pem";
  std::error_code failure;
  if (!wanted.is_renewed && IsValid(chain) && std::filesystem::exists(key_path, failure)) return "";
  std::filesystem::create_directories(wanted.folder, failure);
  if (failure) return "cannot create the directory " + wanted.folder + ": " + failure.message();
  const bool is_member = wanted.is_for_members;
  Authority authority;
  const tls::KeyPtr key(EVP_EC_gen("P-256"));
  if (key == nullptr || (is_member && !MakeAuthority(wanted.cluster_token, &authority))) {
    return "cannot generate a key: " + tls::LastError();
  }
  const tls::X509Ptr leaf = MakeLeaf(wanted, key.get(), is_member ? &authority : nullptr);
  if (leaf == nullptr) return "cannot generate a certificate: " + tls::LastError();
  // The certificate last: it says that the rest is there.
  const auto write_key = [&](std::FILE* file) {
    return PEM_write_PrivateKey(file, key.get(), nullptr, nullptr, 0, nullptr, nullptr);
  };
  const auto write_authority = [&](std::FILE* file) {
    return PEM_write_X509(file, authority.certificate.get());
  };
  const auto write_leaf = [&](std::FILE* file) { return PEM_write_X509(file, leaf.get()); };
  if (!WriteFile(key_path, write_key) ||
      (is_member && !WriteFile(wanted.folder + "/ca.pem", write_authority)) ||
      !WriteFile(chain, write_leaf)) {
    return "cannot write the certificate into " + wanted.folder + ": " + std::strerror(errno);
  }
  return "";
}

}  // namespace keyway::etcd_flags
