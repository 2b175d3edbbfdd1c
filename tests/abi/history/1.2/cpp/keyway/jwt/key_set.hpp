// SPDX-License-Identifier: Apache-2.0
//
// The public signature keys of a JSON Web Key Set (RFC 7517). Needs OpenSSL's libcrypto and nlohmann-json.
#pragma once

#include <openssl/bn.h>
#include <openssl/core_names.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/param_build.h>

#include <algorithm>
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
  // With the exponent 1, anyone could make a valid signature.
  if (modulus == nullptr || exponent == nullptr || builder == nullptr || BN_num_bits(modulus.get()) < 2048 ||
      BN_num_bits(exponent.get()) < 2 ||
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

inline KeyPtr ReadKey(const Json& jwk) {
  if (jwk.contains("use") && ReadText(jwk, "use") != "sig") return nullptr;
  if (const auto operations = jwk.find("key_ops"); operations != jwk.end()) {
    if (std::find(operations->begin(), operations->end(), Json("verify")) == operations->end())
      return nullptr;
  }
  const std::string type = ReadText(jwk, "kty");
  if (type == "RSA") return ReadRsaKey(jwk);
  if (type == "EC") return ReadEcKey(jwk);
  if (type != "OKP" || ReadText(jwk, "crv") != "Ed25519") return nullptr;
  const std::string bytes = ReadBytes(jwk, "x");
  return KeyPtr(EVP_PKEY_new_raw_public_key(
      EVP_PKEY_ED25519, nullptr, reinterpret_cast<const unsigned char*>(bytes.data()), bytes.size()));
}

}  // namespace detail

// Reads the RSA keys of at least 2048 bits, the keys on the NIST curves, and the Ed25519 keys. It skips symmetric keys,
// encryption keys and malformed keys, so the result may be empty. Returns an error text if `text` is not a key set.
inline std::string ParseKeySet(std::string_view text, std::vector<PublicKey>* out) {
  constexpr size_t kKeysMax = 256;
  const Json document = Json::parse(text, nullptr, /*allow_exceptions=*/false);
  const auto keys = document.find("keys");
  if (keys == document.end() || !keys->is_array()) return "expected a JSON object with an array \"keys\"";
  if (keys->size() > kKeysMax) return "the key set has more than 256 keys";
  out->clear();
  for (const Json& jwk : *keys) {
    KeyPtr key = detail::ReadKey(jwk);
    if (key != nullptr)
      out->push_back({detail::ReadText(jwk, "kid"), detail::ReadText(jwk, "alg"), std::move(key)});
  }
  ERR_clear_error();
  return "";
}

}  // namespace keyway::jwt
