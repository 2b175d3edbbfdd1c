// SPDX-License-Identifier: Apache-2.0
#include "kv_store_view.h"

#include "kv_store_fixture.h"

namespace keyway::validator {
namespace {

std::string DescribeVersion(const StoreHistory::Version& version, uint64_t state) {
  return (version.value ? Brief(*version.value) : "no value") +
         (version.number == 0 ? "" : " since batch " + std::to_string(version.number)) +
         ", in a view of the state after batch " + std::to_string(state);
}

}  // namespace

void RequireOk(const char* call, int32_t code, const kw_error& error) {
  if (code != KW_OK)
    throw StoreFault{call + (" failed with code " + std::to_string(code)) + ": " + error.text, code};
}

CheckedView::CheckedView(Store* store, const StoreHistory& history, uint64_t state)
    : store_(store), history_(history), state_(state) {
  RequireOk("view_open", store_->table->view_open(store_->plugin(), &view_, &error_), error_);
}

CheckedView::~CheckedView() {
  cursors_.clear();
  store_->CloseView(view_);
}

uint64_t CheckedView::FindState(uint64_t last, const std::function<void()>& check) {
  const auto find_difference = [&]() -> std::string {
    try {
      check();
      return "";
    } catch (const StoreFault& fault) {
      if (fault.code != KW_OK) throw;
      return fault.text;
    }
  };
  const uint64_t first = state_;
  std::string differences;
  for (state_ = last + 1; state_-- > first;) {
    const std::string difference = find_difference();
    if (difference.empty()) return state_;
    if (state_ <= first + 1) differences += (differences.empty() ? "" : "; ") + difference;
  }
  for (state_ = first; state_-- > 0;) {
    if (!find_difference().empty()) continue;
    throw StoreFault{"batch " + std::to_string(first) + " was acknowledged, but the store ends with batch " +
                     std::to_string(state_) + ": " + differences};
  }
  throw StoreFault{differences + "; the view matches no whole batch"};
}

void CheckedView::CheckChanges() {
  std::map<uint32_t, std::vector<std::string>> keys;
  for (uint64_t number = state_; number <= std::min(state_ + 1, history_.plan().batch_count); ++number) {
    const auto& changes = history_.step(number).changes;
    const std::vector<kw_kv_op>& ops = history_.step(number).ops;
    const bool has_large_values = ops.size() > 1 && ops[1].value.len >= 16 << 10;
    const size_t count = std::min<size_t>(changes.size(), has_large_values ? 2 : 24);
    for (size_t i = 0; i < count; ++i) {
      const auto& [table, key] = changes[i == 0 ? 0 : i * (changes.size() - 1) / (count - 1)];
      keys[table].emplace_back(key);
    }
  }
  for (const auto& [table, sample] : keys) Get(table, sample);
}

void CheckedView::CheckScan(uint32_t table, bool is_descending) {
  Cursor cursor = OpenCursor(table, "", "", is_descending);
  while (Advance(&cursor, kKernelReadCount)) {
  }
}

void CheckedView::CheckGets(uint32_t table) {
  const StoreHistory::Keys& all = history_.keys(table);
  size_t call_count = 0;
  for (auto at = all.begin(); at != all.end(); ++call_count) {
    std::vector<std::string> keys;
    for (; at != all.end() && keys.size() < kKernelReadCount; ++at) keys.push_back(at->first);
    if (call_count < 32 || call_count % 32 == 0) Get(table, keys);
  }
}

void CheckedView::CheckTables() {
  CheckChanges();
  for (uint32_t table = 0; table < KW_KV_TABLE_COUNT; ++table) CheckScan(table, /*is_descending=*/false);
}

void CheckedView::CheckEverything() {
  CheckTables();
  for (uint32_t table = 0; table < KW_KV_TABLE_COUNT; ++table) {
    CheckScan(table, /*is_descending=*/true);
    CheckGets(table);
  }
}

void CheckedView::ReadAtRandom(std::mt19937_64* random) {
  const auto pick_count = [&] { return (*random)() % 16 == 0 ? kKernelReadCount : 1 + (*random)() % 8; };
  const uint32_t table = (*random)() % 4 == 0 ? kRecordTable : (*random)() % KW_KV_TABLE_COUNT;
  // A get of many keys would ask for the same huge value again and again.
  const bool has_huge_values = history_.step(state_).random_bytes > history_.keys(kRecordTable).size() << 16;
  std::vector<std::string> keys(has_huge_values ? 1 : pick_count());
  for (std::string& key : keys) key = history_.PickKey(table, random);
  Get(table, keys);
  for (auto at = cursors_.begin(); at != cursors_.end();) {
    const bool is_abandoned = cursors_.size() > 3 && (*random)() % 4 == 0;
    at = is_abandoned || !Advance(&*at, pick_count()) ? cursors_.erase(at) : std::next(at);
  }
  std::string bounds[2];
  for (std::string& bound : bounds) bound = (*random)() % 3 == 0 ? "" : history_.PickKey(table, random);
  cursors_.push_back(OpenCursor(table, bounds[0], bounds[1], (*random)() % 2 == 0));
  if ((*random)() % 4 != 0 && !Advance(&cursors_.back(), pick_count())) cursors_.pop_back();
}

void CheckedView::Get(uint32_t table, const std::vector<std::string>& keys) {
  CheckUnchanged(values_, "get");
  values_.clear();
  std::vector<kw_slice> slices, values(keys.size(), Slice("(not set by the engine)"));
  for (const std::string& key : keys) slices.push_back(Slice(key));
  const int32_t code =
      store_->table->get(store_->plugin(), view_, table, slices.data(), keys.size(), values.data(), &error_);
  RequireOk("get", code, error_);
  for (size_t i = 0; i < keys.size(); ++i) {
    const auto found = history_.keys(table).find(keys[i]);
    StoreHistory::Version expected;
    if (found != history_.keys(table).end()) expected = StoreHistory::FindVersion(found->second, state_);
    const auto got = values[i].ptr == nullptr ? std::nullopt : std::optional(View(values[i]));
    if (got != expected.value) {
      throw StoreFault{"a get of " + std::to_string(keys.size()) + " keys in table " + std::to_string(table) +
                       " returned " + (got ? Brief(*got) : "no value") + " for " + Brief(keys[i]) +
                       ", expected " + DescribeVersion(expected, state_)};
    }
    if (got) values_.emplace_back(values[i], *expected.value);
  }
}

CheckedView::Cursor CheckedView::OpenCursor(uint32_t table, std::string begin, std::string end,
                                            bool is_descending) {
  kw_kv_cursor* handle = nullptr;
  const auto to_bound = [](const std::string& key) { return key.empty() ? kw_slice{} : Slice(key); };
  const int32_t code = store_->table->cursor_open(store_->plugin(), view_, table, to_bound(begin),
                                                  to_bound(end), is_descending, &handle, &error_);
  RequireOk("cursor_open", code, error_);
  const StoreHistory::Keys& keys = history_.keys(table);
  Cursor cursor;
  cursor.handle.reset(handle,
                      [this](kw_kv_cursor* open) { store_->table->cursor_close(store_->plugin(), open); });
  cursor.description = std::string(is_descending ? "a descending" : "an ascending") + " cursor over [" +
                       Brief(begin) + ", " + Brief(end) + ") of table " + std::to_string(table);
  cursor.is_descending = is_descending;
  cursor.begin = keys.lower_bound(begin);
  cursor.end = end.empty() ? keys.end() : keys.lower_bound(std::max(begin, end));
  for (std::string* bound : {&begin, &end})
    ::explicit_bzero(bound->data(), bound->size());  // They are [call].
  return cursor;
}

bool CheckedView::Advance(Cursor* cursor, size_t capacity) {
  if ((store_->table->caps & KW_KV_CAP_PINNED_CURSOR) == 0) {
    CheckUnchanged(cursor->results, "cursor_next");
    cursor->results.clear();
  }
  std::vector<kw_kv_pair> pairs(capacity);
  size_t count = SIZE_MAX;
  const int32_t code = store_->table->cursor_next(store_->plugin(), cursor->handle.get(), pairs.data(),
                                                  capacity, &count, &error_);
  RequireOk("cursor_next", code, error_);
  if (count > capacity) throw StoreFault{"cursor_next set no count, or a count above the capacity"};
  for (size_t i = 0; i < count; ++i) CheckPair(cursor, &pairs[i]);
  if (count != 0) return true;
  CheckPair(cursor, nullptr);
  CheckUnchanged(cursor->results, "cursor_next");
  return false;
}

void CheckedView::CheckPair(Cursor* cursor, const kw_kv_pair* maybe_pair) const {
  std::string_view key;
  StoreHistory::Version expected;
  while (!expected.value && cursor->begin != cursor->end) {
    const auto at = cursor->is_descending ? --cursor->end : cursor->begin++;
    key = at->first;
    expected = StoreHistory::FindVersion(at->second, state_);
  }
  ++cursor->pair_count;
  if (maybe_pair == nullptr && !expected.value) return;
  if (maybe_pair != nullptr && View(maybe_pair->key) == key && View(maybe_pair->value) == expected.value) {
    if (maybe_pair->value.ptr == nullptr) throw StoreFault{"cursor_next returned an empty value as NULL"};
    cursor->results.emplace_back(maybe_pair->key, key);
    cursor->results.emplace_back(maybe_pair->value, *expected.value);
    return;
  }
  const std::string got = maybe_pair == nullptr
                              ? "the end"
                              : Brief(View(maybe_pair->key)) + " = " + Brief(View(maybe_pair->value));
  throw StoreFault{"pair " + std::to_string(cursor->pair_count) + " of " + cursor->description + " is " +
                   got + ", expected " +
                   (expected.value ? Brief(key) + " = " + DescribeVersion(expected, state_) : "the end")};
}

void CheckedView::CheckUnchanged(const Results& results, const char* call) {
  for (const auto& [returned, expected] : results) {
    if (View(returned) == expected) continue;
    throw StoreFault{call + (" returned " + Brief(expected)) +
                     ", but the bytes changed within their lifetime"};
  }
}

}  // namespace keyway::validator
