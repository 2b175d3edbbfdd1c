// SPDX-License-Identifier: Apache-2.0
//
// A view of the engine under test, whose reads are compared with a state of the model.
#pragma once

#include <functional>
#include <list>

#include "kv_store_history.h"
#include "store.h"

namespace keyway::validator {

// The workload's checks throw this.
struct StoreFault {
  std::string text;
  int32_t code = KW_OK;  // The error that the engine reported, or KW_OK for a wrong result.
};
void RequireOk(const char* call, int32_t code, const kw_error& error);

// One thread at a time may use it. Results are compared when they arrive, and again when their lifetime ends.
class CheckedView {
 public:
  CheckedView(Store* store, const StoreHistory& history, uint64_t state);
  CheckedView(const CheckedView&) = delete;
  CheckedView& operator=(const CheckedView&) = delete;
  ~CheckedView();

  // Returns the newest state, from the constructor's up to `last`, in which `check` finds no wrong result.
  uint64_t FindState(uint64_t last, const std::function<void()>& check);

  void CheckChanges();  // Gets a sample of the keys that differ from the previous and the next state.
  void CheckScan(uint32_t table, bool is_descending);
  void CheckGets(uint32_t table);  // Gets all keys of a small table, and a sample of a large one.
  void CheckTables();              // Scans all tables.
  void CheckEverything();          // Also scans them backwards, and gets their keys.
  // Gets some keys, and opens, advances or abandons cursors. The other cursors stay open for later calls.
  void ReadAtRandom(std::mt19937_64* random);

 private:
  using Results = std::vector<std::pair<kw_slice, std::string_view>>;  // Returned and expected bytes.
  struct Cursor {
    std::shared_ptr<kw_kv_cursor> handle;
    std::string description;
    bool is_descending = false;
    StoreHistory::Keys::const_iterator begin, end;  // The part of the model that is still to come.
    size_t pair_count = 0;
    Results results;
  };

  void Get(uint32_t table, const std::vector<std::string>& keys);
  Cursor OpenCursor(uint32_t table, std::string begin, std::string end, bool is_descending);
  bool Advance(Cursor* cursor, size_t capacity);  // Returns false at the end.
  void CheckPair(Cursor* cursor, const kw_kv_pair* maybe_pair) const;
  static void CheckUnchanged(const Results& results, const char* call);

  Store* const store_;
  const StoreHistory& history_;
  uint64_t state_;
  kw_kv_view* view_ = nullptr;
  kw_error error_ = NoError();
  Results values_;
  std::list<Cursor> cursors_;
};

}  // namespace keyway::validator
