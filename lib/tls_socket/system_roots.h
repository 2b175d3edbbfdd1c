// SPDX-License-Identifier: Apache-2.0
//
// The CA certificates of the operating system.
#pragma once

#include <cstdlib>
#include <filesystem>
#include <set>
#include <sstream>
#include <string>
#include <vector>

#include "keyway/files.hpp"
#include "keyway/tls.hpp"

namespace keyway::tls {
namespace roots_detail {

// Adds the certificates of a file to `blocks`, as PEM text. Returns false if the file cannot be read.
inline bool AddCertificateBlocks(const std::string& path, std::set<std::string>* blocks) {
  constexpr std::string_view kBegin = "-----BEGIN CERTIFICATE-----";
  constexpr std::string_view kEnd = "-----END CERTIFICATE-----";
  constexpr size_t kBytesMax = 4 << 20;
  std::string text;
  if (!ReadNamedFile(path, kBytesMax, &text).empty()) return false;
  for (size_t at = text.find(kBegin); at != std::string::npos; at = text.find(kBegin, at + 1)) {
    const size_t end = text.find(kEnd, at);
    if (end != std::string::npos) blocks->insert(text.substr(at, end + kEnd.size() - at) + "\n");
  }
  return true;
}

inline std::string ReadVariable(const char* name) {
  const char* const value = std::getenv(name);
  return value == nullptr ? "" : value;
}

inline std::string ReadSystemRoots() {
  std::vector<std::string> bundles = {"/etc/ssl/certs/ca-certificates.crt",
                                      "/etc/pki/tls/certs/ca-bundle.crt",
                                      "/etc/ssl/ca-bundle.pem",
                                      "/etc/pki/tls/cacert.pem",
                                      "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
                                      "/etc/ssl/cert.pem"};
  if (const std::string file = ReadVariable("SSL_CERT_FILE"); !file.empty()) bundles = {file};
  std::set<std::string> blocks;
  for (const std::string& bundle : bundles) {
    if (AddCertificateBlocks(bundle, &blocks)) break;
  }
  const std::string configured = ReadVariable("SSL_CERT_DIR");
  std::istringstream directories(configured.empty() ? "/etc/ssl/certs:/etc/pki/tls/certs" : configured);
  for (std::string directory; std::getline(directories, directory, ':');) {
    std::error_code error;
    for (std::filesystem::directory_iterator entry(directory, error), end; !error && entry != end;
         entry.increment(error)) {
      AddCertificateBlocks(entry->path(), &blocks);
    }
  }
  std::string roots;
  for (const std::string& block : blocks) {
    if (ForEachCertificate(Slice(block), [](const X509Ptr&) { return true; }) == 1) roots += block;
  }
  ERR_clear_error();
  return roots;
}

}  // namespace roots_detail

// Returns the system's CA certificates as a PEM bundle without duplicates, or an empty string if there are none.
// They are read once, from the places that Go reads: SSL_CERT_FILE and SSL_CERT_DIR replace the usual ones.
inline const std::string& SystemRoots() {
  static const std::string kRoots = roots_detail::ReadSystemRoots();
  return kRoots;
}

}  // namespace keyway::tls
