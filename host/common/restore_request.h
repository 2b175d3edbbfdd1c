// SPDX-License-Identifier: Apache-2.0
//
// The parts of keywayctl's request to `keywayd --restore` that concern the files. host/data/restore.h has the protocol.
#pragma once

namespace keyway::restore_request {

// These environment variables hold numbers: 1 for --replace, and the size of the backup's records.
inline constexpr char kReplaceVariable[] = "KEYWAY_INTERNAL_RESTORE_REPLACES";
inline constexpr char kBytesVariable[] = "KEYWAY_INTERNAL_RESTORE_BYTES";
// The highest revision that the bump safely passes, or 0. keywayd refuses if the member's earlier data has gone beyond it.
inline constexpr char kBumpedRevisionVariable[] = "KEYWAY_INTERNAL_RESTORE_BUMPED_REVISION";
// With 1, keywayd reports the size of the new store, and installs that store only after an item of the kind kInstallItem.
inline constexpr char kConfirmVariable[] = "KEYWAY_INTERNAL_RESTORE_CONFIRMS";
inline constexpr char kInstallItem = 'i';
// This file in DATA_DIR keeps a member without data from starting. See host/data/unused_data.h.
inline constexpr char kMarkName[] = "restoring";
// keywayctl sends an item of this kind if it cannot read the backup. An input that just ends means that it was killed.
inline constexpr char kCancelItem = 'x';

}  // namespace keyway::restore_request
