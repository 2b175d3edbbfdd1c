// SPDX-License-Identifier: Apache-2.0
#include "kernel/base/failure.h"

#include <cerrno>
#include <cstring>
#include <string_view>

#include "keyway/detail.h"

namespace keyway {
namespace {

// The SDK's C templates and Rust's conversion of I/O errors set no detail for these two reasons. Plugins that use them
// must get the same exit code and advice as others. Do not add phrases here; add a detail.
FailureReason ClassifyErrorText(std::string_view text) {
  const auto has = [text](std::string_view phrase) { return text.find(phrase) != std::string_view::npos; };
  if (has(std::strerror(ENOMEM)) || has("out of memory")) return FailureReason::kOutOfMemory;
  return has(std::strerror(ENOSPC)) ? FailureReason::kDiskFull : FailureReason::kOther;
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
      return ClassifyErrorText({error.text, strnlen(error.text, sizeof error.text)});
    default:
      return FailureReason::kOther;
  }
}

}  // namespace keyway
