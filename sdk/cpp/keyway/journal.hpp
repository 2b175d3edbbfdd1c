// SPDX-License-Identifier: Apache-2.0
//
// journal.h as a class:
//
//   journal.Open(directory, [&](std::string_view record) { Apply(record); }, error);  // In start().
//   journal.Append(record, error);  // Durable once Sync() has returned.
//   journal.Rewrite([&](const auto& add) { return add(everything); }, error);  // When most of it is out of date.
#pragma once

#include <string>
#include <string_view>

#include "keyway/directory.hpp"
#include "keyway/journal.h"
#include "keyway/slice.hpp"

namespace keyway {

class Journal {
 public:
  Journal() = default;
  Journal(const Journal&) = delete;
  Journal& operator=(const Journal&) = delete;
  ~Journal() { Close(); }

  // What Open() would say of a directory, for check(). Empty: nothing.
  static std::string FaultOf(const std::string& directory) {
    static constexpr std::string_view kOwnFiles[] = {"journal", "journal.new"};
    return LockedDirectory::FaultOf(directory, kOwnFiles);
  }

  template <typename Visit>
  int32_t Open(const std::string& directory, Visit visit, kw_error* error) {
    const auto write = [](void* self, kw_slice record) noexcept {
      return Guard(nullptr, [&] { return (*static_cast<Visit*>(self))(View(record)), KW_OK + 0; });
    };
    const kw_writer records = {&visit, write};
    return kw_journal_open(&journal_, directory.c_str(), &records, error);
  }
  int32_t Append(std::string_view record, kw_error* error) {
    return kw_journal_append(&journal_, Slice(record), error);
  }
  int32_t Sync(kw_error* error) { return kw_journal_sync(&journal_, error); }
  // `fill(add)` calls `add(record)` for each record, and returns the first code that is not KW_OK.
  template <typename Fill>
  int32_t Rewrite(Fill fill, kw_error* error) {
    const auto run = [](void* self, kw_journal* next, kw_error* its_error) noexcept {
      return Guard(its_error, [&] {
        return (*static_cast<Fill*>(self))(
            [&](std::string_view record) { return kw_journal_append(next, Slice(record), its_error); });
      });
    };
    return kw_journal_rewrite(&journal_, run, &fill, error);
  }
  uint64_t bytes() const { return kw_journal_bytes(&journal_); }  // [any]
  void Close() { kw_journal_close(&journal_); }

 private:
  kw_journal journal_ = {-1, -1, 0, "", -1};
};

}  // namespace keyway
