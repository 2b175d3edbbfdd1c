// SPDX-License-Identifier: Apache-2.0
#include "host/offline/bulk_load.h"

#include <future>
#include <utility>
#include <vector>

#include "kernel/state/store_batch.h"

namespace keyway::core {
namespace {

// A larger batch saves few fsyncs, and delays those of other members on the same disk.
constexpr size_t kBulkBatchBytes = size_t{16} << 20;

// Takes items until the batch is full, or until `item` is the last one. That one is not taken, because it writes.
bool FillBatch(const std::function<bool(std::string*)>& next, StateImport* import, std::string* item,
               std::string* error) {
  while (import->batch_bytes() < kBulkBatchBytes) {
    if (!next(item)) {
      *error = "the backup is incomplete: the input ended before its last item";
      return false;
    }
    if (StateImport::IsEnd(*item)) return true;
    if (!import->Take(*item, error)) return false;
  }
  return true;
}

// StoreWriter would split the batch into small steps with an fsync each, for the sake of a log that is idle here.
bool WriteWholeBatch(const StoreBatch& batch, const StorePlugin& store, std::string* error) {
  std::string memory;
  const std::vector<kw_kv_op> ops = batch.Ops(&memory);
  kw_error failure = {.size = sizeof failure};
  if (store.table->write(store.plugin, ops.data(), ops.size(), &failure) == KW_OK &&
      store.table->sync(store.plugin, &failure) == KW_OK) {
    return true;
  }
  *error = failure.text[0] == '\0' ? "the store gave no reason" : failure.text;
  return false;
}

}  // namespace

bool LoadItems(const std::function<bool(std::string* item)>& next, StateImport* import,
               const StorePlugin& store, std::string* error) {
  StoreBatch full;
  StoreBatch written;
  std::string item;
  while (!StateImport::IsEnd(item)) {
    std::string input_error;
    std::future<bool> is_filled = std::async(std::launch::async | std::launch::deferred, [&] {
      written = {};  // Freeing it on the other thread would contend for this thread's malloc arena.
      return FillBatch(next, import, &item, &input_error);
    });
    if (!full.empty() && !WriteWholeBatch(full, store, error)) return false;
    if (!is_filled.get()) {
      *error = std::move(input_error);
      return false;
    }
    written = std::exchange(full, import->TakeBatch());
  }
  return (full.empty() || WriteWholeBatch(full, store, error)) && import->Take(item, error);
}

}  // namespace keyway::core
