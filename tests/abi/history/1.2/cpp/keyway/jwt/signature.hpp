// SPDX-License-Identifier: Apache-2.0
//
// The signature algorithms of JSON Web Tokens (RFC 7518 and 8037). Needs OpenSSL's libcrypto. Any thread may call these
// functions. The algorithm "none" does not exist here.
#pragma once

#include <openssl/bn.h>
#include <openssl/crypto.h>
#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/rsa.h>

#include <algorithm>
#include <cstddef>
#include <memory>
#include <string>
#include <string_view>

namespace keyway::jwt {

struct KeyDeleter {
  void operator()(EVP_PKEY* key) const { EVP_PKEY_free(key); }
};
using KeyPtr = std::unique_ptr<EVP_PKEY, KeyDeleter>;

enum class Family { kRsa, kRsaPss, kEc, kEd25519, kHmac };
struct Method {
  std::string_view name;
  Family family;
  const EVP_MD* (*digest)();  // Null for EdDSA.
  int bits;                   // The size of the curve, for kEc.
};

inline constexpr Method kMethods[] = {
    {"RS256", Family::kRsa, EVP_sha256, 0},    {"RS384", Family::kRsa, EVP_sha384, 0},
    {"RS512", Family::kRsa, EVP_sha512, 0},    {"PS256", Family::kRsaPss, EVP_sha256, 0},
    {"PS384", Family::kRsaPss, EVP_sha384, 0}, {"PS512", Family::kRsaPss, EVP_sha512, 0},
    {"ES256", Family::kEc, EVP_sha256, 256},   {"ES384", Family::kEc, EVP_sha384, 384},
    {"ES512", Family::kEc, EVP_sha512, 521},   {"HS256", Family::kHmac, EVP_sha256, 0},
    {"HS384", Family::kHmac, EVP_sha384, 0},   {"HS512", Family::kHmac, EVP_sha512, 0},
    {"EdDSA", Family::kEd25519, nullptr, 0}};

// Returns null for an unknown name.
inline const Method* FindMethod(std::string_view name) {
  for (const Method& method : kMethods) {
    if (method.name == name) return &method;
  }
  return nullptr;
}

// Returns whether the key has the type and curve that the method needs. A public key never fits an HMAC method.
inline bool Fits(const Method& method, const EVP_PKEY* key) {
  switch (method.family) {
    case Family::kRsa:
    case Family::kRsaPss:
      return EVP_PKEY_get_base_id(key) == EVP_PKEY_RSA;
    case Family::kEc:
      return EVP_PKEY_get_base_id(key) == EVP_PKEY_EC && EVP_PKEY_get_bits(key) == method.bits;
    case Family::kEd25519:
      return EVP_PKEY_get_base_id(key) == EVP_PKEY_ED25519;
    case Family::kHmac:
      return EVP_PKEY_is_a(key, "HMAC") == 1;
  }
  return false;
}

namespace detail {

// JWT has both numbers of an ECDSA signature side by side, OpenSSL has them in DER.
inline std::string FromDer(std::string_view der, int bits) {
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
inline std::string ToDer(std::string_view joined, int bits) {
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

// Returns null if the key cannot be used with the method.
inline ContextPtr CreateContext(const Method& method, EVP_PKEY* key, bool signs) {
  ContextPtr context(EVP_MD_CTX_new());
  if (context == nullptr || key == nullptr || !Fits(method, key)) return nullptr;
  EVP_PKEY_CTX* details = nullptr;  // The context owns it.
  const auto init = signs ? &EVP_DigestSignInit : &EVP_DigestVerifyInit;
  const EVP_MD* const digest = method.digest == nullptr ? nullptr : method.digest();
  if (init(context.get(), &details, digest, nullptr, key) != 1) return nullptr;
  if (method.family != Family::kRsaPss) return context;
  // A new salt is as long as the digest. Verification accepts any length.
  const int salt = signs ? RSA_PSS_SALTLEN_DIGEST : RSA_PSS_SALTLEN_AUTO;
  if (EVP_PKEY_CTX_set_rsa_padding(details, RSA_PKCS1_PSS_PADDING) <= 0 ||
      EVP_PKEY_CTX_set_rsa_pss_saltlen(details, salt) <= 0) {
    return nullptr;
  }
  return context;
}

}  // namespace detail

// Returns an empty text if signing fails.
inline std::string Sign(const Method& method, EVP_PKEY* key, std::string_view message) {
  const detail::ContextPtr context = detail::CreateContext(method, key, /*signs=*/true);
  const auto* const bytes = reinterpret_cast<const unsigned char*>(message.data());
  size_t count = 0;
  std::string signature;
  if (context != nullptr && EVP_DigestSign(context.get(), nullptr, &count, bytes, message.size()) == 1) {
    signature.resize(count);
    auto* const out = reinterpret_cast<unsigned char*>(signature.data());
    if (EVP_DigestSign(context.get(), out, &count, bytes, message.size()) != 1) count = 0;
    signature.resize(count);
  }
  if (method.family == Family::kEc) signature = detail::FromDer(signature, method.bits);
  ERR_clear_error();
  return signature;
}

// Returns false too if the key does not fit the method.
inline bool Verify(const Method& method, EVP_PKEY* key, std::string_view message,
                   std::string_view signature) {
  if (method.family == Family::kHmac) {
    const std::string expected = Sign(method, key, message);
    return !expected.empty() && expected.size() == signature.size() &&
           CRYPTO_memcmp(expected.data(), signature.data(), expected.size()) == 0;
  }
  const std::string given =
      method.family == Family::kEc ? detail::ToDer(signature, method.bits) : std::string(signature);
  const detail::ContextPtr context = detail::CreateContext(method, key, /*signs=*/false);
  const bool is_valid =
      context != nullptr &&
      EVP_DigestVerify(context.get(), reinterpret_cast<const unsigned char*>(given.data()), given.size(),
                       reinterpret_cast<const unsigned char*>(message.data()), message.size()) == 1;
  ERR_clear_error();
  return is_valid;
}

}  // namespace keyway::jwt
