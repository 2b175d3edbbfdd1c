// SPDX-License-Identifier: Apache-2.0
//
// The largest item that Keyway accepts from etcd. No request can make Keyway store a larger one, but etcd can.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "kernel/base/limits.h"

namespace keyway {

// A snapshot's chunk must fit into one peer frame. It has up to kSnapshotChunkBytes of other items before its last one,
// and that item has a header and a checksum.
inline constexpr size_t kImportedItemBytesMax =
    kRequestBytesMax + kFrameSlackBytes - kSnapshotChunkBytes - 64;

// `subject` is "key", "user" or "role". The error names it, and says what to do.
inline absl::Status CheckImportedSize(std::string_view subject, std::string_view name, size_t bytes) {
  if (bytes <= kImportedItemBytesMax) return absl::OkStatus();
  constexpr size_t kShownBytes = 256;
  return absl::OutOfRangeError(absl::StrCat(
      "the ", std::string(subject), " \"", absl::CHexEscape(std::string(name.substr(0, kShownBytes))),
      name.size() > kShownBytes ? "\"..." : "\"", " takes ", bytes,
      " bytes, and a snapshot can carry at most ", kImportedItemBytesMax,
      ", so no other member could receive it. In the source cluster, delete or shrink it",
      subject == "key" ? ", and then compact the history, which holds its earlier values" : ""));
}

}  // namespace keyway
