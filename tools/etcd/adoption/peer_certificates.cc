// SPDX-License-Identifier: Apache-2.0
#include "adoption/peer_certificates.h"

#include <algorithm>
#include <ctime>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "keyway/text_file.hpp"
#include "keyway/uri_san.hpp"
#include "keyway/url.hpp"
#include "tls_socket/system_roots.h"

namespace keyway::etcd_flags {
namespace {

// Returns an empty text if the flag is not given, or its file cannot be read.
std::string ReadPemOfFlag(const Settings& settings, const char* flag) {
  constexpr size_t kBytesMax = 4 << 20;
  std::string text;
  return settings.IsGiven(flag) && ReadPemFile(settings.Value(flag), kBytesMax, &text).empty() ? text : "";
}

// Returns why the names of a valid certificate are refused, or an empty text.
std::string FindRefusedName(const Settings& settings, X509* leaf, const std::vector<std::string>& hosts) {
  const auto is_excluded = [&](const char* flag, const auto& matches) {
    return settings.IsGiven(flag) && std::ranges::none_of(settings.given.at(flag).items, matches);
  };
  const auto has_san = [&](const std::string& name) {
    return tls::IsFor(leaf, name) || tls::MatchesUri(leaf, name);
  };
  if (is_excluded("peer-cert-allowed-cn",
                  [&](const std::string& name) { return name == tls::CommonNameOf(leaf); })) {
    return "its CN is not in --peer-cert-allowed-cn";
  }
  if (is_excluded("peer-cert-allowed-hostname", has_san))
    return "no SAN matches --peer-cert-allowed-hostname";
  const bool needs_host =
      !hosts.empty() && !(settings.IsOn("peer-skip-client-san-verification") && tls::HasOnlyUriNames(leaf));
  return needs_host && std::ranges::none_of(hosts, has_san) ? "it has no SAN for " + hosts.front() : "";
}

// `hosts` is empty for the certificate with which the member dials. Otherwise the certificate must be for one of them.
absl::Status CheckChainOfFlag(const Settings& settings, const char* flag, X509_STORE* store,
                              const std::vector<std::string>& hosts) {
  const std::string pem = ReadPemOfFlag(settings, flag);
  const std::vector<tls::X509Ptr> chain = tls::ReadCertificates(Slice(pem));
  if (chain.empty()) return absl::OkStatus();
  X509* const leaf = chain.front().get();
  const tls::Verification verified =
      tls::VerifyChain(store, leaf, chain,
                       {.usages = static_cast<uint32_t>(hosts.empty() ? XKU_SSL_CLIENT : XKU_SSL_SERVER),
                        .time_s = std::time(nullptr),
                        .security_level = tls::ReadSystemSecurityLevel()});
  const std::string cause =
      verified.is_valid() ? FindRefusedName(settings, leaf, hosts) : verified.Explain(leaf);
  if (cause.empty()) return absl::OkStatus();
  return absl::FailedPreconditionError(
      absl::StrCat("members with the same flags would refuse the ", tls::Describe(leaf), " of --", flag, ": ",
                   cause, ". Replace that certificate, or correct the flags for peer TLS"));
}

}  // namespace

absl::Status CheckPeerCertificates(const Settings& settings, const Report& own) {
  const auto member = own.members.find(own.member_id);
  if (own.members.size() < 2 || member == own.members.end()) return absl::OkStatus();
  std::vector<std::string> hosts;
  for (const std::string& text : member->second.peer_urls) {
    Url url;
    std::string ignored;
    if (ParseUrl(text, &url, &ignored) && url.is_tls) hosts.push_back(FindCertificateHost(url));
  }
  if (hosts.empty()) return absl::OkStatus();
  const bool has_ca_file = settings.IsGiven("peer-trusted-ca-file");
  const std::string roots =
      has_ca_file ? ReadPemOfFlag(settings, "peer-trusted-ca-file") : tls::SystemRoots();
  const tls::StorePtr store(X509_STORE_new());
  std::string ignored;
  const std::string lists = tls::ConvertListsToPem(ReadPemOfFlag(settings, "peer-crl-file"));
  if (!tls::FillStore(store.get(), Slice(roots), Slice(lists), &ignored) && has_ca_file)
    return absl::OkStatus();
  const absl::Status served = CheckChainOfFlag(settings, "peer-cert-file", store.get(), hosts);
  if (!served.ok() || (!has_ca_file && !settings.IsOn("peer-client-cert-auth"))) return served;
  const char* const dialing =
      settings.IsGiven("peer-client-cert-file") ? "peer-client-cert-file" : "peer-cert-file";
  return CheckChainOfFlag(settings, dialing, store.get(), {});
}

}  // namespace keyway::etcd_flags
