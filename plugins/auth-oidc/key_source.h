// SPDX-License-Identifier: Apache-2.0
//
// Obtains the issuer's keys by discovery, from a URL or from a file, and keeps a copy of downloaded keys on disk.
//
// The copy is DIR/keys-HASH.json, and holds the issuer's response unchanged. HASH covers the issuer, the URL and the CA
// file's path, so a changed configuration never uses the keys of the previous one. The file is replaced atomically. A
// missing or damaged copy is ignored.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "keyway/jwt/key_set.hpp"
#include "keyway/log.hpp"
#include "options.h"

namespace keyway::auth_oidc {

struct KeySet {
  std::string text;
  std::vector<jwt::PublicKey> keys;
};

// Each function blocks, and returns an error text that is empty on success. The class has no mutable state.
class KeySource {
 public:
  // `options` outlives this object. A download is aborted when `stop_fd` becomes readable.
  KeySource(const Options& options, int stop_fd) : options_(options), stop_fd_(stop_fd) {}

  std::string Fetch(KeySet* out) const;
  std::string LoadCopy(const Logger& log, KeySet* out) const;
  std::string SaveCopy(const Logger& log, const KeySet& keys) const;

 private:
  std::string Discover(std::string* jwks_url) const;
  std::string Download(const std::string& url, std::string* body) const;
  std::string BuildCopyPath() const;

  const Options& options_;
  const int stop_fd_;
};

// Returns an error text unless the URL is https://, or http:// on a loopback address.
std::string CheckUrl(const std::string& url);
// Leaves `out` empty if no file is configured.
std::string ReadBearerToken(const Options& options, std::string* out);
// Returns the SHA-256 digest.
std::string HashText(std::string_view text);

}  // namespace keyway::auth_oidc
