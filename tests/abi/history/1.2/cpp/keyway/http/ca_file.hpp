// SPDX-License-Identifier: Apache-2.0
//
// Validates a CA file before the first request, so that a wrong path fails at startup. Needs OpenSSL's libcrypto.
#pragma once

#include <openssl/err.h>
#include <openssl/pem.h>

#include <memory>
#include <string>

#include "keyway/files.hpp"
#include "keyway/http/environment.hpp"

namespace keyway::http {

// Returns an error text unless the file holds at least one PEM certificate.
inline std::string CheckCaFile(const Setting& file) {
  constexpr size_t kBytesMax = size_t{16} << 20;
  std::string pem;
  const std::string error = ReadNamedFile(file.value, kBytesMax, &pem);
  if (!error.empty()) return file.origin + ": cannot read " + file.value + ": " + error;
  const std::unique_ptr<BIO, decltype(&BIO_free)> input(
      BIO_new_mem_buf(pem.data(), static_cast<int>(pem.size())), &BIO_free);
  const std::unique_ptr<X509, decltype(&X509_free)> first(
      PEM_read_bio_X509_AUX(input.get(), nullptr, nullptr, nullptr), &X509_free);
  ERR_clear_error();
  return first != nullptr ? "" : file.origin + ": " + file.value + " contains no certificate in PEM format";
}

}  // namespace keyway::http
