// SPDX-License-Identifier: Apache-2.0
//
// The fields of one certificate that a verification needs, and the certificates and algorithms that Go does not support.
// OpenSSL only decodes here. Its summary of the extensions is not used, because it follows other rules.
#pragma once

#include <openssl/ec.h>

#include <algorithm>
#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "keyway/tls/alternative_names.hpp"
#include "keyway/tls/policies.hpp"
#include "keyway/tls/x509.hpp"

namespace keyway::tls::detail {

inline constexpr int kRsaBitsMin = 1024, kRsaBitsMax = 8192;

inline std::string_view DerOf(const X509_NAME* name) {
  const unsigned char* der = nullptr;
  size_t size = 0;
  return X509_NAME_get0_der(name, &der, &size) == 1
             ? std::string_view(reinterpret_cast<const char*>(der), size)
             : "";
}

// Returns whether each attribute has only the characters of its string type. OpenSSL has checked the Unicode types.
inline bool HasValidCharacters(const X509_NAME* name) {
  const auto is_printable = [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '&' && c <= ':') || c == ' ' ||
           c == '=' || c == '?';
  };
  for (int i = 0; i < X509_NAME_entry_count(name); ++i) {
    const ASN1_STRING* const value = X509_NAME_ENTRY_get_data(X509_NAME_get_entry(name, i));
    const std::string_view text = BytesOf(value);
    const int type = ASN1_STRING_type(value);
    if ((type == V_ASN1_PRINTABLESTRING && !std::ranges::all_of(text, is_printable)) ||
        (type == V_ASN1_IA5STRING && !IsAscii(text)) ||
        (type == V_ASN1_NUMERICSTRING && text.find_first_not_of("0123456789 ") != std::string_view::npos)) {
      return false;
    }
  }
  return true;
}

// Returns whether an RSA or elliptic curve key has the encoding that Go requires, which includes a NIST curve by its name.
inline bool IsKeyEncodingSupported(const X509* certificate) {
  ASN1_OBJECT* algorithm = nullptr;
  const unsigned char* key = nullptr;
  int key_bytes = 0, parameter_type = 0;
  X509_ALGOR* details = nullptr;
  const void* parameter = nullptr;
  if (X509_PUBKEY_get0_param(&algorithm, &key, &key_bytes, &details, X509_get_X509_PUBKEY(certificate)) != 1)
    return false;
  X509_ALGOR_get0(nullptr, &parameter_type, &parameter, details);
  if (OBJ_obj2nid(algorithm) == NID_rsaEncryption) return parameter_type == V_ASN1_NULL;
  if (OBJ_obj2nid(algorithm) != NID_X9_62_id_ecPublicKey) return true;
  if (parameter_type != V_ASN1_OBJECT || key_bytes == 0 || key[0] != POINT_CONVERSION_UNCOMPRESSED)
    return false;
  const int curve = OBJ_obj2nid(static_cast<const ASN1_OBJECT*>(parameter));
  return curve == NID_secp224r1 || curve == NID_X9_62_prime256v1 || curve == NID_secp384r1 ||
         curve == NID_secp521r1;
}

inline bool IsMlDsa(int nid) {
  return nid != NID_undef && std::string_view(OBJ_nid2ln(nid)).starts_with("ML-DSA-");
}

// Returns whether Go can verify signatures of this certificate's key.
inline bool IsKeyTypeSupported(const X509* certificate) {
  ASN1_OBJECT* algorithm = nullptr;
  X509_PUBKEY_get0_param(&algorithm, nullptr, nullptr, nullptr, X509_get_X509_PUBKEY(certificate));
  const int nid = OBJ_obj2nid(algorithm);
  return X509_get0_pubkey(certificate) != nullptr &&
         (nid == NID_rsaEncryption || nid == NID_X9_62_id_ecPublicKey || nid == NID_ED25519 || IsMlDsa(nid));
}

// Returns the size of an RSA key, or nothing for another key.
inline std::optional<int> FindRsaBits(const X509* certificate) {
  const EVP_PKEY* const key = X509_get0_pubkey(certificate);
  if (key == nullptr || EVP_PKEY_get_base_id(key) != EVP_PKEY_RSA) return std::nullopt;
  return EVP_PKEY_get_bits(key);
}

// Returns whether Go accepts the algorithm with which the certificate was signed.
inline bool IsSignatureAlgorithmSupported(X509* certificate) {
  const int nid = X509_get_signature_nid(certificate);
  if (nid == NID_ED25519 || IsMlDsa(nid)) return true;
  int digest = NID_undef, key_type = NID_undef;
  uint32_t flags = 0;
  if (X509_get_signature_info(certificate, &digest, &key_type, nullptr, &flags) != 1) return false;
  // For RSA-PSS, the flag means that the mask uses the same digest, and that the salt has the digest's length.
  const bool is_known = key_type == NID_rsaEncryption || key_type == NID_X9_62_id_ecPublicKey ||
                        (key_type == NID_rsassaPss && (flags & X509_SIG_INFO_TLS) != 0);
  return is_known && (digest == NID_sha256 || digest == NID_sha384 || digest == NID_sha512);
}

struct ParsedCertificate {
  // `certificate` is borrowed.
  explicit ParsedCertificate(X509* certificate) : x509(certificate) {
    const X509_ALGOR* outer_algorithm = nullptr;
    X509_get0_signature(nullptr, &outer_algorithm, x509);
    if (X509_get_version(x509) < X509_VERSION_1 || X509_get_version(x509) > X509_VERSION_3) {
      defect = "unknown X.509 version";
    } else if (ASN1_STRING_type(X509_get0_serialNumber(x509)) == V_ASN1_NEG_INTEGER) {
      defect = "negative serial number";
    } else if (X509_ALGOR_cmp(outer_algorithm, X509_get0_tbs_sigalg(x509)) != 0) {
      defect = "two different signature algorithms";
    } else if (!HasValidCharacters(X509_get_subject_name(x509)) ||
               !HasValidCharacters(X509_get_issuer_name(x509))) {
      defect = "the subject or the issuer has a character that its string type does not allow";
    } else if (ASN1_TIME_check(X509_get0_notBefore(x509)) != 1 ||
               ASN1_TIME_check(X509_get0_notAfter(x509)) != 1) {
      defect = "malformed validity period";
    } else if (!IsKeyEncodingSupported(x509)) {
      defect = "unsupported elliptic curve or key encoding";
    }
    if (X509_get_version(x509) != X509_VERSION_3) return;
    is_ca = false;
    policy.is_self_issued = DerOf(X509_get_subject_name(x509)) == DerOf(X509_get_issuer_name(x509));
    std::set<std::string> seen;
    for (int i = 0; i < X509_get_ext_count(x509) && defect.empty(); ++i) {
      // OpenSSL 3 declares the getters of an extension without const.
      auto* const extension = const_cast<X509_EXTENSION*>(X509_get_ext(x509, i));
      const ASN1_OBJECT* const id = X509_EXTENSION_get_object(extension);
      const bool is_new = seen.insert(EncodeOid(id)).second;
      if (is_new && ReadExtension(extension)) continue;
      char name[80] = "";
      OBJ_obj2txt(name, sizeof name, id, 0);
      defect = std::string(is_new ? "invalid extension " : "repeated extension ") + name;
    }
  }

  X509* x509;
  std::string
      defect;  // Why Go would not parse the certificate. If it is set, the other fields are incomplete.
  bool has_unhandled_critical_extension = false;
  bool is_ca =
      true;  // A certificate of version 1 has no basic constraints, and can be a CA only as a trust anchor.
  bool has_basic_constraints = false;
  bool may_sign_certificates = true;
  std::optional<uint64_t> intermediates_max;
  uint32_t usages = XKU_SSL_SERVER | XKU_SSL_CLIENT;
  std::vector<GeneralName> names;
  std::optional<NameConstraints> name_constraints;
  PolicyFields policy;

 private:
  // Calls `read` with the decoded value of the extension. Returns false if either fails.
  template <typename Value, auto kFree, typename Read>
  static bool Decode(X509_EXTENSION* extension, Read read) {
    const std::unique_ptr<Value, Deleter<kFree>> value(static_cast<Value*>(X509V3_EXT_d2i(extension)));
    return value != nullptr && read(value.get());
  }

  static void FreeMappings(POLICY_MAPPINGS* list) { sk_POLICY_MAPPING_pop_free(list, POLICY_MAPPING_free); }

  // A negative number sets no limit.
  static bool ReadLimit(const ASN1_INTEGER* maybe_number, int64_t* limit) {
    int64_t number = -1;
    if (maybe_number != nullptr && ASN1_INTEGER_get_int64(&number, maybe_number) != 1) return false;
    if (number >= 0) *limit = number;
    return true;
  }

  // Returns false if the extension is invalid.
  bool ReadExtension(X509_EXTENSION* extension) {
    const bool is_critical = X509_EXTENSION_get_critical(extension) == 1;
    switch (OBJ_obj2nid(X509_EXTENSION_get_object(extension))) {
      case NID_basic_constraints:
        return Decode<BASIC_CONSTRAINTS, BASIC_CONSTRAINTS_free>(extension, [&](const auto* value) {
          has_basic_constraints = true;
          is_ca = value->ca != 0;
          return value->pathlen == nullptr ||
                 ASN1_INTEGER_get_uint64(&intermediates_max.emplace(), value->pathlen) == 1;
        });
      case NID_key_usage:
        return Decode<ASN1_BIT_STRING, ASN1_BIT_STRING_free>(extension, [&](const auto* bits) {
          constexpr int kKeyCertSign = 5, kBitCount = 9;
          bool is_empty = true;
          for (int bit = 0; bit < kBitCount; ++bit)
            is_empty = is_empty && ASN1_BIT_STRING_get_bit(bits, bit) == 0;
          may_sign_certificates = is_empty || ASN1_BIT_STRING_get_bit(bits, kKeyCertSign) == 1;
          return true;
        });
      case NID_ext_key_usage:
        return Decode<EXTENDED_KEY_USAGE, EXTENDED_KEY_USAGE_free>(extension, [&](const auto* list) {
          if (sk_ASN1_OBJECT_num(list) > 0) usages = 0;
          for (int i = 0; i < sk_ASN1_OBJECT_num(list); ++i) {
            const int usage = OBJ_obj2nid(sk_ASN1_OBJECT_value(list, i));
            if (usage == NID_server_auth || usage == NID_anyExtendedKeyUsage) usages |= XKU_SSL_SERVER;
            if (usage == NID_client_auth || usage == NID_anyExtendedKeyUsage) usages |= XKU_SSL_CLIENT;
          }
          return true;
        });
      case NID_subject_alt_name:
        return Decode<GENERAL_NAMES, GENERAL_NAMES_free>(extension, [&](const auto* list) {
          for (int i = 0; i < sk_GENERAL_NAME_num(list); ++i) {
            if (auto name = ReadGeneralName(sk_GENERAL_NAME_value(list, i)))
              names.push_back(std::move(*name));
          }
          has_unhandled_critical_extension |= is_critical && names.empty();
          return std::ranges::all_of(names, IsValidAlternativeName);
        });
      case NID_name_constraints:
        return Decode<NAME_CONSTRAINTS, NAME_CONSTRAINTS_free>(extension, [&](const auto* value) {
          NameConstraints& read = name_constraints.emplace();
          return ReadSubtrees(value->permittedSubtrees, is_critical, &read.permitted) &&
                 ReadSubtrees(value->excludedSubtrees, is_critical, &read.excluded) &&
                 std::max(sk_GENERAL_SUBTREE_num(value->permittedSubtrees),
                          sk_GENERAL_SUBTREE_num(value->excludedSubtrees)) > 0;
        });
      case NID_certificate_policies:
      case NID_policy_mappings:
      case NID_policy_constraints:
      case NID_inhibit_any_policy:
        return ReadPolicyExtension(extension);
      case NID_crl_distribution_points:
        return true;
      case NID_authority_key_identifier:
      case NID_subject_key_identifier:
      case NID_info_access:
        return !is_critical;
      default:
        has_unhandled_critical_extension |= is_critical;
        return true;
    }
  }

  bool ReadPolicyExtension(X509_EXTENSION* extension) {
    switch (OBJ_obj2nid(X509_EXTENSION_get_object(extension))) {
      case NID_certificate_policies:
        return Decode<CERTIFICATEPOLICIES, CERTIFICATEPOLICIES_free>(extension, [&](const auto* list) {
          for (int i = 0; i < sk_POLICYINFO_num(list); ++i) {
            if (!policy.policies.insert(EncodeOid(sk_POLICYINFO_value(list, i)->policyid)).second)
              return false;
          }
          return true;
        });
      case NID_policy_mappings:
        return Decode<POLICY_MAPPINGS, FreeMappings>(extension, [&](const auto* list) {
          for (int i = 0; i < sk_POLICY_MAPPING_num(list); ++i) {
            const POLICY_MAPPING* const one = sk_POLICY_MAPPING_value(list, i);
            policy.mappings.emplace(EncodeOid(one->issuerDomainPolicy), EncodeOid(one->subjectDomainPolicy));
          }
          return true;
        });
      case NID_policy_constraints:
        return Decode<POLICY_CONSTRAINTS, POLICY_CONSTRAINTS_free>(extension, [&](const auto* value) {
          return ReadLimit(value->requireExplicitPolicy, &policy.until_required) &&
                 ReadLimit(value->inhibitPolicyMapping, &policy.until_no_mapping);
        });
      default:
        return Decode<ASN1_INTEGER, ASN1_INTEGER_free>(
            extension, [&](const auto* value) { return ReadLimit(value, &policy.until_no_any); });
    }
  }

  bool ReadSubtrees(const STACK_OF(GENERAL_SUBTREE) * subtrees, bool is_critical,
                    std::vector<GeneralName>* out) {
    for (int i = 0; i < sk_GENERAL_SUBTREE_num(subtrees); ++i) {
      std::optional<GeneralName> constraint = ReadGeneralName(sk_GENERAL_SUBTREE_value(subtrees, i)->base);
      has_unhandled_critical_extension |= is_critical && !constraint;
      if (constraint) out->push_back(std::move(*constraint));
    }
    return std::ranges::all_of(*out, IsValidConstraint);
  }
};

}  // namespace keyway::tls::detail
