// SPDX-License-Identifier: Apache-2.0
#include "kernel/base/failure.h"

#include <cerrno>
#include <cstring>
#include <string_view>

#include "keyway/detail.h"

namespace keyway {
namespace {

// Plugins built for ABI 1.0 have no details for these reasons, but they must still cause the same exit codes. The
// phrases are compiled into those plugins, so they cannot change. Do not add phrases here; add a detail.
FailureReason ClassifyAbi10Text(std::string_view text) {
  const auto has = [text](std::string_view phrase) { return text.find(phrase) != std::string_view::npos; };
  if (has(std::strerror(ENOMEM)) || has("out of memory")) return FailureReason::kOutOfMemory;
  if (has(std::strerror(ENOSPC))) return FailureReason::kDiskFull;
  return has(": locked: ") ? FailureReason::kDirectoryLocked : FailureReason::kOther;
}

}  // namespace

FailureReason ClassifyPluginError(const kw_error& error) {
  switch (error.detail) {
    case KW_DETAIL_NO_MEMORY:
      return FailureReason::kOutOfMemory;
    case KW_DETAIL_NO_SPACE:
      return FailureReason::kDiskFull;
    case KW_DETAIL_DIRECTORY_LOCKED:
      return FailureReason::kDirectoryLocked;
    case KW_DETAIL_FORMAT_TOO_NEW:
      return FailureReason::kFormatTooNew;
    case KW_DETAIL_NONE:
      return ClassifyAbi10Text({error.text, strnlen(error.text, sizeof error.text)});
    default:
      return FailureReason::kOther;
  }
}

}  // namespace keyway
