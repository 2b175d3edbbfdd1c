// SPDX-License-Identifier: Apache-2.0
//
// The options of the plugin, as its schema names them.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "keyway/plugin.hpp"

namespace keyway::auth_mtls {

// The PEM files of one port, with the place of each option for messages.
struct File {
  std::string path;         // Empty: not given.
  const char* option = "";  // [static]
  uint32_t line = 0;        // Of the configuration file; 0: not in it.

  bool is_set() const { return !path.empty(); }
  // "cert_file (line 12) /etc/keyway/node.pem"
  std::string Text() const;
};
struct Files {
  File chain, key, roots, lists;
  File dial_chain, dial_key;       // The certificate for dialing other members, if it differs from `chain`.
  bool uses_system_roots = false;  // The system's CA certificates take the place of `roots`.
  bool is_of_members = false;
  bool must_trust_itself = false;  // The node does not start unless its own certificates verify.

  bool has_roots() const { return roots.is_set() || uses_system_roots; }
};

// An option, mostly one that names a file, and what is wrong with it.
struct Fault {
  File at;
  std::string why;

  std::string Text() const { return at.Text() + ": " + why; }
};

enum class IdentityKind { kCommonName, kDnsName, kUri, kNone };

// What a certificate with a valid chain must fulfil in addition, and how it is named.
struct Policy {
  bool is_peer = false;
  IdentityKind identity = IdentityKind::kCommonName;        // Applies to clients.
  bool needs_both_usages = false;                           // Applies to members.
  std::vector<std::string> allowed_cns, allowed_hostnames;  // An empty list allows every name.
};

struct Options {
  Files client;  // Of the port for clients; without a chain that port speaks plain text.
  Files peer;    // Of the port for members.
  bool requires_client_certificate = true;
  bool verifies_dialing_members = true;
  Policy client_policy, peer_policy;
  std::string min_version = "1.2";
  std::string ciphers;
  uint64_t poll_interval_ms = 500;
};

extern const kw_config_field kOptionFields[23];

// Reads and checks what can be checked without a file.
std::optional<Fault> ReadOptions(const ConfigReader& config, Options* out);

}  // namespace keyway::auth_mtls
