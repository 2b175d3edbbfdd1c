// SPDX-License-Identifier: Apache-2.0
//
// gzip of HTTP, for plugins that link zlib; nothing else of the SDK includes it.
#pragma once

#include <zlib.h>

#include <algorithm>
#include <new>
#include <string>
#include <string_view>

namespace keyway {

// Whether an Accept-Encoding has gzip, and not only to refuse it.
inline bool TakesGzip(std::string_view codings) {
  while (!codings.empty()) {
    const size_t end = std::min(codings.find(','), codings.size());
    std::string coding(codings.substr(0, end));
    codings.remove_prefix(std::min(end + 1, codings.size()));
    std::erase(coding, ' ');
    if (coding == "gzip" || coding.starts_with("gzip;")) return !coding.ends_with(";q=0");
  }
  return false;
}

// Fast rather than small.
inline std::string Gzip(std::string_view text) {
  constexpr int kGzipWindowBits = 15 + 16;
  z_stream stream = {};
  if (deflateInit2(&stream, Z_BEST_SPEED, Z_DEFLATED, kGzipWindowBits, 8, Z_DEFAULT_STRATEGY) != Z_OK) {
    throw std::bad_alloc();
  }
  std::string out(deflateBound(&stream, text.size()), '\0');
  stream.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(text.data()));
  stream.avail_in = static_cast<uInt>(text.size());
  stream.next_out = reinterpret_cast<Bytef*>(out.data());
  stream.avail_out = static_cast<uInt>(out.size());
  deflate(&stream, Z_FINISH);
  out.resize(stream.total_out);
  deflateEnd(&stream);
  return out;
}

}  // namespace keyway
