// SPDX-License-Identifier: Apache-2.0
//
// What the kernel keeps beside the log, such as whose it is: see keep() in keyway/log_store.h. The file KEPT:
//
//   uint32  CRC-32C of the bytes, little-endian
//   ...     the bytes
//
// A new one is written as KEPT.new, made durable, and renamed: after a crash there is the old one or the new one.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "file_system.h"
#include "layout/engine_files.h"

namespace keyway::log_segmented {

inline constexpr const char* kKeptName = layout::kLogKept;

Status Keep(FileSystem& file_system, const std::string& directory, std::span<const uint8_t> bytes,
            const char* name = kKeptName);
// Empty if there is nothing. DATA_LOSS names the file.
Status Recall(FileSystem& file_system, const std::string& directory, std::vector<uint8_t>* bytes,
              const char* name = kKeptName);

}  // namespace keyway::log_segmented
