// SPDX-License-Identifier: Apache-2.0
//
// Converts the results of the destination and of the file formats to the status that the reader and the uploader return.
#pragma once

#include <string>

#include "absl/status/status.h"
#include "backup/continuous/segment_reader.h"
#include "backup/place_status.h"

namespace keyway {

// An empty `error` gives OK.
inline absl::Status ToStatus(const std::string& error,
                             absl::StatusCode code = absl::StatusCode::kUnavailable) {
  return error.empty() ? absl::OkStatus() : absl::Status(code, error);
}

inline absl::Status ToStatus(const PlaceStatus& status) {
  using Code = PlaceStatus::Code;
  if (status.code == Code::kMissing) return absl::NotFoundError(status.error);
  const bool is_refused = status.code == Code::kDenied || status.code == Code::kArchived;
  return is_refused ? absl::PermissionDeniedError(status.error) : ToStatus(status.error);
}

inline absl::Status ToStatus(const continuous::ReadResult& result) {
  using Code = continuous::ReadResult::Code;
  if (result.code == Code::kInvalid) return absl::DataLossError(result.error);
  if (result.code == Code::kNeedsKey) return absl::UnauthenticatedError(result.error);
  return ToStatus(PlaceStatus{result.place_code, result.error});
}

}  // namespace keyway
