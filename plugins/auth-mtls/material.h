// SPDX-License-Identifier: Apache-2.0
//
// Material: the PEM files of one port, read and checked as a set. Immutable once made.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "expiry.h"
#include "keyway/tls.hpp"
#include "options.h"

namespace keyway::auth_mtls {

// The contents of the files; empty where none is configured.
struct PemSet {
  std::string chain, key, roots, lists, dial_chain, dial_key;
  bool operator==(const PemSet&) const = default;
};

inline constexpr size_t kPemBytesMax = 4 << 20;  // Of one file.

// Reads all files of a port, and names each one that cannot be read.
std::vector<Fault> ReadPemSet(const Files& files, PemSet* out);

struct Material {
  uint64_t generation = 0;
  PemSet pem;
  std::string lists_pem;                      // The CRLs in PEM, also if the file has DER.
  std::map<std::string, tls::X509Ptr> roots;  // The CA certificates by their SHA-256 digest.
  tls::X509Ptr leaf;
  std::string own_refusal;  // Why members with the same CAs would refuse this node. Empty if they would not.
  tls::StorePtr store;                   // Roots and lists; NULL without roots.
  Expiries expiries;
  int64_t lists_due_s = 0;               // The earliest next update of a CRL, in seconds since 1970; 0 if there is none.
  std::string description;               // Of the leaf.
  std::vector<std::string> stray_lists;  // Who has issued the lists that none of the roots has signed.
};

// Checks that the set is whole and fits together. NULL: `*fault` says what does not.
std::shared_ptr<Material> MakeMaterial(const Files& files, PemSet pem, Fault* fault);

// Returns the faults that do not prevent the use of the material: a certificate that expires soon or has expired, a stale CRL, or
// a key that every user can read.
std::vector<std::string> WarningsOf(const Files& files, const Material& material, const Expiries& expiries,
                                    int64_t now_s);

// An authority that both trust, described; empty if there is none.
std::string SharedRootOf(const Material& one, const Material& other);

}  // namespace keyway::auth_mtls
