// SPDX-License-Identifier: Apache-2.0
//
// File operations whose errors name the path.
#pragma once

#include <cstdint>
#include <filesystem>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"

namespace keyway {

// `number` is an errno value, or 0 for success.
absl::Status MakeFileStatus(int number, const char* action, const std::filesystem::path& path);

// A dangling link is present. A failing disk gives an error, so that it cannot make a path look absent.
absl::StatusOr<bool> IsEntryPresent(const std::filesystem::path& path);

absl::Status SyncEntry(const std::filesystem::path& path);
absl::Status MoveEntry(const std::filesystem::path& from, const std::filesystem::path& to);
absl::Status DeleteEntry(const std::filesystem::path& path);
absl::Status WriteEntry(const std::filesystem::path& path,
                        std::string_view text);  // It is atomic and durable.

// Fails if another user's link could redirect `path`.
absl::Status CheckNoForeignLinks(const std::filesystem::path& path);

// Creates a directory and its parents durably, and appends those that were missing to `created`.
absl::Status CreateSyncedDirectories(const std::filesystem::path& path,
                                     std::vector<std::filesystem::path>* created);

// Returns whether `path` is `directory` or lies below it. Neither needs to exist.
bool IsInsideDirectory(const std::filesystem::path& path, const std::filesystem::path& directory);

// Returns the free space on the disk on which `path` is or would be. An unknown amount counts as unlimited.
uint64_t MeasureFreeBytes(const std::filesystem::path& path);

}  // namespace keyway
