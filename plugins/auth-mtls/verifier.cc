// SPDX-License-Identifier: Apache-2.0
//
// Chains, purposes, lists; then the name.
#include "verifier.h"

#include <algorithm>
#include <vector>

#include "keyway/authenticator.h"
#include "keyway/uri_san.hpp"
#include "material.h"

namespace keyway::auth_mtls {
namespace {

constexpr size_t kNameBytesMax = sizeof(kw_principal::name);

tls::X509Ptr TakeDer(std::string_view* der) {
  const auto* at = reinterpret_cast<const unsigned char*>(der->data());
  const auto* const begin = at;
  tls::X509Ptr certificate(d2i_X509(nullptr, &at, static_cast<long>(der->size())));
  if (certificate != nullptr) der->remove_prefix(static_cast<size_t>(at - begin));
  return certificate;
}

Verdict Refuse(tls::Refusal refusal, const std::string& text) {
  ERR_clear_error();
  Verdict verdict;
  verdict.refusal = refusal;
  verdict.text = std::string(tls::Name(refusal)) + ": " + text;
  return verdict;
}

// A name with a control character or a NUL inside is none: others would read another name in it.
bool IsPlain(std::string_view name) {
  return !name.empty() && name.size() <= kNameBytesMax &&
         std::none_of(name.begin(), name.end(), [](char c) { return static_cast<unsigned char>(c) < 0x20; });
}

// The first SAN of the type, a GEN_ number.
std::string AlternativeName(X509* leaf, int type) {
  std::string first;
  tls::AnyAlternativeName(leaf, type, [&](std::string_view name) {
    first = name;
    return true;
  });
  return first;
}

bool NameOf(X509* leaf, const Policy& policy, std::string* name, std::string* why) {
  if (policy.is_peer) {
    // Members are known by their addresses, which the transport compares; this is for the log.
    *name = tls::CommonNameOf(leaf);
    if (!IsPlain(*name)) *name = AlternativeName(leaf, GEN_DNS);
    if (!IsPlain(*name)) *name = AlternativeName(leaf, GEN_URI);
    if (!IsPlain(*name)) name->clear();
    return true;
  }
  switch (policy.identity) {
    case IdentityKind::kNone:
      return true;
    case IdentityKind::kCommonName:
      *name = tls::CommonNameOf(leaf);
      if (!IsPlain(*name)) name->clear();  // The client may connect, like one without a CN.
      return true;
    case IdentityKind::kDnsName:
      *name = AlternativeName(leaf, GEN_DNS);
      *why = "the certificate has no usable DNS SAN";
      return IsPlain(*name);
    case IdentityKind::kUri:
      *name = AlternativeName(leaf, GEN_URI);
      *why = "the certificate has no usable URI SAN";
      return IsPlain(*name);
  }
  return false;
}

// Returns the extended key usages, one of which the chain must allow. The transport's handshake has checked the usage for
// the direction of a member's connection, which is not known here.
uint32_t ChooseUsages(const Policy& policy) {
  return policy.is_peer && !policy.needs_both_usages ? XKU_SSL_CLIENT | XKU_SSL_SERVER : XKU_SSL_CLIENT;
}

// Returns why the allow lists exclude the certificate, or an empty string.
std::string CheckAllowedNames(X509* leaf, const Policy& policy) {
  if (!policy.allowed_cns.empty() && std::ranges::count(policy.allowed_cns, tls::CommonNameOf(leaf)) == 0) {
    return policy.is_peer ? "the CN is not in peer_allowed_cns" : "the CN is not in allowed_cns";
  }
  const auto matches = [&](const std::string& name) {
    return name.find("://") != std::string::npos ? tls::MatchesUri(leaf, name) : tls::IsFor(leaf, name);
  };
  if (policy.allowed_hostnames.empty() || std::ranges::any_of(policy.allowed_hostnames, matches)) return "";
  return policy.is_peer ? "no SAN matches peer_allowed_hostnames" : "no SAN matches allowed_hostnames";
}

}  // namespace

Verdict Judge(X509_STORE* store, std::string_view leaf_der, std::string_view chain_der,
              const Policy& policy) {
  ERR_clear_error();
  const tls::X509Ptr leaf = TakeDer(&leaf_der);
  if (leaf == nullptr || !leaf_der.empty()) {
    return Refuse(tls::Refusal::kBadCertificate, "the certificate cannot be decoded");
  }
  std::vector<tls::X509Ptr> chain;
  while (!chain_der.empty() && chain.size() < tls::kChainLengthMax) {
    tls::X509Ptr next = TakeDer(&chain_der);
    if (next == nullptr) return Refuse(tls::Refusal::kBadCertificate, "the chain cannot be decoded");
    chain.push_back(std::move(next));
  }
  const std::string description = tls::Describe(leaf.get());
  if (store == nullptr)
    return Refuse(tls::Refusal::kUnknownAuthority, description + ": no CA certificates are configured");
  tls::Verification verified =
      tls::VerifyChain(store, leaf.get(), chain, {.usages = ChooseUsages(policy)}, tls::ChainChoice::kLastToExpire);
  if (!verified.is_valid()) {
    return Refuse(tls::RefusalOfVerify(verified.error), description + ": " + verified.Explain(leaf.get()));
  }
  if (policy.needs_both_usages && !tls::AllowsUsage(leaf.get(), XKU_SSL_SERVER)) {
    return Refuse(tls::Refusal::kBadCertificate,
                  description +
                      ": the extended key usage does not allow serverAuth, and a member certificate needs both usages");
  }
  std::string why = CheckAllowedNames(leaf.get(), policy);
  if (!why.empty()) return Refuse(tls::Refusal::kBadCertificate, description + ": " + why);
  Verdict verdict;
  if (!NameOf(leaf.get(), policy, &verdict.principal, &why)) {
    return Refuse(tls::Refusal::kNoIdentity, description + ": " + why);
  }
  ERR_clear_error();
  verdict.is_accepted = true;
  if (verified.chain.size() > 1) verdict.ca = std::move(verified.chain.back());
  return verdict;
}

}  // namespace keyway::auth_mtls
