// SPDX-License-Identifier: Apache-2.0
//
// DirectoryProbe tests a directory of the store or the log by using it. It may block, and belongs to one thread.
#pragma once

#include <array>
#include <cstdint>
#include <filesystem>
#include <map>
#include <string>
#include <utility>

namespace keyway {

class DirectoryProbe {
 public:
  using FileId = std::array<uint64_t, 4>;

  explicit DirectoryProbe(std::filesystem::path directory) : directory_(std::move(directory)) {}

  // Returns a description of the fault that this call and the previous one have found, or an empty string.
  std::string FindFault();

 private:
  struct OpenFile {
    std::filesystem::path path;  // Its last path in the directory.
    uint64_t bytes = 0;
    bool is_lost = false;
  };
  using OpenFiles = std::map<FileId, OpenFile>;

  // Returns the files of this process that are in the directory, or were at an earlier call.
  [[nodiscard]] OpenFiles ListOpenFiles() const;
  bool HasLostFiles();

  std::filesystem::path directory_;
  OpenFiles files_;
  bool had_fault_ = false;
};

}  // namespace keyway
