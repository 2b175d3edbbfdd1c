// SPDX-License-Identifier: Apache-2.0
#include "jwt_keys.h"

#include <openssl/bn.h>
#include <openssl/crypto.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>
#include <openssl/x509.h>

#include <vector>

namespace keyway::auth_password {

struct JwtMethod {
  enum class Family { kRsa, kRsaPss, kEc, kEd25519, kHmac };
  std::string_view name;
  Family family;
  const EVP_MD* (*digest)();
  int bits;  // kEc: of the curve.
};

namespace {

using Family = JwtMethod::Family;

// Go, and therefore etcd, neither signs nor verifies with a shorter RSA key. Keys between the two sizes, like short HMAC
// secrets, work with etcd, so they get a warning only.
constexpr int kRsaBitsMin = 1024;
constexpr int kRsaBitsRecommended = 2048;

const EVP_MD* NoDigest() { return nullptr; }
constexpr JwtMethod kMethods[] = {
    {"RS256", Family::kRsa, EVP_sha256, 0},    {"RS384", Family::kRsa, EVP_sha384, 0},
    {"RS512", Family::kRsa, EVP_sha512, 0},    {"PS256", Family::kRsaPss, EVP_sha256, 0},
    {"PS384", Family::kRsaPss, EVP_sha384, 0}, {"PS512", Family::kRsaPss, EVP_sha512, 0},
    {"ES256", Family::kEc, EVP_sha256, 256},   {"ES384", Family::kEc, EVP_sha384, 384},
    {"ES512", Family::kEc, EVP_sha512, 521},   {"HS256", Family::kHmac, EVP_sha256, 0},
    {"HS384", Family::kHmac, EVP_sha384, 0},   {"HS512", Family::kHmac, EVP_sha512, 0},
    {"EdDSA", Family::kEd25519, NoDigest, 0}};

struct BioDeleter {
  void operator()(BIO* bio) const { BIO_free(bio); }
};
using BioPtr = std::unique_ptr<BIO, BioDeleter>;
BioPtr Memory(const std::string& text) {
  return BioPtr(BIO_new_mem_buf(text.data(), static_cast<int>(text.size())));
}
int NoPassword(char*, int, int, void*) { return -1; }

KeyPtr ReadPrivateKey(const std::string& pem) {
  return KeyPtr(PEM_read_bio_PrivateKey(Memory(pem).get(), nullptr, &NoPassword, nullptr));
}
KeyPtr ReadPublicKey(const std::string& pem) {
  KeyPtr key(PEM_read_bio_PUBKEY(Memory(pem).get(), nullptr, &NoPassword, nullptr));
  if (key != nullptr) return key;
  X509* const certificate = PEM_read_bio_X509(Memory(pem).get(), nullptr, &NoPassword, nullptr);
  if (certificate == nullptr) return nullptr;
  key.reset(X509_get_pubkey(certificate));
  X509_free(certificate);
  return key;
}

bool Fits(const JwtMethod& method, const EVP_PKEY* key) {
  switch (method.family) {
    case Family::kRsa:
    case Family::kRsaPss:
      return EVP_PKEY_get_base_id(key) == EVP_PKEY_RSA;
    case Family::kEc:
      return EVP_PKEY_get_base_id(key) == EVP_PKEY_EC && EVP_PKEY_get_bits(key) == method.bits;
    case Family::kEd25519:
      return EVP_PKEY_get_base_id(key) == EVP_PKEY_ED25519;
    case Family::kHmac:
      break;
  }
  return true;
}

// JWT has both numbers of an ECDSA signature side by side, OpenSSL has them in DER.
std::string FromDer(std::string_view der, int bits) {
  const int part = (bits + 7) / 8;
  const auto* at = reinterpret_cast<const unsigned char*>(der.data());
  ECDSA_SIG* const pair = d2i_ECDSA_SIG(nullptr, &at, static_cast<long>(der.size()));
  if (pair == nullptr) return "";
  std::string joined(static_cast<size_t>(2 * part), '\0');
  auto* const out = reinterpret_cast<unsigned char*>(joined.data());
  BN_bn2binpad(ECDSA_SIG_get0_r(pair), out, part);
  BN_bn2binpad(ECDSA_SIG_get0_s(pair), out + part, part);
  ECDSA_SIG_free(pair);
  return joined;
}
std::string ToDer(std::string_view joined, int bits) {
  const int part = (bits + 7) / 8;
  if (joined.size() != static_cast<size_t>(2 * part)) return "";
  const auto* const in = reinterpret_cast<const unsigned char*>(joined.data());
  ECDSA_SIG* const pair = ECDSA_SIG_new();
  ECDSA_SIG_set0(pair, BN_bin2bn(in, part, nullptr), BN_bin2bn(in + part, part, nullptr));
  unsigned char* der = nullptr;
  const int bytes = i2d_ECDSA_SIG(pair, &der);
  std::string out(reinterpret_cast<char*>(der), static_cast<size_t>(std::max(bytes, 0)));
  OPENSSL_free(der);
  ECDSA_SIG_free(pair);
  return out;
}

struct ContextDeleter {
  void operator()(EVP_MD_CTX* context) const { EVP_MD_CTX_free(context); }
};
using ContextPtr = std::unique_ptr<EVP_MD_CTX, ContextDeleter>;

// `Init`: EVP_DigestSignInit or EVP_DigestVerifyInit. NULL if the key does not do it.
template <typename Init>
ContextPtr Begin(const JwtMethod& method, EVP_PKEY* key, Init init) {
  ContextPtr context(EVP_MD_CTX_new());
  EVP_PKEY_CTX* details = nullptr;  // Of `context`.
  if (init(context.get(), &details, method.digest(), nullptr, key) != 1) return nullptr;
  if (method.family != Family::kRsaPss) return context;
  if (EVP_PKEY_CTX_set_rsa_padding(details, RSA_PKCS1_PSS_PADDING) <= 0) return nullptr;
  // As long as the digest, or what it is when a signature is looked at.
  const int salt = init == Init(EVP_DigestSignInit) ? RSA_PSS_SALTLEN_DIGEST : RSA_PSS_SALTLEN_AUTO;
  return EVP_PKEY_CTX_set_rsa_pss_saltlen(details, salt) <= 0 ? nullptr : std::move(context);
}

}  // namespace

std::string_view JwtKeys::method_name() const { return method_.name; }

std::shared_ptr<const JwtKeys> JwtKeys::Make(std::string_view method_name, const KeyTexts& texts,
                                             std::string* why, bool* is_public) {
  const JwtMethod* method = &kMethods[0];
  for (const JwtMethod& each : kMethods) {
    if (each.name == method_name) method = &each;
  }
  std::shared_ptr<JwtKeys> keys(new JwtKeys(*method));
  const auto fail = [&](bool of_public, const std::string& text) {
    ERR_clear_error();
    *is_public = of_public;
    *why = text;
    return nullptr;
  };
  if (method->family == Family::kHmac) {
    if (texts.private_key.empty()) return fail(false, "the file is empty; it must contain the HMAC secret");
    keys->private_key_.reset(EVP_PKEY_new_raw_private_key(
        EVP_PKEY_HMAC, nullptr, reinterpret_cast<const unsigned char*>(texts.private_key.data()),
        texts.private_key.size()));
    const auto digest_bytes = static_cast<size_t>(EVP_MD_get_size(method->digest()));
    if (texts.private_key.size() < digest_bytes) {
      keys->weakness_ = "the HMAC secret has " + std::to_string(texts.private_key.size()) +
                        " bytes; use at least " + std::to_string(digest_bytes) + " random bytes";
    }
    return keys;
  }
  const std::string misfit =
      "the key has the wrong type or curve for the method " + std::string(method->name);
  if (!texts.private_key.empty()) {
    keys->private_key_ = ReadPrivateKey(texts.private_key);
    if (keys->private_key_ == nullptr) return fail(false, "the file contains no unencrypted PEM private key");
    if (!Fits(*method, keys->private_key_.get())) return fail(false, misfit);
  }
  if (!texts.public_key.empty()) {
    keys->public_key_ = ReadPublicKey(texts.public_key);
    if (keys->public_key_ == nullptr) return fail(true, "the file contains no PEM public key or certificate");
    if (!Fits(*method, keys->public_key_.get())) return fail(true, misfit);
  }
  if (keys->public_key_ != nullptr && keys->private_key_ != nullptr &&
      EVP_PKEY_eq(keys->public_key_.get(), keys->private_key_.get()) != 1) {
    return fail(true, "the public key does not match the private key");
  }
  if (keys->public_key_ == nullptr && keys->private_key_ != nullptr) {
    EVP_PKEY_up_ref(keys->private_key_.get());
    keys->public_key_.reset(keys->private_key_.get());
  }
  if (keys->public_key_ == nullptr) return fail(false, "the key file is empty");
  const int bits = EVP_PKEY_get_bits(keys->public_key_.get());
  if (EVP_PKEY_get_base_id(keys->public_key_.get()) == EVP_PKEY_RSA && bits < kRsaBitsRecommended) {
    keys->weakness_ = "the RSA key has " + std::to_string(bits) + " bits; use at least " +
                      std::to_string(kRsaBitsRecommended);
    if (bits < kRsaBitsMin) return fail(!keys->can_sign(), keys->weakness_);
  }
  ERR_clear_error();
  return keys;
}

std::string JwtKeys::Sign(std::string_view message) const {
  const ContextPtr context = Begin(method_, private_key_.get(), EVP_DigestSignInit);
  const auto* const bytes = reinterpret_cast<const unsigned char*>(message.data());
  size_t count = 0;
  std::string signature;
  if (context != nullptr && EVP_DigestSign(context.get(), nullptr, &count, bytes, message.size()) == 1) {
    signature.resize(count);
    auto* const out = reinterpret_cast<unsigned char*>(signature.data());
    if (EVP_DigestSign(context.get(), out, &count, bytes, message.size()) != 1) count = 0;
    signature.resize(count);
  }
  ERR_clear_error();
  return method_.family == Family::kEc ? FromDer(signature, method_.bits) : signature;
}

bool JwtKeys::IsSignature(std::string_view message, std::string_view signature) const {
  if (method_.family == Family::kHmac) {
    const std::string expected = Sign(message);
    return !expected.empty() && expected.size() == signature.size() &&
           CRYPTO_memcmp(expected.data(), signature.data(), expected.size()) == 0;
  }
  const std::string given =
      method_.family == Family::kEc ? ToDer(signature, method_.bits) : std::string(signature);
  const ContextPtr context = Begin(method_, public_key_.get(), EVP_DigestVerifyInit);
  const bool is_good =
      context != nullptr &&
      EVP_DigestVerify(context.get(), reinterpret_cast<const unsigned char*>(given.data()), given.size(),
                       reinterpret_cast<const unsigned char*>(message.data()), message.size()) == 1;
  ERR_clear_error();
  return is_good;
}

}  // namespace keyway::auth_password
