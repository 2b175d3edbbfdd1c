// SPDX-License-Identifier: Apache-2.0
//
// Verifies a certificate with the results of Go's crypto/x509, on which etcd relies. OpenSSL's own verification is not used.
// It commits to one issuer by its name and key identifiers, and so fails for renewed CAs and for CAs that share a name.
// Here every certificate with the issuer's name is a candidate, the signature decides, and one valid chain suffices.
#pragma once

#include <algorithm>
#include <cstdint>
#include <ctime>
#include <functional>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "keyway/tls/parsed_certificate.hpp"
#include "keyway/tls/x509.hpp"

namespace keyway::tls {

// The most certificates that count beside the leaf, and the most signatures that one verification checks.
inline constexpr int kChainLengthMax = 100;

struct ChainRules {
  // The chain must allow one of these extended key usages. 0 accepts any.
  uint32_t usages = 0;
  // The time at which the chain must be valid, in seconds since 1970. Without it, the dates are ignored.
  std::optional<int64_t> time_s = std::nullopt;
  // OpenSSL's security level, which sets a minimum strength of keys and signatures.
  int security_level = 0;
};

struct Verification {
  bool is_valid() const { return error == X509_V_OK; }
  // Returns the cause, and names the certificate that it concerns unless that is `maybe_named`.
  std::string Explain(const X509* maybe_named = nullptr) const {
    return culprit.get() == maybe_named ? text : text + " (" + Describe(culprit.get()) + ")";
  }

  int error = X509_V_ERR_UNSPECIFIED;  // An X509_V_ code.
  std::string text;                    // The cause.
  X509Ptr culprit;                     // The certificate that the error concerns.
  std::vector<X509Ptr> chain;          // If it is valid: the leaf first, and the trust anchor last.
};

// Adds CA certificates and CRLs for VerifyChain(). OpenSSL's own verification would ignore the CRLs.
inline bool FillStore(X509_STORE* store, kw_slice roots, kw_slice lists, std::string* error) {
  ERR_clear_error();
  const int count = ForEachCertificate(
      roots, [&](X509Ptr certificate) { return X509_STORE_add_cert(store, certificate.get()) == 1; });
  if (count <= 0) {
    *error = "roots: " + (count == 0 ? std::string("no certificate") : LastError());
    return false;
  }
  if (lists.len == 0) {
    ERR_clear_error();
    return true;
  }
  const BioPtr bio = Memory(lists);
  size_t list_count = 0;
  while (X509_CRL* const next = PEM_read_bio_X509_CRL(bio.get(), nullptr, nullptr, nullptr)) {
    const CrlPtr list(next);
    if (X509_STORE_add_crl(store, next) != 1) {
      *error = "revocation list: " + LastError();
      return false;
    }
    ++list_count;
  }
  ERR_clear_error();
  if (list_count == 0) {
    *error = "revocation list: no CRL found";
    return false;
  }
  return true;
}

// Returns whether `issuer` has the name that `certificate` gives as its issuer, byte for byte, and has signed it.
inline bool HasSigned(X509* issuer, X509* certificate) {
  return detail::DerOf(X509_get_subject_name(issuer)) == detail::DerOf(X509_get_issuer_name(certificate)) &&
         X509_get0_pubkey(issuer) != nullptr && X509_verify(certificate, X509_get0_pubkey(issuer)) == 1;
}

namespace detail {

using Chain = std::span<const ParsedCertificate* const>;  // The leaf is first.

inline Verification Accept() { return {X509_V_OK, "", nullptr, {}}; }

inline Verification Reject(int error, X509* certificate, const std::string& cause = "") {
  return {
      error, cause.empty() ? X509_verify_cert_error_string(error) : cause, ShareCertificate(certificate), {}};
}

// Checks what concerns only one certificate and its place in the chain. The leaf has depth 0.
inline Verification CheckLink(const ParsedCertificate& link, size_t depth, bool is_anchor,
                              const ChainRules& rules) {
  constexpr int kBitsOfLevel[] = {0, 80, 112, 128, 192, 256};
  const int bits_min = kBitsOfLevel[std::clamp(rules.security_level, 0, 5)];
  X509* const x509 = link.x509;
  if (!link.defect.empty()) return Reject(X509_V_ERR_CERT_REJECTED, x509, link.defect);
  if (link.has_unhandled_critical_extension) return Reject(X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION, x509);
  if (rules.time_s && *rules.time_s < SecondsOf(X509_get0_notBefore(x509)))
    return Reject(X509_V_ERR_CERT_NOT_YET_VALID, x509);
  if (rules.time_s && *rules.time_s > SecondsOf(X509_get0_notAfter(x509)))
    return Reject(X509_V_ERR_CERT_HAS_EXPIRED, x509);
  if (!IsKeyTypeSupported(x509)) {
    return Reject(X509_V_ERR_CERT_REJECTED, x509, "unsupported key type; use RSA, ECDSA or Ed25519");
  }
  if (FindRsaBits(x509).value_or(kRsaBitsMin) < kRsaBitsMin ||
      EVP_PKEY_get_security_bits(X509_get0_pubkey(x509)) < bits_min) {
    return Reject(depth == 0 ? X509_V_ERR_EE_KEY_TOO_SMALL : X509_V_ERR_CA_KEY_TOO_SMALL, x509);
  }
  if (!is_anchor) {
    if (!IsSignatureAlgorithmSupported(x509)) {
      return Reject(
          X509_V_ERR_CA_MD_TOO_WEAK, x509,
          std::string("weak or unsupported signature algorithm ") + OBJ_nid2ln(X509_get_signature_nid(x509)));
    }
    int bits = bits_min;
    X509_get_signature_info(x509, nullptr, nullptr, &bits, nullptr);
    if (bits < bits_min) return Reject(X509_V_ERR_CA_MD_TOO_WEAK, x509);
  }
  if (depth == 0) return Accept();
  if (!link.is_ca || (!is_anchor && !link.has_basic_constraints)) {
    return Reject(X509_V_ERR_INVALID_CA, x509, "the issuer lacks the basic constraint CA:TRUE");
  }
  if (!link.may_sign_certificates) return Reject(X509_V_ERR_KEYUSAGE_NO_CERTSIGN, x509);
  if (depth - 1 > link.intermediates_max.value_or(depth))
    return Reject(X509_V_ERR_PATH_LENGTH_EXCEEDED, x509);
  return Accept();
}

inline Verification CheckUsages(Chain chain, uint32_t usages) {
  for (size_t i = 0; usages != 0 && i < chain.size(); ++i) {
    if ((usages & chain[i]->usages) == 0) {
      return Reject(X509_V_ERR_INVALID_PURPOSE, chain[i]->x509,
                    std::string("the extended key usage does not allow ") +
                        (usages == XKU_SSL_SERVER ? "serverAuth" : "clientAuth"));
    }
    usages &= chain[i]->usages;
  }
  return Accept();
}

inline Verification CheckNameConstraints(Chain chain) {
  for (size_t depth = 1; depth < chain.size(); ++depth) {
    const std::optional<NameConstraints>& constraints = chain[depth]->name_constraints;
    if (!constraints) continue;
    for (const ParsedCertificate* const issued : chain.first(depth)) {
      for (const GeneralName& name : issued->names) {
        if (const int error = constraints->Check(name); error != X509_V_OK)
          return Reject(error, issued->x509);
      }
    }
  }
  return Accept();
}

inline Verification CheckPolicies(Chain chain) {
  std::vector<const PolicyFields*> downwards;
  for (size_t depth = chain.size() - 1; depth-- > 0;) downwards.push_back(&chain[depth]->policy);
  if (ArePoliciesValid(downwards)) return Accept();
  return Reject(X509_V_ERR_NO_EXPLICIT_POLICY, chain[0]->x509, "the chain violates its policy constraints");
}

// Every CRL that the issuer signed counts, whatever its dates, its scope and the issuer's key usage. A CA without a CRL
// revokes nothing.
inline Verification CheckRevocations(Chain chain, X509_STORE_CTX* lookup) {
  for (size_t i = 0; i < chain.size(); ++i) {
    X509* const certificate = chain[i]->x509;
    X509* const issuer = chain[std::min(i + 1, chain.size() - 1)]->x509;
    STACK_OF(X509_CRL)* const lists = X509_STORE_CTX_get1_crls(lookup, X509_get_issuer_name(certificate));
    bool is_revoked = false;
    for (int j = 0; j < sk_X509_CRL_num(lists) && !is_revoked; ++j) {
      X509_CRL* const list = sk_X509_CRL_value(lists, j);
      X509_REVOKED* entry = nullptr;
      // Successive CAs often share a name, so the signature decides. The issuer of a trust anchor may be unknown.
      is_revoked = X509_CRL_get0_by_cert(list, &entry, certificate) == 1 &&
                   (X509_CRL_verify(list, X509_get0_pubkey(issuer)) == 1 ||
                    (issuer == certificate && !HasSigned(certificate, certificate)));
    }
    sk_X509_CRL_pop_free(lists, X509_CRL_free);
    if (is_revoked) return Reject(X509_V_ERR_CERT_REVOKED, certificate);
  }
  return Accept();
}

// Returns whether two certificates have the same subject, key and SANs. A chain contains at most one of them.
inline bool AreEquivalent(X509* one, X509* other) {
  const auto names_of = [](X509* certificate) {
    const int at = X509_get_ext_by_NID(certificate, NID_subject_alt_name, -1);
    return at < 0 ? "" : BytesOf(X509_EXTENSION_get_data(X509_get_ext(certificate, at)));
  };
  return DerOf(X509_get_subject_name(one)) == DerOf(X509_get_subject_name(other)) &&
         BytesOf(X509_get0_pubkey_bitstr(one)) == BytesOf(X509_get0_pubkey_bitstr(other)) &&
         names_of(one) == names_of(other);
}

// Searches from the trust anchors down to the leaf. In that direction, no key is used before a trusted CA has vouched for it,
// so an unknown peer cannot choose keys that are expensive to verify.
class ChainSearch {
 public:
  // Receives each valid chain, and returns whether it needs no other.
  using OnChain = std::function<bool(std::vector<X509Ptr>)>;

  ChainSearch(X509_STORE* store, const ChainRules& rules, OnChain on_chain)
      : lookup_(X509_STORE_CTX_new()), rules_(rules), on_chain_(std::move(on_chain)) {
    if (lookup_ != nullptr && X509_STORE_CTX_init(lookup_.get(), store, nullptr, nullptr) != 1)
      lookup_.reset();
  }

  // Returns a revocation, or else the cause to report if `on_chain` has received nothing. Call it once.
  Verification Run(X509* leaf, std::span<const X509Ptr> intermediates) {
    if (lookup_ == nullptr) return Reject(X509_V_ERR_OUT_OF_MEM, leaf);
    presented_.emplace_back(leaf);
    for (const X509Ptr& next : intermediates.first(std::min<size_t>(intermediates.size(), kChainLengthMax))) {
      const auto is_same = [&](const ParsedCertificate& known) {
        return X509_cmp(known.x509, next.get()) == 0;
      };
      if (std::ranges::none_of(presented_, is_same)) presented_.emplace_back(next.get());
    }
    for (const ParsedCertificate& one : presented_) {
      if (!one.defect.empty()) return Reject(X509_V_ERR_CERT_REJECTED, one.x509, one.defect);
      if (FindRsaBits(one.x509) > kRsaBitsMax)
        return Reject(X509_V_ERR_CERT_REJECTED, one.x509, "the RSA key exceeds 8192 bits");
    }
    const auto is_leaf = [&](const X509Ptr& anchor) { return X509_cmp(anchor.get(), leaf) == 0; };
    if (std::ranges::any_of(FindAnchors(X509_get_subject_name(leaf)), is_leaf)) {
      path_ = {presented_.data()};
      CheckPath();
    } else {
      SearchFromAnchors();
    }
    if (failure_) return std::move(*failure_);
    return Reject(X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY, leaf, "no trusted CA has signed the chain");
  }

 private:
  std::vector<X509Ptr> FindAnchors(const X509_NAME* subject) {
    STACK_OF(X509)* const found = X509_STORE_CTX_get1_certs(lookup_.get(), subject);
    std::vector<X509Ptr> anchors;
    while (X509* const next = sk_X509_shift(found)) anchors.emplace_back(next);
    sk_X509_free(found);
    return anchors;
  }

  void SearchFromAnchors() {
    std::set<std::string_view> issuers;
    for (const ParsedCertificate& issued : presented_) {
      const X509_NAME* const issuer = X509_get_issuer_name(issued.x509);
      if (!issuers.insert(DerOf(issuer)).second) continue;
      std::vector<X509Ptr> anchors = FindAnchors(issuer);
      // The key identifiers only say which CA to try first.
      if (const ASN1_OCTET_STRING* const wanted =
              anchors.size() > 1 ? X509_get0_authority_key_id(issued.x509) : nullptr) {
        std::ranges::stable_partition(anchors, [&](const X509Ptr& anchor) {
          const ASN1_OCTET_STRING* const id = X509_get0_subject_key_id(anchor.get());
          return id != nullptr && BytesOf(id) == BytesOf(wanted);
        });
      }
      for (const X509Ptr& anchor : anchors) {
        const ParsedCertificate parsed(anchor.get());
        path_ = {&parsed};
        if (Descend()) return;
      }
    }
  }

  // Extends `path_` by each certificate that its front has signed. Returns whether the search ends.
  bool Descend() {
    X509* const issuer = path_.front()->x509;
    for (const ParsedCertificate& next : presented_) {
      const auto repeats = [&](const ParsedCertificate* link) {
        return AreEquivalent(link->x509, next.x509);
      };
      if (DerOf(X509_get_issuer_name(next.x509)) != DerOf(X509_get_subject_name(issuer)) ||
          std::ranges::any_of(path_, repeats)) {
        continue;
      }
      if (++signature_count_ > kChainLengthMax) return true;
      if (!HasSigned(issuer, next.x509)) continue;
      path_.insert(path_.begin(), &next);
      if (&next == presented_.data() ? CheckPath() : Descend()) return true;
      path_.erase(path_.begin());
    }
    return false;
  }

  // Judges a path whose signatures are correct. Returns whether the search ends.
  bool CheckPath() {
    Verification result = CheckRevocations(path_, lookup_.get());
    if (!result.is_valid()) {
      failure_ = std::move(result);
      return true;
    }
    for (size_t depth = 0; depth < path_.size() && result.is_valid(); ++depth) {
      result = CheckLink(*path_[depth], depth, depth + 1 == path_.size(), rules_);
    }
    if (result.is_valid()) result = CheckUsages(path_, rules_.usages);
    if (result.is_valid()) result = CheckNameConstraints(path_);
    if (result.is_valid()) result = CheckPolicies(path_);
    if (!result.is_valid()) {
      if (!failure_) failure_ = std::move(result);
      return false;
    }
    for (const ParsedCertificate* const link : path_) result.chain.push_back(ShareCertificate(link->x509));
    // Another path may lead through a presented CA that is revoked.
    return on_chain_(std::move(result.chain)) && presented_.size() == 1;
  }

  // It only finds certificates and CRLs.
  std::unique_ptr<X509_STORE_CTX, Deleter<X509_STORE_CTX_free>> lookup_;
  const ChainRules rules_;
  const OnChain on_chain_;
  std::vector<ParsedCertificate> presented_;    // The leaf is first.
  std::vector<const ParsedCertificate*> path_;  // The trust anchor is last.
  int signature_count_ = 0;
  std::optional<Verification> failure_;  // A revocation, or that of the first path with correct signatures.
};

}  // namespace detail

// Which of several valid chains VerifyChain() returns.
enum class ChainChoice : uint8_t { kFirst, kLastToExpire };

// Verifies `leaf` against the certificates of `store`, each of which is a trust anchor, and against its CRLs.
// A revocation in any chain counts. `intermediates` may be in any order, and may contain unrelated certificates.
// The host is not checked; see IsFor().
inline Verification VerifyChain(X509_STORE* store, X509* leaf, std::span<const X509Ptr> intermediates,
                                const ChainRules& rules, ChainChoice choice = ChainChoice::kFirst) {
  // If the same certificate expires first in two chains, the next one decides.
  const auto list_expiries = [](const std::vector<X509Ptr>& chain) {
    std::vector<int64_t> times_s = {INT64_MAX};
    for (const X509Ptr& one : chain) times_s.push_back(SecondsOf(X509_get0_notAfter(one.get())));
    std::ranges::sort(times_s);
    return times_s;
  };
  std::vector<X509Ptr> best;
  ERR_set_mark();
  Verification failure = detail::ChainSearch(store, rules, [&](std::vector<X509Ptr> chain) {
                           if (best.empty() || list_expiries(chain) > list_expiries(best))
                             best = std::move(chain);
                           return choice == ChainChoice::kFirst;
                         }).Run(leaf, intermediates);
  ERR_pop_to_mark();
  if (best.empty() || failure.error == X509_V_ERR_CERT_REVOKED) return failure;
  return {X509_V_OK, "", nullptr, std::move(best)};
}

// Returns whether the extended key usage of this certificate allows `usage`, XKU_SSL_SERVER or XKU_SSL_CLIENT.
inline bool AllowsUsage(X509* certificate, uint32_t usage) {
  return (detail::ParsedCertificate(certificate).usages & usage) != 0;
}

}  // namespace keyway::tls
