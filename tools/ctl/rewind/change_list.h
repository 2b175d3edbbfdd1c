// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "keys/kv.h"

namespace keyway::ctl {

struct KeyChange {
  // The last two kinds are not written: kSkip because the earlier lease has ended, and kLeased because the key has a
  // lease now.
  enum Kind : uint8_t { kCreate, kChange, kDelete, kSkip, kLeased, kKindCount };
  struct Head {
    int64_t mod_revision = 0;   // The key must still have it. 0 means that the key must not exist.
    int64_t seen_revision = 0;  // The revision at which the plan read the key, or found it absent.
    int64_t lease = 0;
    int64_t create_revision = 0, version = 0;  // Only a restore keeps these.
    uint64_t value_bytes = 0;                  // It is also set if the value is left out.
    uint64_t current_value_bytes = 0;          // Only a comparison sets this and `has_same_value`.
    Kind kind = kCreate;
    bool has_same_value = false;
    bool frees_space = false;
    bool has_lost_lease = false;  // The earlier version had a lease that has ended.
  };
  Head head;
  std::string key, value;
};

inline constexpr std::array<const char*, KeyChange::kKindCount> kChangeVerbs = {"create", "change", "delete",
                                                                                "skip", "skip"};

using ChangeCounts = std::array<uint64_t, KeyChange::kKindCount>;

inline uint64_t CountWrites(const ChangeCounts& counts) {
  return counts[KeyChange::kCreate] + counts[KeyChange::kChange] + counts[KeyChange::kDelete];
}

// A list of changes that moves to a nameless temporary file when it grows large. Values may be secrets, so the file is
// encrypted with a key that exists only in this process. The class belongs to the main thread.
class ChangeList {
 public:
  explicit ChangeList(size_t memory_bytes_max = size_t{16} << 20) : memory_bytes_max_(memory_bytes_max) {}

  Fault Add(const KeyChange& change);
  // Visits the changes in the order in which they were added, and stops at the first fault.
  Fault ForEach(const std::function<Fault(KeyChange)>& visit) const;
  [[nodiscard]] const ChangeCounts& counts() const { return counts_; }

 private:
  struct FileCloser {
    void operator()(std::FILE* file) const { std::fclose(file); }
  };
  Fault MoveToFile();
  // Encrypts or decrypts the chunk with this index.
  bool ApplyCipher(size_t index, std::string* chunk) const;

  size_t memory_bytes_max_;
  ChangeCounts counts_ = {};
  std::string newest_;  // The encoded changes that are not in the file.
  std::unique_ptr<std::FILE, FileCloser> file_;
  std::vector<size_t> chunk_bytes_;
  std::array<unsigned char, 32> file_key_ = {};
};

}  // namespace keyway::ctl
