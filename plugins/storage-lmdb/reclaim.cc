// SPDX-License-Identifier: Apache-2.0
//
// Gives back what free pages take: memory at once, disk space when somebody asks. They become holes in the file, whose
// length stays as it is. Reads and writes go on. Without holes, rewrite.cc does the work.
//
// LMDB has a list of free pages in database 0: the id of the transaction that freed them -> their count, their numbers.
// A writer takes from it what was freed before the oldest reader's transaction, and writes each page in full before
// anybody reads it; also after a power loss nobody needs them. So such a page may as well be a hole. Which ones they are
// is only true while no other writer is there: it is kept out for short times.
#include <fcntl.h>
#include <sys/mman.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <cstdio>
#include <cstring>

#include "engine.h"
#include "map_guard.h"

namespace keyway::storage_lmdb {
namespace {

constexpr std::chrono::milliseconds kHold{20};  // Writes wait for so long, and for the list to be read.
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

// Calls `visit(first, count)` for each run of neighbouring pages in an item of the list of free pages.
template <typename Visit>
void ForEachRun(const MDB_val& item, const Visit& visit) {
  const auto number_at = [&item](size_t index) {
    size_t number = 0;
    std::memcpy(&number, static_cast<const char*>(item.mv_data) + index * sizeof number, sizeof number);
    return number;
  };
  if (item.mv_size < sizeof(size_t)) return;
  // The last is the lowest.
  for (size_t left = std::min(number_at(0), item.mv_size / sizeof(size_t) - 1); left > 0;) {
    const size_t first = number_at(left);
    size_t count = 1;
    while (count < left && number_at(left - count) == first + count) ++count;
    visit(first, count);
    left -= count;
  }
}

}  // namespace

// A compaction reads each page that it frees: they would fill the page cache, in the place of what is in use. An older
// view that still reads one has it from the disk. Only advice, so a failure is none.
void Engine::UncacheFreedPages() {
  MDB_txn* view = nullptr;
  if (file_->map == nullptr || mdb_txn_begin(file_->environment, nullptr, MDB_RDONLY, &view) != 0) return;
  const size_t map_pages = map_bytes_ / page_bytes_, locked_pages = cache_.lock.locked_bytes() / page_bytes_;
  const auto uncache = [&](size_t first, size_t count) {
    if (first >= map_pages || count > map_pages - first) return;  // The list is damaged.
    if (first + count <= locked_pages) return;
    const auto offset = static_cast<off_t>(first * page_bytes_);
    (void)::madvise(file_->map + offset, count * page_bytes_, MADV_DONTNEED);  // What is mapped would stay.
    (void)::posix_fadvise(file_->descriptor, offset, static_cast<off_t>(count * page_bytes_), POSIX_FADV_DONTNEED);
  };
  MDB_cursor* cursor = nullptr;
  (void)Guarded([&] {
    size_t newest = mdb_txn_id(view);
    MDB_val key = {sizeof newest, &newest}, item;
    int result = mdb_cursor_open(view, MDB_dbi{0}, &cursor);
    if (result == 0) result = mdb_cursor_get(cursor, &key, &item, MDB_SET);
    if (result == 0) ForEachRun(item, uncache);
    return result;
  });
  if (cursor != nullptr) mdb_cursor_close(cursor);
  mdb_txn_abort(view);
}

// What the newest transaction has freed is in use until the next one is there, since that one may be lost with the power:
// one that puts an item and deletes it.
int Engine::CommitAgain() {
  std::lock_guard lock(writer_.mutex);
  // The last batch first, as Sync() would: if the commit's own flush failed, that would pass for a full disk.
  if (writer_.broken == 0) writer_.broken = mdb_env_sync(file_->environment, 1);
  if (writer_.broken != 0) return writer_.broken;
  MDB_txn* writer = nullptr;
  int result = mdb_txn_begin(file_->environment, nullptr, 0, &writer);
  if (result != 0) return result;
  char name[] = "reclaim";
  MDB_val key = {sizeof name, name}, value = {0, nullptr};
  result = Guarded([&] {
    const int put = mdb_put(writer, tables_[0], &key, &value, MDB_NOOVERWRITE);
    return put == 0 ? mdb_del(writer, tables_[0], &key, nullptr) : put;
  });
  if (result == 0) {
    result = Guarded([&] { return mdb_txn_commit(writer); });
    if (result != kUnreadable) return JudgeCommit(result, {});
  }
  mdb_txn_abort(writer);
  return result == MDB_KEYEXIST ? 0 : result;
}

// `view` is of the newest transaction, and there is no writer.
int Engine::FindFreePages(MDB_txn* view, std::vector<bool>* pages) const {
  Readers readers = {.oldest = mdb_txn_id(view)};
  int result = mdb_reader_list(file_->environment, &TakeReader, &readers);
  if (result < 0 || !readers.is_understood) return result < 0 ? result : ENOTSUP;
  MDB_envinfo info;
  mdb_env_info(file_->environment, &info);
  pages->assign(info.me_last_pgno + 1, false);
  MDB_cursor* cursor = nullptr;
  result = mdb_cursor_open(view, MDB_dbi{0}, &cursor);
  if (result != 0) return result;
  MDB_val key, value;
  while ((result = mdb_cursor_get(cursor, &key, &value, MDB_NEXT)) == 0) {
    size_t freed_by = 0;
    std::memcpy(&freed_by, key.mv_data, sizeof freed_by);
    if (freed_by >= readers.oldest) break;
    ForEachRun(value, [pages](size_t first, size_t count) {
      for (size_t page = first; page < pages->size() && page - first < count; ++page) (*pages)[page] = true;
    });
  }
  mdb_cursor_close(cursor);
  return result == MDB_NOTFOUND ? 0 : result;
}

// Goes on at `next_page`. Returns a result of LMDB or an errno.
int Engine::PunchSome(uint64_t* next_page, bool* is_done) {
  MDB_txn *writer = nullptr, *view = nullptr;
  // LMDB's lock goes to who had it last. A batch that waits for it holds ours, and so comes first.
  std::unique_lock turn(writer_.mutex);
  turn.unlock();
  int result = mdb_txn_begin(file_->environment, nullptr, 0, &writer);
  if (result != 0) return result;
  std::vector<bool> pages;
  result = mdb_txn_begin(file_->environment, nullptr, MDB_RDONLY, &view);
  if (result == 0) result = Guarded([&] { return FindFreePages(view, &pages); });
  if (view != nullptr) mdb_txn_abort(view);
  const auto deadline = std::chrono::steady_clock::now() + kHold;
  uint64_t at = *next_page;
  while (result == 0 && at < pages.size() && std::chrono::steady_clock::now() < deadline) {
    const auto begin = static_cast<uint64_t>(
        std::find(pages.begin() + static_cast<ptrdiff_t>(at), pages.end(), true) - pages.begin());
    const uint64_t end = std::min<uint64_t>(pages.size(), begin + kPunchedBytes / page_bytes_);
    at = static_cast<uint64_t>(std::find(pages.begin() + static_cast<ptrdiff_t>(begin),
                                         pages.begin() + static_cast<ptrdiff_t>(end), false) -
                               pages.begin());
    if (begin == at) break;
    const int punched =
        ::fallocate(file_->descriptor, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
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
  if (committed != 0) return Failed(error, "releasing disk space", committed);
  for (bool is_done = false; !is_done;) {
    if (const int32_t code = CheckNotStopping(error); code != KW_OK) return code;
    const int result = PunchSome(&next_page, &is_done);
    if (IsUnsupportedCall(result)) {
      if (const int32_t code = RewriteFile(error); code != KW_OK) return code;
      break;
    }
    if (result != 0) return Failed(error, "releasing disk space", result);
  }
  RefreshDiskBytes();
  log_.Info("space_given_back", {{"disk_bytes_before", before}, {"disk_bytes", disk_bytes_.load()}});
  return KW_OK;
}

}  // namespace keyway::storage_lmdb
