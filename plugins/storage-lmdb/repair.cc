// SPDX-License-Identifier: Apache-2.0
//
// Gets rid of damaged pages whose contents are not needed: the list of free pages, and a table that a batch clears.
//
// LMDB must walk a tree to free its pages. On a damaged tree it fails, or frees pages that other tables use. Such a
// tree is therefore replaced by an empty one. Its pages stay in the file, unused, until an offline defragmentation.
#include <cstring>
#include <string>
#include <utility>

#include "engine.h"
#include "file_check.h"
#include "keyway/store_ops.hpp"
#include "map_guard.h"

namespace keyway::storage_lmdb {
namespace {

constexpr MDB_dbi kTableList = 1;  // LMDB's main database.
// LMDB's F_SUBDATA, which marks the item of a named database. A put must repeat it.
constexpr unsigned int kNamedDatabase = 0x02;

// Returns a result of LMDB. It sets `problem` if it has replaced the tree.
int AbandonIfDamaged(MDB_txn* transaction, int file, uint32_t table, std::string* problem) {
  char name = static_cast<char>('0' + table);
  MDB_val key = {1, &name};
  MDB_val value = {};
  MDB_cursor* cursor = nullptr;  // The transaction frees it.
  TreeRecord tree = {};
  const int result = Guarded([&] {
    int found = mdb_cursor_open(transaction, kTableList, &cursor);
    if (found == 0) found = mdb_cursor_get(cursor, &key, &value, MDB_SET);
    if (found == 0 && value.mv_size != tree.size()) found = MDB_CORRUPTED;
    if (found == 0) std::memcpy(tree.data(), value.mv_data, tree.size());
    return found;
  });
  if (result != 0) return result;
  *problem = CheckPagesToDrop(file, tree);
  if (problem->empty()) return 0;
  AbandonPages(&tree);
  value = {tree.size(), tree.data()};
  return Guarded([&] { return mdb_cursor_put(cursor, &key, &value, kNamedDatabase); });
}

}  // namespace

void Engine::LogAbandoned(std::string_view part, std::string_view problem) const {
  log_.Warn("damaged_pages_abandoned",
            {{"file", std::string_view(DataPath())},
             {"part", part},
             {"reason", problem},
             {"hint", "check the disk; `keywayctl defrag --data-dir` releases the space of these pages"}});
}

int32_t Engine::RepairFreeList(kw_error* error) {
  const std::string problem = CheckFreeList(file_->descriptor);
  if (problem.empty()) return KW_OK;
  if (const int result = AbandonFreeList(file_->descriptor); result != 0) {
    return Failed(error, "emptying the damaged list of free pages", result);
  }
  LogAbandoned("list of free pages", problem);
  return KW_OK;
}

// This must come first in the transaction, because LMDB reads a table's tree record at the table's first use.
int Engine::AbandonDamagedTables(MDB_txn* transaction, std::span<const kw_kv_op> ops) const {
  bool is_checked[KW_KV_TABLE_COUNT] = {};
  for (const kw_kv_op& op : ops) {
    if (!ClearsTable(op) || std::exchange(is_checked[op.table], true)) continue;
    std::string problem;
    if (const int result = AbandonIfDamaged(transaction, file_->descriptor, op.table, &problem); result != 0)
      return result;
    if (!problem.empty()) LogAbandoned("table " + std::to_string(op.table), problem);
  }
  return 0;
}

}  // namespace keyway::storage_lmdb
