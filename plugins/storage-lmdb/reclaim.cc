// SPDX-License-Identifier: Apache-2.0
//
// Gives the disk space of free pages back: they become holes in the file, whose length stays as it is. Reads and
// writes go on.
//
// LMDB has a list of free pages in database 0: the id of the transaction that freed them -> their count, their numbers.
// A writer takes from it what was freed before the oldest reader's transaction, and writes each page in full before
// anybody reads it; also after a power loss nobody needs them. So such a page may as well be a hole. Which ones they are
// is only true while no other writer is there: it is kept out for short times.
#include <fcntl.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstring>

#include "engine.h"
#include "map_guard.h"

namespace keyway::storage_lmdb {
namespace {

constexpr uint64_t kHoldNs = 20'000'000;  // Writes wait for so long, and for the list to be read.
constexpr uint64_t kPunchedBytes =
    4 << 20;  // At once: the disk may take no flush of the log while it frees them.

// LMDB tells of readers only as text: a title, then a line for each, "PID THREAD TRANSACTION", the last "-" for one that
// rests. Anything else is not understood, and then nothing is given back.
struct Readers {
  uint64_t oldest;
  bool is_understood = true;
};
int TakeReader(const char* line, void* context) {
  auto* const readers = static_cast<Readers*>(context);
  unsigned long long transaction = 0;
  char rests = 0;
  if (std::strstr(line, "txnid") != nullptr || std::strstr(line, "no active readers") != nullptr) return 0;
  if (std::sscanf(line, "%*d %*x %llu", &transaction) == 1) {
    readers->oldest = std::min<uint64_t>(readers->oldest, transaction);
  } else if (std::sscanf(line, "%*d %*x %c", &rests) != 1 || rests != '-') {
    readers->is_understood = false;
  }
  return 0;
}

}  // namespace

// What the newest transaction has freed is in use until the next one is there, since that one may be lost with the power:
// one that puts an item and deletes it.
int Engine::CommitAgain() {
  MDB_txn* writer = nullptr;
  int result = mdb_txn_begin(environment_, nullptr, 0, &writer);
  if (result != 0) return result;
  char name[] = "reclaim";
  MDB_val key = {sizeof name, name}, value = {0, nullptr};
  result = Guarded([&] {
    const int put = mdb_put(writer, tables_[0], &key, &value, MDB_NOOVERWRITE);
    return put == 0 ? mdb_del(writer, tables_[0], &key, nullptr) : put;
  });
  if (result == 0) {
    result = Guarded([&] { return mdb_txn_commit(writer); });
    if (result != kUnreadable) return result;
  }
  mdb_txn_abort(writer);
  return result == MDB_KEYEXIST ? 0 : result;
}

// `view` is of the newest transaction, and there is no writer.
int Engine::FindFreePages(MDB_txn* view, std::vector<bool>* pages) const {
  Readers readers = {.oldest = mdb_txn_id(view)};
  int result = mdb_reader_list(environment_, &TakeReader, &readers);
  if (result < 0 || !readers.is_understood) return result < 0 ? result : ENOTSUP;
  MDB_envinfo info;
  mdb_env_info(environment_, &info);
  pages->assign(info.me_last_pgno + 1, false);
  MDB_cursor* cursor = nullptr;
  result = mdb_cursor_open(view, MDB_dbi{0}, &cursor);
  if (result != 0) return result;
  MDB_val key, value;
  while ((result = mdb_cursor_get(cursor, &key, &value, MDB_NEXT)) == 0) {
    size_t freed_by = 0, count = 0;
    std::memcpy(&freed_by, key.mv_data, sizeof freed_by);
    if (freed_by >= readers.oldest) break;
    std::memcpy(&count, value.mv_data, sizeof count);
    for (size_t i = 1; i <= count; ++i) {
      size_t page = 0;
      std::memcpy(&page, static_cast<const char*>(value.mv_data) + i * sizeof page, sizeof page);
      if (page < pages->size()) (*pages)[page] = true;
    }
  }
  mdb_cursor_close(cursor);
  return result == MDB_NOTFOUND ? 0 : result;
}

// Goes on at `next_page`. Returns a result of LMDB or an errno.
int Engine::PunchSome(uint64_t* next_page, bool* is_done) {
  MDB_txn *writer = nullptr, *view = nullptr;
  int result = mdb_txn_begin(environment_, nullptr, 0, &writer);
  if (result != 0) return result;
  std::vector<bool> pages;
  result = mdb_txn_begin(environment_, nullptr, MDB_RDONLY, &view);
  if (result == 0) result = Guarded([&] { return FindFreePages(view, &pages); });
  if (view != nullptr) mdb_txn_abort(view);
  const uint64_t end_ns = clock_.MonoNs() + kHoldNs;
  uint64_t at = *next_page;
  while (result == 0 && at < pages.size() && clock_.MonoNs() < end_ns) {
    const auto begin = static_cast<uint64_t>(
        std::find(pages.begin() + static_cast<ptrdiff_t>(at), pages.end(), true) - pages.begin());
    const uint64_t end = std::min<uint64_t>(pages.size(), begin + kPunchedBytes / page_bytes_);
    at = static_cast<uint64_t>(std::find(pages.begin() + static_cast<ptrdiff_t>(begin),
                                         pages.begin() + static_cast<ptrdiff_t>(end), false) -
                               pages.begin());
    if (begin == at) break;
    const int punched =
        ::fallocate(data_file_, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
                    static_cast<off_t>(begin * page_bytes_), static_cast<off_t>((at - begin) * page_bytes_));
    if (punched == 0) continue;
    if (errno != EINTR) result = errno;
    at = begin;
  }
  mdb_txn_abort(writer);
  *next_page = at;
  *is_done = at >= pages.size();
  return result;
}

int32_t Engine::RunReclaim(kw_error* error) {
  const uint64_t before = disk_bytes_;
  uint64_t next_page = 0;
  const int committed = CommitAgain();
  if (committed != 0) return Failed(error, "giving disk space back", committed);
  for (bool is_done = false; !is_done;) {
    const int result = PunchSome(&next_page, &is_done);
    if (result == EOPNOTSUPP) {
      return Fail(error, KW_UNIMPLEMENTED, DataPath(), ": this file system gives no part of a file back");
    }
    if (result != 0) return Failed(error, "giving disk space back", result);
  }
  RefreshDiskBytes();
  log_.Info("space_given_back", {{"disk_bytes_before", before}, {"disk_bytes", disk_bytes_.load()}});
  return KW_OK;
}

}  // namespace keyway::storage_lmdb
