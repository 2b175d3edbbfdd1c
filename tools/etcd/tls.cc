// SPDX-License-Identifier: Apache-2.0
#include <openssl/ssl.h>

#include <algorithm>

#include "draft.h"
#include "keyway/public_token.h"
#include "keyway/uri_san.hpp"
#include "keyway/url.hpp"

namespace keyway::etcd_flags {
namespace {

bool IsTls(const std::string& url) { return url.starts_with("https://") || url.starts_with("unixs://"); }
bool HasTls(const std::vector<std::string>& urls) { return std::any_of(urls.begin(), urls.end(), IsTls); }

std::vector<std::string> HostsOf(const std::vector<std::string>& urls) {
  std::vector<std::string> hosts;
  for (const std::string& text : urls) {
    Url url;
    std::string error;
    if (ParseUrl(text, &url, &error, UrlUse::kClients) && (!url.is_unix || url.is_tls) && !url.host.empty()) {
      hosts.push_back(FindCertificateHost(url));
    }
  }
  return hosts;
}

// Go knows these suites, but OpenSSL may be built without them.
bool IsObsoleteCipher(std::string_view name) {
  constexpr std::string_view kNames[] = {"TLS_RSA_WITH_RC4_128_SHA", "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
                                         "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA", "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
                                         "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA"};
  return std::find(std::begin(kNames), std::end(kNames), name) != std::end(kNames);
}

// Returns the OpenSSL names of --cipher-suites. Only the names of TLS 1.3 suites begin with "TLS_".
std::vector<std::string> CipherNames(Draft* draft) {
  std::vector<std::string> names;
  for (const std::string& name : draft->settings.List("cipher-suites")) {
    if (IsObsoleteCipher(name)) {
      draft->Warn("cipher-suites", name + " is insecure and stays disabled");
      continue;
    }
    std::string_view found = OPENSSL_cipher_name(name.c_str());
    if (found == "(NONE)" && name.ends_with("_POLY1305")) {  // Go also accepts these without their suffix.
      found = OPENSSL_cipher_name((name + "_SHA256").c_str());
    }
    if (found == "(NONE)") draft->Reject("cipher-suites", "unknown cipher suite " + name);
    names.emplace_back(found);
  }
  return names;
}

// Returns "1.2" or "1.3", or `fallback` if the flag is not given.
std::string VersionOf(Draft* draft, std::string_view flag, const char* fallback) {
  if (!draft->settings.IsGiven(flag)) return fallback;
  const std::string value = draft->settings.Value(flag);
  if (value == "TLS1.2" || value == "TLS1.3") return value.substr(3);
  draft->Reject(flag, "expected the TLS version TLS1.2 or TLS1.3");
  return fallback;
}

// Like etcd, this checks the flags even if no listener uses TLS.
void TakeProtocol(Draft* draft, bool is_encrypted) {
  std::string min = VersionOf(draft, "tls-min-version", "1.2"), min_source = draft->Source("tls-min-version");
  const std::string max = VersionOf(draft, "tls-max-version", "1.3");
  if (min > max) draft->Reject("tls-max-version", "it is lower than --tls-min-version");
  const std::vector<std::string> ciphers = CipherNames(draft);
  if (draft->settings.IsGiven("cipher-suites")) {
    const auto new_count = static_cast<size_t>(std::count_if(
        ciphers.begin(), ciphers.end(), [](const std::string& name) { return name.starts_with("TLS_"); }));
    if (min == "1.3" && new_count == 0) {
      draft->Reject("cipher-suites", "it lists no TLS 1.3 suite, and --tls-min-version is TLS1.3");
    }
    if (new_count == ciphers.size()) {  // Without a suite of TLS 1.2, that version must not be offered.
      if (max == "1.2")
        draft->Reject("cipher-suites", "it lists no usable suite for --tls-max-version=TLS1.2");
      min = "1.3";
      min_source = draft->Source("cipher-suites");
    }
  }
  if (!is_encrypted) return;
  if (min != "1.2") draft->toml.Set("auth-mtls", "min_version", Quoted(min), min_source);
  if (max != "1.3")
    draft->toml.Set("auth-mtls", "max_version", Quoted(max), draft->Source("tls-max-version"));
  if (!ciphers.empty()) {
    draft->toml.Set("auth-mtls", "ciphers", Quoted(Join(ciphers, ':')), draft->Source("cipher-suites"));
  }
}

// The items are not trimmed: etcd compares them exactly as given.
void SetAllowList(Draft* draft, std::string_view option, std::string_view flag) {
  const auto found = draft->settings.given.find(flag);
  if (found == draft->settings.given.end()) return;
  draft->toml.Set("auth-mtls", option, Quoted(found->second.items), found->second.source);
}

// Returns those of `flags` that are set to something other than their default.
std::vector<std::string_view> FlagsInUse(const Draft& draft, std::initializer_list<std::string_view> flags) {
  std::vector<std::string_view> used;
  for (const std::string_view flag : flags) {
    const bool is_off = FindFlag(flag)->kind == Kind::kBool && !draft.settings.IsOn(flag);
    if (draft.settings.IsGiven(flag) && !is_off) used.push_back(flag);
  }
  return used;
}

// Whether the base gives one of these options of auth-mtls a value other than empty or false.
bool BaseUses(const Draft& draft, std::initializer_list<std::string_view> keys) {
  const base_config::Section* const base = draft.toml.FindBase("auth-mtls");
  return base != nullptr && std::ranges::any_of(keys, [&](std::string_view key) {
           const base_config::Option* const option = base->Find(key);
           return option != nullptr && (option->literal == "true" || !base->GetText(key).empty());
         });
}

void WarnOfUnprotectedPort(Draft* draft, std::string_view key, const std::string& port) {
  if (!BaseUses(*draft, {key})) return;
  draft->settings.warnings.push_back(std::string(key) + " in " + draft->toml.FindBase("auth-mtls")->file +
                                     ": does not protect the " + port + " port, because no URL in --listen-" +
                                     port + "-urls uses TLS");
}

// A base with a CA has its own rules for client certificates. Only the flags that were given change them.
void AdjustClientVerification(Draft* draft) {
  const bool authenticates = draft->settings.IsOn("client-cert-auth");
  if (draft->settings.IsGiven("trusted-ca-file")) draft->toml.Unset("auth-mtls", "system_roots");
  if (authenticates && draft->toml.Get("auth-mtls", "identity") == Quoted("none")) {
    draft->toml.Unset("auth-mtls", "identity");
  }
  if (!authenticates && draft->settings.IsGiven("client-cert-auth")) {
    draft->toml.Set("auth-mtls", "identity", Quoted("none"), draft->Source("client-cert-auth"));
  }
}

void UseSelfSigned(Draft* draft, const std::string& port, const std::string& prefix,
                   const std::vector<std::string>& urls, const std::string& source) {
  SelfSigned wanted;
  wanted.folder = draft->plan.data_dir + "/fixtures/" + port;
  wanted.hosts = HostsOf(urls);
  if (port == "client") {
    for (std::string& host : HostsOf(draft->settings.List("advertise-client-urls"))) {
      wanted.hosts.push_back(std::move(host));
    }
    for (const char* host : {"localhost", "127.0.0.1", "::1"}) wanted.hosts.emplace_back(host);
  }
  if (wanted.hosts.empty()) wanted.hosts.emplace_back("localhost");
  const int64_t years = std::min<int64_t>(draft->settings.Number("self-signed-cert-validity"), 1000);
  if (years == 0) draft->Reject("self-signed-cert-validity", "expected at least 1 year");
  wanted.is_for_members = port == "peer";
  // An expiry would not protect the peer port, because a holder of the token can issue another certificate.
  if (!wanted.is_for_members && draft->settings.IsGiven("self-signed-cert-validity")) wanted.years = years;
  wanted.cluster_token = draft->plan.initial_cluster.token;
  draft->toml.Set("auth-mtls", prefix + "cert_file", Quoted(wanted.folder + "/cert.pem"), source);
  draft->toml.Set("auth-mtls", prefix + "key_file", Quoted(wanted.folder + "/key.pem"), source);
  draft->plan.certificates.push_back(std::move(wanted));
}

void TakeClientVerification(Draft* draft) {
  const bool has_roots = draft->settings.IsGiven("trusted-ca-file");
  draft->SetText("auth-mtls", "ca_file", "trusted-ca-file");
  draft->SetText("auth-mtls", "crl_file", "client-crl-file");
  SetAllowList(draft, "allowed_cns", "client-cert-allowed-cn");
  SetAllowList(draft, "allowed_hostnames", "client-cert-allowed-hostname");
  if ((has_roots || draft->settings.IsOn("client-cert-auth")) &&
      draft->toml.Get("auth-mtls", "client_certificate") == Quoted("optional")) {
    draft->toml.Unset("auth-mtls", "client_certificate");
  }
  if (BaseUses(*draft, {"ca_file", "system_roots"})) return AdjustClientVerification(draft);
  if (draft->settings.IsOn("client-cert-auth")) {
    AdjustClientVerification(draft);
    if (has_roots) return;
    draft->toml.Set("auth-mtls", "system_roots", "true", "no --trusted-ca-file");
    return draft->Warn("client-cert-auth",
                       "without --trusted-ca-file, a certificate from any CA of the system is accepted");
  }
  if (has_roots) {  // etcd then verifies the certificate, but takes no user from it.
    return draft->toml.SetDefault("auth-mtls", "identity", Quoted("none"), "no --client-cert-auth");
  }
  draft->toml.SetDefault("auth-mtls", "client_certificate", Quoted("optional"), "no --trusted-ca-file");
  if (BaseUses(*draft, {"crl_file", "allowed_cns", "allowed_hostnames"})) {
    draft->Fail("the restrictions on client certificates in " + draft->toml.FindBase("auth-mtls")->file +
                " cannot be enforced, because clients need no certificate. Set --trusted-ca-file");
  }
  for (const std::string_view flag :
       FlagsInUse(*draft, {"client-crl-file", "client-cert-allowed-cn", "client-cert-allowed-hostname"})) {
    draft->Fail(draft->Source(flag) +
                " cannot be enforced, because clients need no certificate. Remove it, or give every client a "
                "certificate and set --trusted-ca-file");
  }
}

void TakeClientTls(Draft* draft) {
  if (FlagsInUse(*draft, {"cert-file", "key-file"}).size() == 2 || BaseUses(*draft, {"cert_file"})) {
    draft->SetText("auth-mtls", "cert_file", "cert-file");
    draft->SetText("auth-mtls", "key_file", "key-file");
  } else if (FlagsInUse(*draft, {"cert-file", "key-file"}).empty() && draft->settings.IsOn("auto-tls")) {
    UseSelfSigned(draft, "client", "", draft->client_urls, draft->Source("auto-tls"));
  } else {
    return draft->Fail("a client listener uses TLS: set both --cert-file and --key-file, or only --auto-tls");
  }
  TakeClientVerification(draft);
}

// With state auto, the server admits every node that passes the certificate check. `weakness` says why anyone can.
void RequireSecretToken(Draft* draft, const std::string& weakness) {
  const auto& initial = draft->plan.initial_cluster;
  if (initial.state != "auto" || !IsPublicToken(initial.token)) return;
  draft->Fail(
      "--initial-cluster-state=auto would let anyone join the cluster: the cluster token is well known, "
      "and " +
      weakness + ". Set a secret --initial-cluster-token, or use peer certificates from your own CA");
}

void TakePeerFiles(Draft* draft) {
  if (FlagsInUse(*draft, {"peer-cert-file", "peer-key-file"}).size() != 2 && !BaseUses(*draft, {"peer_cert_file"})) {
    return draft->Fail("--peer-cert-file and --peer-key-file must be set together");
  }
  draft->SetText("auth-mtls", "peer_cert_file", "peer-cert-file");
  draft->SetText("auth-mtls", "peer_key_file", "peer-key-file");
  draft->SetText("auth-mtls", "peer_client_cert_file", "peer-client-cert-file");
  draft->SetText("auth-mtls", "peer_client_key_file", "peer-client-key-file");
  draft->SetText("auth-mtls", "peer_ca_file", "peer-trusted-ca-file");
  draft->SetText("auth-mtls", "peer_crl_file", "peer-crl-file");
  SetAllowList(draft, "peer_allowed_cns", "peer-cert-allowed-cn");
  SetAllowList(draft, "peer_allowed_hostnames", "peer-cert-allowed-hostname");
  bool verifies_dialers = !FlagsInUse(*draft, {"peer-trusted-ca-file", "peer-client-cert-auth", "peer-crl-file",
                                               "peer-cert-allowed-cn", "peer-cert-allowed-hostname"})
                               .empty();
  if (verifies_dialers && draft->toml.Get("auth-mtls", "peer_verification") == Quoted("server-only")) {
    draft->toml.Unset("auth-mtls", "peer_verification");
  }
  if (draft->settings.IsGiven("peer-trusted-ca-file")) draft->toml.Unset("auth-mtls", "peer_system_roots");
  // A base with a CA keeps Keyway's own defaults, which are stricter than etcd's.
  if (BaseUses(*draft, {"peer_ca_file", "peer_system_roots"})) return;
  if (!draft->settings.IsGiven("peer-trusted-ca-file")) {
    draft->toml.SetDefault("auth-mtls", "peer_system_roots", "true", "no --peer-trusted-ca-file");
  }
  verifies_dialers =
      verifies_dialers || BaseUses(*draft, {"peer_crl_file", "peer_allowed_cns", "peer_allowed_hostnames"});
  if (verifies_dialers &&
      FlagsInUse(*draft, {"peer-trusted-ca-file", "peer-cert-allowed-hostname", "peer-cert-allowed-cn"})
          .empty()) {
    RequireSecretToken(draft,
                       "without --peer-trusted-ca-file, a certificate from any CA of the system is accepted");
  }
  draft->toml.Set("auth-mtls", "peer_verification", Quoted(verifies_dialers ? "directional" : "server-only"),
                  "");
  if (draft->HasShippedTransport()) draft->toml.Set("transport", "peer_name_check", Quoted("address"), "");
}

void TakePeerAutoTls(Draft* draft) {
  const std::string source = draft->Source("peer-auto-tls");
  if (BaseUses(*draft, {"peer_ca_file", "peer_system_roots", "peer_crl_file", "peer_allowed_cns",
                        "peer_allowed_hostnames"})) {
    draft->Fail("the rules for peer certificates in " + draft->toml.FindBase("auth-mtls")->file +
                " cannot be enforced with the generated certificates of " + source +
                ". Set --peer-cert-file and --peer-key-file");
  }
  UseSelfSigned(draft, "peer", "peer_", draft->own_peer_urls, source);
  draft->toml.Set("auth-mtls", "peer_ca_file", Quoted(draft->plan.certificates.back().folder + "/ca.pem"),
                  source);
  if (draft->HasShippedTransport()) {
    draft->toml.SetDefault("transport", "peer_name_check", Quoted("off"), source);
  }
  RequireSecretToken(draft, "the CA of " + source + " is derived from it");
  if (draft->plan.initial_cluster.token == FindFlag("initial-cluster-token")->fallback) {
    draft->Warn("peer-auto-tls",
                "anyone who knows the cluster token can act as a member; set a secret "
                "--initial-cluster-token, which must be "
                "the same on all members, also on those that join later");
  }
  for (const std::string_view flag :
       FlagsInUse(*draft, {"peer-crl-file", "peer-cert-allowed-cn", "peer-cert-allowed-hostname"})) {
    draft->Fail(draft->Source(flag) + " cannot be enforced with the generated certificates of " + source +
                ". Remove it, or set --peer-cert-file and --peer-key-file");
  }
  // Without a TLS listener the CA protects nothing in any case, and TakePeerTls() has warned about that.
  if (draft->settings.IsGiven("peer-trusted-ca-file") && HasTls(draft->settings.List("listen-peer-urls"))) {
    draft->Fail(draft->Source("peer-trusted-ca-file") +
                " cannot be enforced with the generated certificates of " + source +
                ". Remove it, or set --peer-cert-file and --peer-key-file");
  }
  for (const std::string_view flag : FlagsInUse(*draft, {"peer-trusted-ca-file", "peer-client-cert-file"})) {
    draft->Warn(flag, "no effect with " + source + ", as in etcd");
  }
}

// etcd dials no certificate without a name for the host. Keyway does so only where the members are meant to have such
// certificates: an allow list selects them, or this member has one itself.
bool UsesUriNames(const Draft& draft) {
  if (!FlagsInUse(draft, {"peer-cert-allowed-cn", "peer-cert-allowed-hostname"}).empty() ||
      BaseUses(draft, {"peer_cert_file", "peer_allowed_cns", "peer_allowed_hostnames"})) {
    return true;
  }
  const tls::BioPtr file(BIO_new_file(draft.settings.Value("peer-cert-file").c_str(), "r"));
  const tls::X509Ptr own(file == nullptr ? nullptr : PEM_read_bio_X509(file.get(), nullptr, nullptr, nullptr));
  ERR_clear_error();
  return own != nullptr && tls::HasOnlyUriNames(own.get());
}

// Certificates are loaded even if no URL uses TLS yet, so that the members can move to TLS one at a time.
bool TakePeerTls(Draft* draft) {
  const bool listens_with_tls = HasTls(draft->settings.List("listen-peer-urls"));
  if (!listens_with_tls) {
    WarnOfUnprotectedPort(draft, "peer_cert_file", "peer");
    for (const std::string_view flag :
         FlagsInUse(*draft, {"peer-client-cert-auth", "peer-trusted-ca-file", "peer-crl-file",
                             "peer-cert-allowed-cn", "peer-cert-allowed-hostname"})) {
      draft->Warn(flag, "does not protect the peer port, because no URL in --listen-peer-urls uses TLS");
    }
  }
  if (!FlagsInUse(*draft, {"peer-cert-file", "peer-key-file"}).empty() || BaseUses(*draft, {"peer_cert_file"})) {
    TakePeerFiles(draft);
  } else if (draft->settings.IsOn("peer-auto-tls")) {
    TakePeerAutoTls(draft);
  } else {
    if (listens_with_tls || HasTls(draft->own_peer_urls)) {
      draft->Fail("a peer URL uses TLS: set --peer-cert-file and --peer-key-file, or --peer-auto-tls");
    }
    return false;
  }
  if (draft->settings.IsOn("peer-skip-client-san-verification")) {
    const bool is_generated = std::ranges::any_of(draft->plan.certificates, &SelfSigned::is_for_members);
    draft->toml.Set("transport", "peer_name_check",
                    Quoted(is_generated || UsesUriNames(*draft) ? "off" : "outbound"),
                    draft->Source("peer-skip-client-san-verification"));
  }
  return true;
}

}  // namespace

void TakeTls(Draft* draft) {
  const bool has_client_tls = HasTls(draft->client_urls);
  if (has_client_tls) {
    TakeClientTls(draft);
  } else {
    WarnOfUnprotectedPort(draft, "cert_file", "client");
    for (const std::string_view flag :
         FlagsInUse(*draft, {"cert-file", "auto-tls", "client-cert-auth", "trusted-ca-file",
                             "client-crl-file", "client-cert-allowed-cn", "client-cert-allowed-hostname"})) {
      draft->Warn(flag, "no effect: no client listener uses TLS");
    }
  }
  const bool has_peer_tls = TakePeerTls(draft);
  TakeProtocol(draft, has_client_tls || has_peer_tls);
}

}  // namespace keyway::etcd_flags
