// SPDX-License-Identifier: Apache-2.0
#include "codec/errors.h"

#include "keyway/etcd_error.h"

namespace keyway::api_etcd {
namespace {

constexpr std::string_view kCodeNames[] = {
    "OK",       "Canceled",       "Unknown",          "InvalidArgument",   "DeadlineExceeded",
    "NotFound", "AlreadyExists",  "PermissionDenied", "ResourceExhausted", "FailedPrecondition",
    "Aborted",  "OutOfRange",     "Unimplemented",    "Internal",          "Unavailable",
    "DataLoss", "Unauthenticated"};

}  // namespace

Status ToStatus(int32_t code, uint32_t detail, std::string_view text) {
  const kw_etcd_error* const known = kw_find_etcd_error(detail);
  if (known != nullptr) return {known->code, known->text, detail};
  if (code < KW_OK || code > KW_UNAUTHENTICATED) code = KW_UNKNOWN;
  if (detail == KW_DETAIL_IMPAIRED) return {code, std::string(text), detail};
  return {code, std::string(text)};
}

Status FromDetail(uint32_t detail) { return ToStatus(KW_UNKNOWN, detail, {}); }

std::string_view CodeName(int32_t code) {
  if (code < KW_OK || code > KW_UNAUTHENTICATED) code = KW_UNKNOWN;
  return kCodeNames[code];
}

std::string PercentEncode(std::string_view text) {
  constexpr char kHex[] = "0123456789ABCDEF";
  std::string out;
  out.reserve(text.size());
  for (const char& character : text) {
    const auto byte = static_cast<uint8_t>(character);
    // HTTP/2 clients drop a header that starts or ends with a space, as a message may after it was cut.
    const bool is_outer_space = byte == ' ' && (&character == &text.front() || &character == &text.back());
    if (byte >= 0x20 && byte <= 0x7e && byte != '%' && !is_outer_space) {
      out.push_back(character);
    } else {
      out.push_back('%');
      out.push_back(kHex[byte >> 4]);
      out.push_back(kHex[byte & 15]);
    }
  }
  return out;
}

}  // namespace keyway::api_etcd
