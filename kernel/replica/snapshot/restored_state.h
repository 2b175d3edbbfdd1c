// SPDX-License-Identifier: Apache-2.0
//
// RestoredState: the state in memory, out of the engine, and what of it is damaged.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>

#include "kernel/engine/store_plugin.h"
#include "kernel/state/state.h"

namespace keyway::core {

// Starts to load at most KeyIndex::kPrefetchedMax unverified records, and their places in the index, into the
// processor's cache.
void PrefetchRecords(const mvcc::Mvcc& mvcc, std::span<const kw_kv_pair> pairs);

// Receives the records up to the applied revision, in order.
class RecordObserver {
 public:
  virtual ~RecordObserver() = default;
  // The records are read again from the first one.
  virtual void OnRestart() = 0;
  // `key` is the user's key. It is empty if the record is too damaged to tell.
  virtual void OnRecord(int64_t revision, std::string_view key, bool is_intact) = 0;
};

class RestoredState {
 public:
  // Both outlive this. `drops_damaged`: the state goes on without what is damaged. Else the index keeps a
  // damaged record whose key is intact, and whoever reads it is refused.
  RestoredState(const StorePlugin& store, std::string store_name, State* state, bool drops_damaged,
                RecordObserver* maybe_observer = nullptr)
      : store_(store),
        store_name_(std::move(store_name)),
        state_(state),
        drops_damaged_(drops_damaged),
        maybe_observer_(maybe_observer) {}

  // Takes in what the engine holds up to `revision`. False if it cannot be read, which may pass.
  [[nodiscard]] bool Read(int64_t revision, std::string* error);
  // These are the two halves of Read(). An index checkpoint can replace the second.
  [[nodiscard]] bool ReadSmallTables(std::string* error);
  [[nodiscard]] bool ReadRecords(int64_t revision, std::string* error);

  // What is not as `applied` says, in words; empty if all is as it was written.
  std::string Damage(const Applied& applied) const;
  // The engine has records of a batch whose end is missing.
  bool is_ahead() const { return found_.is_ahead; }
  // Places that the engine cannot read, or where it gives what does not belong there.
  size_t gaps() const { return found_.gaps; }
  // Whether any item was found damaged, unreadable or under a wrong key.
  bool has_findings() const { return found_.changed + found_.lost + found_.gaps + found_.moved != 0; }
  // Records up to the revision that are as they were written.
  size_t intact() const { return found_.intact; }

 private:
  struct Findings {
    bool is_ahead = false;
    size_t changed = 0;  // Records whose value is damaged,
    std::string names;   // and the revisions of the first ones.
    size_t lost = 0;     // Items that tell nothing any more.
    size_t intact = 0, gaps = 0, moved = 0;
    std::string why;  // Of the first gap.
  };

  bool ReadTable(uint32_t table, std::string* error);
  bool ScanAllRecords(int64_t revision, std::string* error);
  bool Explain(std::string* error) const;  // Always returns false.
  // False, and nothing is taken, if the record is of another revision than its key.
  bool TakeRecord(int64_t revision, std::string_view key, std::string_view value);
  void TakeDamaged(std::string_view key, std::string_view value);
  void AddGap(std::string_view why);

  const StorePlugin store_;
  const std::string store_name_;
  State* const state_;
  const bool drops_damaged_;
  RecordObserver* const maybe_observer_;
  Findings found_;
};

}  // namespace keyway::core
