// SPDX-License-Identifier: Apache-2.0
//
// The public signature keys of a JSON Web Key Set (RFC 7517). Needs OpenSSL's libcrypto and nlohmann-json.
#pragma once

#include <openssl/bn.h>
#include <openssl/core_names.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/objects.h>
#include <openssl/param_build.h>
#include <openssl/x509.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "keyway/jwt/signature.hpp"
#include "keyway/jwt/token.hpp"

namespace keyway::jwt {

struct PublicKey {
  std::string id;         // Empty if the key has no `kid`.
  std::string algorithm;  // Empty if the key has no `alg`.
  KeyPtr key;
};

// Returns whether the key has the type that the method needs, and is not restricted to another algorithm.
inline bool Fits(const Method& method, const PublicKey& key) {
  return (key.algorithm.empty() || key.algorithm == method.name) && Fits(method, key.key.get());
}

// An entry of a key set that cannot verify signatures.
struct SkippedKey {
  std::string id;      // Empty if the entry has no `kid`. The key set's author has chosen this text.
  std::string reason;  // For people.
};

namespace detail {

using ParameterBuilder = std::unique_ptr<OSSL_PARAM_BLD, decltype(&OSSL_PARAM_BLD_free)>;

inline std::string ReadText(const Json& jwk, const char* name) {
  const std::string* const text = FindString(jwk, name);
  return text == nullptr ? "" : *text;
}

inline std::string ReadBytes(const Json& jwk, const char* name) {
  std::string text = ReadText(jwk, name);
  while (text.ends_with('=')) text.pop_back();  // Some issuers add padding.
  return FromBase64(text).value_or("");
}

inline KeyPtr BuildKey(const char* type, const ParameterBuilder& builder) {
  const std::unique_ptr<OSSL_PARAM, decltype(&OSSL_PARAM_free)> parameters(
      OSSL_PARAM_BLD_to_param(builder.get()), &OSSL_PARAM_free);
  const std::unique_ptr<EVP_PKEY_CTX, decltype(&EVP_PKEY_CTX_free)> context(
      EVP_PKEY_CTX_new_from_name(nullptr, type, nullptr), &EVP_PKEY_CTX_free);
  EVP_PKEY* key = nullptr;
  if (parameters == nullptr || context == nullptr || EVP_PKEY_fromdata_init(context.get()) != 1 ||
      EVP_PKEY_fromdata(context.get(), &key, EVP_PKEY_PUBLIC_KEY, parameters.get()) != 1) {
    return nullptr;
  }
  return KeyPtr(key);
}

inline KeyPtr ReadRsaKey(const Json& jwk) {
  const auto read_number = [&jwk](const char* name) {
    const std::string bytes = ReadBytes(jwk, name);
    return std::unique_ptr<BIGNUM, decltype(&BN_free)>(
        BN_bin2bn(reinterpret_cast<const unsigned char*>(bytes.data()), static_cast<int>(bytes.size()),
                  nullptr),
        &BN_free);
  };
  const auto modulus = read_number("n"), exponent = read_number("e");
  const ParameterBuilder builder(OSSL_PARAM_BLD_new(), &OSSL_PARAM_BLD_free);
  if (modulus == nullptr || exponent == nullptr || builder == nullptr || BN_is_zero(modulus.get()) ||
      OSSL_PARAM_BLD_push_BN(builder.get(), OSSL_PKEY_PARAM_RSA_N, modulus.get()) != 1 ||
      OSSL_PARAM_BLD_push_BN(builder.get(), OSSL_PKEY_PARAM_RSA_E, exponent.get()) != 1) {
    return nullptr;
  }
  return BuildKey("RSA", builder);
}

inline KeyPtr ReadEcKey(const Json& jwk) {
  const std::string curve = ReadText(jwk, "crv");
  const size_t bytes = curve == "P-256" ? 32 : curve == "P-384" ? 48 : curve == "P-521" ? 66 : 0;
  std::string point(1, POINT_CONVERSION_UNCOMPRESSED);
  for (const char* name : {"x", "y"}) {
    const std::string coordinate = ReadBytes(jwk, name);
    if (coordinate.empty() || coordinate.size() > bytes) return nullptr;
    point.append(bytes - coordinate.size(), '\0').append(coordinate);  // Some issuers drop leading zeros.
  }
  const ParameterBuilder builder(OSSL_PARAM_BLD_new(), &OSSL_PARAM_BLD_free);
  if (builder == nullptr ||
      OSSL_PARAM_BLD_push_utf8_string(builder.get(), OSSL_PKEY_PARAM_GROUP_NAME, curve.c_str(), 0) != 1 ||
      OSSL_PARAM_BLD_push_octet_string(builder.get(), OSSL_PKEY_PARAM_PUB_KEY, point.data(), point.size()) !=
          1) {
    return nullptr;
  }
  return BuildKey("EC", builder);
}

// Reads the key of the first certificate in `x5c`. The certificate is not verified, because the key set vouches for it.
inline KeyPtr ReadCertifiedKey(const Json& jwk) {
  const auto chain = jwk.find("x5c");
  if (chain == jwk.end() || !chain->is_array() || chain->empty() || !chain->front().is_string())
    return nullptr;
  // Unlike all other members, this one uses the standard alphabet.
  std::string text = chain->front().get<std::string>();
  std::erase_if(text, [](char c) { return c == '=' || c == '\r' || c == '\n'; });
  std::ranges::replace(text, '+', '-');
  std::ranges::replace(text, '/', '_');
  const std::string der = FromBase64(text).value_or("");
  const auto* at = reinterpret_cast<const unsigned char*>(der.data());
  const std::unique_ptr<X509, decltype(&X509_free)> certificate(
      d2i_X509(nullptr, &at, static_cast<long>(der.size())), &X509_free);
  return KeyPtr(certificate == nullptr ? nullptr : X509_get_pubkey(certificate.get()));
}

inline KeyPtr ReadKey(const Json& jwk) {
  if (ReadText(jwk, "n").empty() && ReadText(jwk, "x").empty()) return ReadCertifiedKey(jwk);
  const std::string type = ReadText(jwk, "kty");
  if (type == "RSA") return ReadRsaKey(jwk);
  if (type == "EC") return ReadEcKey(jwk);
  if (type != "OKP" || ReadText(jwk, "crv") != "Ed25519") return nullptr;
  const std::string bytes = ReadBytes(jwk, "x");
  return KeyPtr(EVP_PKEY_new_raw_public_key(
      EVP_PKEY_ED25519, nullptr, reinterpret_cast<const unsigned char*>(bytes.data()), bytes.size()));
}

// Returns why the entry is not meant for the signatures of tokens, or null. A null or empty member restricts nothing.
inline const char* FindWrongPurpose(const Json& jwk) {
  if (!jwk.is_object()) return "the entry is not a JSON object";
  if (ReadText(jwk, "kty") == "oct") return "it is a symmetric key";
  // A SPIFFE bundle marks its token keys with "jwt-svid".
  if (const auto use = jwk.find("use"); use != jwk.end() && !use->is_null()) {
    if (*use != "" && *use != "sig" && *use != "jwt-svid") return "its use is neither sig nor jwt-svid";
  }
  const auto operations = jwk.find("key_ops");
  if (operations == jwk.end() || operations->empty()) return nullptr;
  const bool verifies =
      std::find(operations->begin(), operations->end(), Json("verify")) != operations->end();
  return verifies ? nullptr : "its key_ops do not include verify";
}

// Returns why the key cannot be trusted with signatures, or null.
inline const char* FindWeakness(const EVP_PKEY* maybe_key) {
  constexpr const char* kUnsupported =
      "it is malformed, or not a key of the types RSA, P-256, P-384, P-521 or Ed25519";
  const int type = maybe_key == nullptr ? EVP_PKEY_NONE : EVP_PKEY_get_base_id(maybe_key);
  if (type == EVP_PKEY_EC) {
    std::array<char, 64> name = {};
    EVP_PKEY_get_group_name(maybe_key, name.data(), name.size(), nullptr);
    const int curve = OBJ_txt2nid(name.data());
    const bool is_known = curve == NID_X9_62_prime256v1 || curve == NID_secp384r1 || curve == NID_secp521r1;
    return is_known ? nullptr : kUnsupported;
  }
  if (type != EVP_PKEY_RSA) return type == EVP_PKEY_ED25519 ? nullptr : kUnsupported;
  if (EVP_PKEY_get_bits(maybe_key) < 2048) return "it is an RSA key of fewer than 2048 bits";
  // With the exponent 1, anyone could make a valid signature.
  BIGNUM* exponent = nullptr;
  const bool is_safe =
      EVP_PKEY_get_bn_param(maybe_key, OSSL_PKEY_PARAM_RSA_E, &exponent) == 1 && BN_num_bits(exponent) >= 2;
  BN_free(exponent);
  return is_safe ? nullptr : "its RSA exponent is missing or smaller than 2";
}

}  // namespace detail

// Reads the RSA keys of at least 2048 bits, the keys on the NIST curves, and the Ed25519 keys. It skips symmetric keys,
// encryption keys and malformed keys, and appends them to `maybe_skipped`, so the result may be empty. Returns an error text
// if `text` is not a key set.
inline std::string ParseKeySet(std::string_view text, std::vector<PublicKey>* out,
                               std::vector<SkippedKey>* maybe_skipped = nullptr) {
  constexpr size_t kKeysMax = 256;
  const Json document = Json::parse(text, nullptr, /*allow_exceptions=*/false);
  const auto keys = document.find("keys");
  if (keys == document.end() || !keys->is_array()) return "expected a JSON object with an array \"keys\"";
  if (keys->size() > kKeysMax) return "the key set has more than 256 keys";
  out->clear();
  for (const Json& jwk : *keys) {
    const char* reason = detail::FindWrongPurpose(jwk);
    KeyPtr key = reason == nullptr ? detail::ReadKey(jwk) : nullptr;
    if (reason == nullptr) reason = detail::FindWeakness(key.get());
    if (reason == nullptr) {
      out->push_back({detail::ReadText(jwk, "kid"), detail::ReadText(jwk, "alg"), std::move(key)});
    } else if (maybe_skipped != nullptr) {
      maybe_skipped->push_back({detail::ReadText(jwk, "kid"), reason});
    }
  }
  ERR_clear_error();
  return "";
}

}  // namespace keyway::jwt
