// SPDX-License-Identifier: Apache-2.0
//
// storage-sqlite: keyway.kv-store/1 in one file of SQLite.
//
// Each table is one of SQL, each batch a transaction. With its write-ahead log (WAL) a reader sees what was committed
// when it began and nobody waits for anybody: a view is a connection with an open transaction.
#include <sqlite3.h>
#include <sys/stat.h>

#include <atomic>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "keyway/directory.hpp"
#include "keyway/entry.hpp"
#include "keyway/store_plugin.hpp"

namespace {

using keyway::Fail;
using keyway::Slice;

constexpr std::string_view kOwnFiles[] = {"store.db", "store.db-wal", "store.db-shm"};
constexpr uint32_t kKeyMax = 511;            // The kernel has no longer ones.
constexpr size_t kCopiedBytesMax = 1 << 20;  // Of one call of Next(), unless one pair has more.
constexpr size_t kIdleReadersMax = 16;

enum Query { kPut, kDelete, kDeleteRange, kGet, kUp, kDown, kBytes, kQueryCount };
constexpr const char* kQueries[kQueryCount] = {
    "REPLACE INTO t%u VALUES (?1, ?2)",
    "DELETE FROM t%u WHERE key = ?1",
    "DELETE FROM t%u WHERE key >= ?1 AND key < ?2",
    "SELECT value FROM t%u WHERE key = ?1",
    "SELECT key, value FROM t%u WHERE key >= ?1 AND key < ?2 ORDER BY key",
    "SELECT key, value FROM t%u WHERE key >= ?1 AND key < ?2 ORDER BY key DESC",
    "SELECT page_count * page_size, freelist_count * page_size"
    " FROM pragma_page_count, pragma_freelist_count, pragma_page_size",
};

struct Finalize {
  void operator()(sqlite3_stmt* statement) const { sqlite3_finalize(statement); }
};
using Statement = std::unique_ptr<sqlite3_stmt, Finalize>;

// Of one thread at a time.
class Connection {
 public:
  Connection() = default;
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;
  ~Connection() {
    for (auto& table : statements_) {
      for (Statement& statement : table) statement.reset();
    }
    sqlite3_close(database_);
  }

  bool Open(const std::string& path) {
    const int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX;
    return sqlite3_open_v2(path.c_str(), &database_, flags, nullptr) == SQLITE_OK &&
           sqlite3_busy_timeout(database_, 10'000) == SQLITE_OK;
  }
  bool Run(const char* sql) { return sqlite3_exec(database_, sql, nullptr, nullptr, nullptr) == SQLITE_OK; }
  // NULL: it failed.
  Statement Prepare(Query query, uint32_t table) {
    char sql[128];
    sqlite3_snprintf(sizeof sql, sql, kQueries[query], table);
    sqlite3_stmt* statement = nullptr;
    sqlite3_prepare_v3(database_, sql, -1, SQLITE_PREPARE_PERSISTENT, &statement, nullptr);
    return Statement(statement);
  }
  // The same, kept for the next time.
  sqlite3_stmt* Prepared(Query query, uint32_t table) {
    Statement& statement = statements_[table][query];
    if (statement == nullptr) statement = Prepare(query, table);
    return statement.get();
  }
  // Fills `error` with what the last call has met.
  int32_t Failed(const char* what, kw_error* error) const {
    const int result = sqlite3_extended_errcode(database_), number = LogErrno();
    const char* const file = sqlite3_db_filename(database_, "main");  // NULL if it could not be opened.
    const auto fail = [&](int32_t code, uint32_t detail = KW_DETAIL_NONE) {
      return keyway::FailDetail(error, code, detail, file == nullptr ? "store.db" : file, ": ", what, ": ",
                                sqlite3_errmsg(database_), " (", result, ", errno ", number, ")");
    };
    switch (result & 0xff) {
      case SQLITE_FULL:
        return fail(KW_RESOURCE_EXHAUSTED, KW_DETAIL_NO_SPACE);
      case SQLITE_NOMEM:
        return fail(KW_RESOURCE_EXHAUSTED);
      case SQLITE_CORRUPT:
      case SQLITE_NOTADB:
        return fail(KW_DATA_LOSS);
      case SQLITE_IOERR:  // Without an errno: less was read than there must be.
        return fail(number == 0 ? KW_DATA_LOSS : keyway::CodeOfErrno(number));
      default:
        return fail(KW_INTERNAL);
    }
  }

 private:
  // What the system said last of the WAL: SQLite's own code does not tell a limit from a broken disk.
  int LogErrno() const {
    sqlite3_file* log = nullptr;
    int number = 0;
    sqlite3_file_control(database_, nullptr, SQLITE_FCNTL_JOURNAL_POINTER, &log);
    if (log != nullptr && log->pMethods != nullptr) {
      log->pMethods->xFileControl(log, SQLITE_FCNTL_LAST_ERRNO, &number);
    }
    return number;
  }

  sqlite3* database_ = nullptr;
  Statement statements_[KW_KV_TABLE_COUNT][kQueryCount];
};

// Bytes that live until the statement is run again. SQLite takes a NULL for no value rather than an empty one.
void Bind(sqlite3_stmt* statement, int place, kw_slice bytes) {
  sqlite3_bind_blob64(statement, place, bytes.len == 0 ? "" : static_cast<const void*>(bytes.ptr), bytes.len,
                      SQLITE_STATIC);
}
// An empty end stands for the end of the table, which is behind every key.
void BindEnd(sqlite3_stmt* statement, kw_slice end) {
  static const std::string kBehindAll(kKeyMax + 1, '\xff');
  Bind(statement, 2, end.len == 0 ? Slice(kBehindAll) : end);
}
void Copy(sqlite3_stmt* statement, int column, std::string* out) {
  const auto* const bytes = static_cast<const char*>(sqlite3_column_blob(statement, column));
  out->assign(bytes == nullptr ? "" : bytes, static_cast<size_t>(sqlite3_column_bytes(statement, column)));
}

class Engine {
 public:
  struct Options {
    std::string directory;
  };
  struct ReadView {
    std::unique_ptr<Connection> connection;
    std::vector<std::string> values;  // Of the last Get().
  };
  struct Cursor {
    Connection* connection;
    std::string begin, end;
    Statement statement;
    bool is_done = false;
    std::vector<std::string> copies;  // Of the last Next().
  };
  static constexpr uint32_t kCaps = KW_KV_CAP_NO_CHECKSUMS;
  static constexpr uint32_t kKeyBytesMax = kKeyMax;
  static constexpr uint64_t kValueBytesMax = 512 << 20;  // SQLite has room for 1e9 bytes in a row.

  static int32_t ReadOptions(const keyway::ConfigReader& config, Options* out, kw_error*) {
    out->directory = config.String("dir");
    return KW_OK;
  }
  static void Check(const keyway::OptionCheck& check) {
    check.Each("dir",
               [](const std::string& path) { return keyway::LockedDirectory::FaultOf(path, kOwnFiles); });
  }

  explicit Engine(Options options) : path_(options.directory + "/store.db"), options_(std::move(options)) {}

  int32_t Open(const kw_host* host, kw_error* error) {
    const keyway::Logger log(host);
    int32_t code = lock_.Open(options_.directory, kOwnFiles, log, error);
    // After a failed flush the page cache may show what the disk has not.
    for (const char* suffix : {"", "-wal"}) {
      if (code == KW_OK && !lock_.was_sound()) code = keyway::ReadFromDisk(path_ + suffix, error);
    }
    if (code == KW_OK) code = OpenTables(error);
    if (code != KW_OK) {
      Close();
    } else {
      log.Info("sqlite_opened", {{"file", path_}, {"version", sqlite3_libversion()}});
    }
    return code;
  }
  // Views are closed by now. The last connection that closes empties the WAL into the file.
  void Close() {
    idle_.clear();
    writer_.reset();
    has_failed_ ? lock_.Close() : lock_.CloseSound();
  }

  int32_t Write(std::span<const kw_kv_op> ops, kw_error* error) {
    bool is_sound = writer_->Run("BEGIN IMMEDIATE");
    for (size_t i = 0; i < ops.size() && is_sound; ++i) is_sound = Apply(ops[i]);
    if (!is_sound || !writer_->Run("COMMIT")) {
      has_failed_ = true;
      const int32_t code = writer_->Failed("write", error);
      writer_->Run("ROLLBACK");
      return code;
    }
    RefreshBytes();
    return KW_OK;
  }
  // Each commit has flushed the WAL (synchronous = FULL).
  int32_t Sync(kw_error*) { return KW_OK; }

  int32_t OpenView(ReadView** out, kw_error* error) {
    auto view = std::make_unique<ReadView>();
    {
      std::lock_guard lock(mutex_);
      if (!idle_.empty()) {
        view->connection = std::move(idle_.back());
        idle_.pop_back();
      }
    }
    if (view->connection == nullptr) {
      view->connection = std::make_unique<Connection>();
      if (!view->connection->Open(path_)) return view->connection->Failed("open a reader", error);
    }
    // The snapshot is taken by the first read, not by BEGIN.
    if (!view->connection->Run("BEGIN; SELECT 1 FROM t0 LIMIT 1")) {
      return view->connection->Failed("begin to read", error);
    }
    views_open_ += 1;
    *out = view.release();
    return KW_OK;
  }
  void CloseView(ReadView* given) {
    const std::unique_ptr<ReadView> view(given);
    views_open_ -= 1;
    if (!view->connection->Run("COMMIT")) return;
    std::lock_guard lock(mutex_);
    if (idle_.size() < kIdleReadersMax) idle_.push_back(std::move(view->connection));
  }
  int32_t Get(ReadView* view, uint32_t table, std::span<const kw_slice> keys, kw_slice* values,
              kw_error* error) {
    view->values.resize(keys.size());  // Once: slices point into them.
    sqlite3_stmt* const statement = view->connection->Prepared(kGet, table);
    for (size_t i = 0; i < keys.size(); ++i) {
      Bind(statement, 1, keys[i]);
      const int result = sqlite3_step(statement);
      if (result == SQLITE_ROW) Copy(statement, 0, &view->values[i]);
      values[i] = result == SQLITE_ROW ? Slice(view->values[i]) : kw_slice{nullptr, 0};
      sqlite3_reset(statement);
      if (result != SQLITE_ROW && result != SQLITE_DONE) return view->connection->Failed("get", error);
    }
    return KW_OK;
  }

  int32_t OpenCursor(ReadView* view, uint32_t table, kw_slice begin, kw_slice end, bool descending,
                     Cursor** out, kw_error* error) {
    auto cursor = std::make_unique<Cursor>();
    cursor->connection = view->connection.get();
    cursor->begin = keyway::View(begin);
    cursor->end = keyway::View(end);
    cursor->statement = view->connection->Prepare(descending ? kDown : kUp, table);
    if (cursor->statement == nullptr) return view->connection->Failed("open a cursor", error);
    Bind(cursor->statement.get(), 1, Slice(cursor->begin));
    BindEnd(cursor->statement.get(), Slice(cursor->end));
    *out = cursor.release();
    return KW_OK;
  }
  int32_t Next(Cursor* cursor, std::span<kw_kv_pair> pairs, size_t* count, kw_error* error) {
    cursor->copies.resize(std::max(cursor->copies.size(), 2 * pairs.size()));
    size_t bytes = 0;
    for (*count = 0; *count < pairs.size() && bytes < kCopiedBytesMax && !cursor->is_done;) {
      const int result = sqlite3_step(cursor->statement.get());
      cursor->is_done = result != SQLITE_ROW;  // Another step would begin anew.
      if (result != SQLITE_ROW && result != SQLITE_DONE) return cursor->connection->Failed("scan", error);
      if (cursor->is_done) break;
      std::string &key = cursor->copies[2 * *count], &value = cursor->copies[2 * *count + 1];
      Copy(cursor->statement.get(), 0, &key);
      Copy(cursor->statement.get(), 1, &value);
      pairs[(*count)++] = {Slice(key), Slice(value)};
      bytes += key.size() + value.size();
    }
    return KW_OK;
  }
  void CloseCursor(Cursor* cursor) { delete cursor; }

  void Stats(kw_kv_stats* out) const {
    struct stat log = {};
    ::stat((path_ + "-wal").c_str(), &log);
    out->live_bytes = live_bytes_;
    out->disk_bytes = file_bytes_ + static_cast<uint64_t>(log.st_size);
    out->views_open = views_open_;
  }

 private:
  int32_t OpenTables(kw_error* error) {
    writer_ = std::make_unique<Connection>();
    std::string sql =
        "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;"
        "PRAGMA wal_autocheckpoint = 128; PRAGMA journal_size_limit = 524288;";  // Pages; bytes that the WAL keeps.
    for (uint32_t i = 0; i < KW_KV_TABLE_COUNT; ++i) {
      sql += "CREATE TABLE IF NOT EXISTS t" + std::to_string(i) +
             " (key BLOB PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID;";
    }
    if (!writer_->Open(path_) || !writer_->Run(sql.c_str())) return writer_->Failed("open", error);
    RefreshBytes();
    return KW_OK;
  }
  bool Apply(const kw_kv_op& op) {
    constexpr Query kQueryOf[] = {kPut, kDelete, kDeleteRange};  // By KW_KV_PUT and its kin.
    sqlite3_stmt* const statement = writer_->Prepared(kQueryOf[op.kind], op.table);
    Bind(statement, 1, op.key);
    if (op.kind == KW_KV_PUT) Bind(statement, 2, op.value);
    if (op.kind == KW_KV_DELETE_RANGE) BindEnd(statement, op.value);
    const int result = sqlite3_step(statement);
    sqlite3_reset(statement);
    return result == SQLITE_DONE;
  }
  void RefreshBytes() {
    sqlite3_stmt* const statement = writer_->Prepared(kBytes, 0);
    if (sqlite3_step(statement) == SQLITE_ROW) {
      file_bytes_ = static_cast<uint64_t>(sqlite3_column_int64(statement, 0));
      live_bytes_ = file_bytes_ - static_cast<uint64_t>(sqlite3_column_int64(statement, 1));
    }
    sqlite3_reset(statement);
  }

  const std::string path_;
  const Options options_;
  keyway::LockedDirectory lock_;
  std::unique_ptr<Connection> writer_;  // [store]
  bool has_failed_ = false;             // [store]
  std::atomic<uint64_t> file_bytes_ = 0, live_bytes_ = 0, views_open_ = 0;
  std::mutex mutex_;
  std::vector<std::unique_ptr<Connection>> idle_;  // Guarded by mutex_.
};

constexpr kw_config_field kFields[] = {
    {"dir", "path", nullptr, "Directory of the store, created if missing."},
};
constexpr const char* kProvides[] = {KW_KV_STORE, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, nullptr};
constexpr kw_descriptor kDescriptor = keyway::Describe<keyway::StorePlugin<Engine>>(
    {"org.example.storage-sqlite", "0.1.0", "Apache-2.0", "beta"}, kProvides, kNeeds, kFields);

}  // namespace

KEYWAY_PLUGIN(org_example_storage_sqlite, kDescriptor)
