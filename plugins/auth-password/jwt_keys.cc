// SPDX-License-Identifier: Apache-2.0
#include "jwt_keys.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509.h>

#include "keyway/tls.hpp"

namespace keyway::auth_password {

namespace {

using jwt::Family;
using jwt::Fits;
using jwt::KeyPtr;

// Go, and therefore etcd, neither signs nor verifies with a shorter RSA key. Keys between the two sizes, like short HMAC
// secrets, work with etcd, so they get a warning only.
constexpr int kRsaBitsMin = 1024;
constexpr int kRsaBitsRecommended = 2048;

KeyPtr ReadPrivateKey(const std::string& pem) {
  return KeyPtr(PEM_read_bio_PrivateKey(tls::Memory(Slice(pem)).get(), nullptr, &tls::NoPassword, nullptr));
}
KeyPtr ReadPublicKey(const std::string& pem) {
  KeyPtr key(PEM_read_bio_PUBKEY(tls::Memory(Slice(pem)).get(), nullptr, &tls::NoPassword, nullptr));
  if (key != nullptr) return key;
  const tls::X509Ptr certificate(PEM_read_bio_X509(tls::Memory(Slice(pem)).get(), nullptr, &tls::NoPassword, nullptr));
  return KeyPtr(certificate == nullptr ? nullptr : X509_get_pubkey(certificate.get()));
}

}  // namespace

std::string_view JwtKeys::method_name() const { return method_.name; }

std::shared_ptr<const JwtKeys> JwtKeys::Make(std::string_view method_name, const KeyTexts& texts,
                                             std::string* why, bool* is_public) {
  const jwt::Method* method = jwt::FindMethod(method_name);
  if (method == nullptr) method = jwt::FindMethod("RS256");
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
  return jwt::Sign(method_, private_key_.get(), message);
}

bool JwtKeys::IsSignature(std::string_view message, std::string_view signature) const {
  EVP_PKEY* const key = (method_.family == Family::kHmac ? private_key_ : public_key_).get();
  return jwt::Verify(method_, key, message, signature);
}

}  // namespace keyway::auth_password
