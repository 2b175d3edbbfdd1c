// SPDX-License-Identifier: Apache-2.0
//
// The schema of the options, and the rules between them.
#include "options.h"

#include "keyway/tls.hpp"

namespace keyway::auth_mtls {

const kw_config_field kOptionFields[] = {
    {"cert_file", "string", "",
     "Server certificate chain (PEM, leaf first) of the client port. Empty: the client port has no TLS."},
    {"key_file", "string", "", "Private key (PEM, not encrypted) for cert_file."},
    {"ca_file", "string", "", "CA certificates (PEM bundle) that client certificates are verified against."},
    {"system_roots", "bool", "false",
     "Verify client certificates against the system's CAs instead of ca_file."},
    {"crl_file", "string", "", "Certificate revocation lists (PEM or DER) for client certificates."},
    {"client_certificate", "enum(required|optional)", "required",
     "Whether clients must present a certificate. A certificate that is presented must be valid."},
    {"allowed_cns", "strings", "[]",
     "Common names, one of which a client certificate must have. Empty: any."},
    {"allowed_hostnames", "strings", "[]",
     "Host names, IP addresses or URIs, one of which a client certificate must have as a SAN. Empty: any."},
    {"peer_cert_file", "string", "",
     "Certificate chain (PEM, leaf first) that this member presents to other members. Empty: peers have no "
     "TLS."},
    {"peer_key_file", "string", "", "Private key (PEM, not encrypted) for peer_cert_file."},
    {"peer_client_cert_file", "string", "",
     "Certificate chain (PEM) that this member presents when it dials another member. Empty: "
     "peer_cert_file."},
    {"peer_client_key_file", "string", "", "Private key (PEM, not encrypted) for peer_client_cert_file."},
    {"peer_ca_file", "string", "",
     "CA certificates (PEM bundle) that member certificates are verified against."},
    {"peer_system_roots", "bool", "false",
     "Verify member certificates against the system's CAs instead of peer_ca_file."},
    {"peer_crl_file", "string", "", "Certificate revocation lists (PEM or DER) for member certificates."},
    {"peer_verification", "enum(strict|directional|server-only)", "strict",
     "strict: a member certificate needs both serverAuth and clientAuth, and this node's own must verify. "
     "directional: serverAuth to accept and clientAuth to dial, as in etcd. server-only: dialing members are "
     "not "
     "authenticated."},
    {"peer_allowed_cns", "strings", "[]",
     "Common names, one of which a member certificate must have. Empty: any."},
    {"peer_allowed_hostnames", "strings", "[]",
     "Host names, IP addresses or URIs, one of which a member certificate must have as a SAN. Empty: any."},
    {"identity", "enum(cn|dns-san|uri-san|none)", "cn",
     "Part of a client certificate that is the user name: the CN, the first DNS SAN or the first URI SAN. "
     "none: "
     "certificates are verified but name no user."},
    {"min_version", "enum(1.2|1.3)", "1.2", "Oldest TLS version that is accepted."},
    {"max_version", "enum(1.2|1.3)", "1.3", "Newest TLS version that is accepted."},
    {"ciphers", "string", "",
     "Allowed ciphers, by OpenSSL or IANA name, separated by colons. A TLS version for which none is named "
     "keeps those of etcd's defaults that the system allows."},
    {"poll_interval", "duration(100..60000)", "500ms",
     "How often the files are checked for changes. A change is loaded once two checks find the same "
     "contents."},
};

std::string File::Text() const {
  std::string text = option;
  if (line != 0) text += " (line " + std::to_string(line) + ")";
  return path.empty() ? text : text + " " + path;
}

namespace {

File ReadFileOption(const ConfigReader& config, const char* option) {
  return {config.String(option), option, config.Line(option)};
}

// Names an option that is not a file.
File NameOption(const ConfigReader& config, const char* option) { return {"", option, config.Line(option)}; }

// `needs_roots`: a certificate of the other end is required.
std::optional<Fault> CheckFiles(const Files& files, bool needs_roots) {
  const auto wants = [&](const File& given, const File& missing) {
    return Fault{given, std::string(missing.option) + " is not set, and this option needs it"};
  };
  if (files.chain.is_set() && !files.key.is_set()) return wants(files.chain, files.key);
  for (const File* file : {&files.key, &files.roots, &files.lists, &files.dial_chain}) {
    if (file->is_set() && !files.chain.is_set()) return wants(*file, files.chain);
  }
  if (files.dial_chain.is_set() && !files.dial_key.is_set()) return wants(files.dial_chain, files.dial_key);
  if (files.dial_key.is_set() && !files.dial_chain.is_set()) return wants(files.dial_key, files.dial_chain);
  if (files.roots.is_set() && files.uses_system_roots) {
    return Fault{files.roots, std::string(files.is_of_members ? "peer_" : "") +
                                  "system_roots is set too; set only one of the two"};
  }
  if (files.lists.is_set() && !files.has_roots()) return wants(files.lists, files.roots);
  if (files.chain.is_set() && needs_roots && !files.has_roots()) return wants(files.chain, files.roots);
  return std::nullopt;
}

// Refuses the settings that the other options would leave unenforced.
std::optional<Fault> CheckEnforcement(const ConfigReader& config, const Options& options) {
  const auto refuse = [&](const char* option, const char* why) {
    return Fault{NameOption(config, option), why};
  };
  const bool verifies_clients = options.client.chain.is_set() && options.requires_client_certificate;
  for (const char* option : {"allowed_cns", "allowed_hostnames"}) {
    if (!config.Has(option) || verifies_clients) continue;
    return refuse(option, "cannot be enforced without cert_file and client_certificate = \"required\"");
  }
  if (config.Has("allowed_cns") && config.Has("allowed_hostnames")) {
    return refuse("allowed_cns", "allowed_hostnames is set too; set only one of the two");
  }
  if (options.client.uses_system_roots && !options.client.chain.is_set()) {
    return refuse("system_roots", "cert_file is not set, and this option needs it");
  }
  if (options.peer.uses_system_roots && !options.peer.chain.is_set()) {
    return refuse("peer_system_roots", "peer_cert_file is not set, and this option needs it");
  }
  for (const char* option : {"peer_allowed_cns", "peer_allowed_hostnames"}) {
    if (!config.Has(option) || (options.peer.chain.is_set() && options.verifies_dialing_members)) continue;
    return refuse(option,
                  "cannot be enforced without peer_cert_file, or with peer_verification = \"server-only\"");
  }
  if (options.peer.lists.is_set() && !options.verifies_dialing_members) {
    return refuse("peer_crl_file", "cannot be enforced with peer_verification = \"server-only\"");
  }
  if (config.Has("peer_allowed_cns") && config.Has("peer_allowed_hostnames")) {
    return refuse("peer_allowed_cns", "peer_allowed_hostnames is set too; set only one of the two");
  }
  if (options.min_version > config.String("max_version", "1.3")) {
    return refuse("max_version", "1.2 is lower than min_version 1.3");
  }
  return std::nullopt;
}

void ReadClientOptions(const ConfigReader& config, Options* out) {
  out->client = {ReadFileOption(config, "cert_file"), ReadFileOption(config, "key_file"),
                 ReadFileOption(config, "ca_file"), ReadFileOption(config, "crl_file")};
  out->client.uses_system_roots = config.Bool("system_roots");
  out->requires_client_certificate = config.String("client_certificate", "required") == "required";
  const std::string identity = config.String("identity", "cn");
  out->client_policy.identity = identity == "uri-san"   ? IdentityKind::kUri
                                : identity == "dns-san" ? IdentityKind::kDnsName
                                : identity == "none"    ? IdentityKind::kNone
                                                        : IdentityKind::kCommonName;
  out->client_policy.allowed_cns = config.Strings("allowed_cns");
  out->client_policy.allowed_hostnames = config.Strings("allowed_hostnames");
}

void ReadPeerOptions(const ConfigReader& config, Options* out) {
  out->peer = {
      ReadFileOption(config, "peer_cert_file"),        ReadFileOption(config, "peer_key_file"),
      ReadFileOption(config, "peer_ca_file"),          ReadFileOption(config, "peer_crl_file"),
      ReadFileOption(config, "peer_client_cert_file"), ReadFileOption(config, "peer_client_key_file")};
  const std::string verification = config.String("peer_verification", "strict");
  out->peer.uses_system_roots = config.Bool("peer_system_roots");
  out->peer.is_of_members = true;
  out->peer.must_trust_itself = verification == "strict";
  out->verifies_dialing_members = verification != "server-only";
  out->peer_policy.is_peer = true;
  out->peer_policy.needs_both_usages = verification == "strict" && !out->peer.dial_chain.is_set();
  out->peer_policy.allowed_cns = config.Strings("peer_allowed_cns");
  out->peer_policy.allowed_hostnames = config.Strings("peer_allowed_hostnames");
}

}  // namespace

std::optional<Fault> ReadOptions(const ConfigReader& config, Options* out) {
  ReadClientOptions(config, out);
  ReadPeerOptions(config, out);
  out->min_version = config.String("min_version", "1.2");
  out->ciphers = config.String("ciphers");
  if (config.String("max_version") == "1.2") {
    out->ciphers.append(out->ciphers.empty() ? "" : ":").append(tls::kWithoutTls13);
  }
  out->poll_interval_ms = static_cast<uint64_t>(config.Int("poll_interval", 500));
  if (!out->client.chain.is_set() && !out->peer.chain.is_set()) {
    return Fault{out->client.chain,
                 "neither cert_file nor peer_cert_file is set, so nothing would be encrypted"};
  }
  std::optional<Fault> fault = CheckFiles(out->client, out->requires_client_certificate);
  if (!fault) fault = CheckFiles(out->peer, true);
  if (!fault) fault = CheckEnforcement(config, *out);
  if (fault) return fault;
  const tls::ContextPtr scratch(SSL_CTX_new(TLS_method()));
  std::string unknown = "OpenSSL: " + tls::LastError();
  if (scratch != nullptr && tls::SetCiphers(scratch.get(), out->ciphers, &unknown)) return std::nullopt;
  return Fault{ReadFileOption(config, "ciphers"), unknown};
}

}  // namespace keyway::auth_mtls
