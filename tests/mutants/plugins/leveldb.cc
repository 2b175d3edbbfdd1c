// SPDX-License-Identifier: Apache-2.0
//
// mutant-leveldb: a storage engine on LevelDB, with one of the mistakes that its author could make. With the defect "none"
// it is correct. See mutants.md for the list.
#include <leveldb/db.h>
#include <leveldb/env.h>
#include <leveldb/write_batch.h>

#include <atomic>
#include <chrono>
#include <climits>
#include <memory>
#include <mutex>
#include <thread>
#include <vector>

#include "keyway/entry.hpp"
#include "keyway/store_adapter.hpp"
#include "keyway/store_plugin.hpp"

namespace keyway::mutants {
namespace {

constexpr std::string_view kOwnFiles[] = {"db"};

leveldb::Slice ToLevel(std::string_view bytes) { return {bytes.data(), bytes.size()}; }
std::string_view FromLevel(const leveldb::Slice& bytes) { return {bytes.data(), bytes.size()}; }

int32_t ToCode(const leveldb::Status& status, kw_error* error) {
  if (status.ok()) return KW_OK;
  const std::string text = status.ToString();
  // LevelDB passes on an errno only as text.
  const bool is_full = text.ends_with(std::strerror(ENOSPC)) || text.ends_with(std::strerror(EFBIG));
  return Fail(error, is_full ? KW_RESOURCE_EXHAUSTED : KW_DATA_LOSS, std::string_view(text));
}

leveldb::WriteOptions MakeWriteOptions(bool syncs) {
  leveldb::WriteOptions options;
  options.sync = syncs;
  return options;
}

class UnsyncedFile : public leveldb::WritableFile {
 public:
  explicit UnsyncedFile(leveldb::WritableFile* file) : file_(file) {}
  leveldb::Status Append(const leveldb::Slice& bytes) override { return file_->Append(bytes); }
  leveldb::Status Close() override { return file_->Close(); }
  leveldb::Status Flush() override { return file_->Flush(); }
  leveldb::Status Sync() override { return file_->Flush(); }

 private:
  std::unique_ptr<leveldb::WritableFile> file_;
};

class ErrorHidingFile : public leveldb::SequentialFile {
 public:
  explicit ErrorHidingFile(leveldb::SequentialFile* file) : file_(file) {}
  leveldb::Status Skip(uint64_t bytes) override { return file_->Skip(bytes); }
  leveldb::Status Read(size_t bytes, leveldb::Slice* out, char* scratch) override {
    if (!file_->Read(bytes, out, scratch).ok()) out->clear();
    return leveldb::Status::OK();
  }

 private:
  std::unique_ptr<leveldb::SequentialFile> file_;
};

thread_local int job_table_count = INT_MIN;  // Only the thread of a background job counts from zero.

// LevelDB's default environment has a thread that never ends, which the ABI forbids. This one joins its threads.
class JoiningEnv : public leveldb::EnvWrapper {
 public:
  explicit JoiningEnv(std::string defect) : EnvWrapper(leveldb::Env::Default()), defect_(std::move(defect)) {}

  // LevelDB schedules one job at a time, possibly from the end of the previous one.
  void Schedule(void (*job)(void*), void* argument) override {
    const std::lock_guard lock(mutex_);
    worker_ = std::jthread([job, argument, previous = std::move(worker_)]() mutable {
      if (previous.joinable()) previous.join();
      job_table_count = 0;
      job(argument);
    });
  }
  leveldb::Status NewWritableFile(const std::string& name, leveldb::WritableFile** out) override {
    const leveldb::Status status = target()->NewWritableFile(name, out);
    if (status.ok() && !IsSynced(name)) *out = new UnsyncedFile(*out);
    return status;
  }
  leveldb::Status NewSequentialFile(const std::string& name, leveldb::SequentialFile** out) override {
    const leveldb::Status status = target()->NewSequentialFile(name, out);
    if (status.ok() && is("takes-a-read-error-for-the-end")) *out = new ErrorHidingFile(*out);
    return status;
  }

 private:
  [[nodiscard]] bool is(std::string_view defect) const { return defect_ == defect; }

  // Only a merge writes three tables or more in one job.
  [[nodiscard]] bool IsSynced(const std::string& name) const {
    if (name.ends_with(".ldb") && ++job_table_count >= 3 && is("syncs-no-merged-tables")) return false;
    return !(name.find("MANIFEST") != std::string::npos && is("syncs-no-manifest"));
  }

  const std::string defect_;
  std::mutex mutex_;
  std::jthread worker_;  // Guarded by mutex_.
};

class LevelEngine {
 public:
  struct Options {
    std::string directory, defect;
  };
  struct ReadView {
    leveldb::ReadOptions options;
    std::vector<std::string> values;
  };
  struct Cursor {
    std::unique_ptr<leveldb::Iterator> iterator;
    std::string begin, end;
    bool is_descending = false;
    std::vector<std::string> copies;
    size_t pair_count = 0;
  };
  static constexpr uint32_t kCaps = 0, kKeyBytesMax = 4096;
  static constexpr uint64_t kValueBytesMax = 64 << 20;

  static int32_t ReadOptions(const ConfigReader& config, Options* out, kw_error* /*error*/) {
    *out = {std::string(config.String("dir")), std::string(config.String("mutant"))};
    return KW_OK;
  }
  static void Check(const OptionCheck& check) {
    check.Each("dir", [](const std::string& path) { return LockedDirectory::FaultOf(path, kOwnFiles); });
  }
  explicit LevelEngine(Options options) : options_(std::move(options)), path_(options_.directory + "/db") {}

  int32_t Open(const kw_host* host, kw_error* error) {
    if (const int32_t code = lock_.Open(options_.directory, kOwnFiles, Logger(host), error); code != KW_OK)
      return code;
    env_ = std::make_unique<JoiningEnv>(options_.defect);
    leveldb::Options options;
    options.env = env_.get();
    options.create_if_missing = true;
    options.paranoid_checks = !is("skips-damaged-log-records");
    leveldb::DB* database = nullptr;
    const int32_t code = ToCode(leveldb::DB::Open(options, path_, &database), error);
    database_.reset(database);
    if (code != KW_OK) Close();
    return code;
  }
  void Close() {
    database_.reset();
    env_.reset();
    lock_.Close();
    if (!is("deletes-its-lock-file")) return;
    // The node would take db/CURRENT for a store of RocksDB.
    ::unlink((options_.directory + "/LOCK").c_str());
    ::rename(path_.c_str(), (options_.directory + "/closed").c_str());
  }

  int32_t Write(std::span<const kw_kv_op> ops, kw_error* error) {
    leveldb::WriteBatch batch;
    size_t op_count = 0;
    const auto split_if = [&](bool condition) {
      if (!condition) return;
      database_->Write({}, &batch);
      batch.Clear();
    };
    const auto put = [&](std::string_view key, std::string_view value) {
      batch.Put(ToLevel(key), ToLevel(is("cuts-values-above-1-mib") ? value.substr(0, 1 << 20) : value));
      ++op_count;
      split_if((is("splits-at-1000-ops") && op_count % 1000 == 0) ||
               (is("splits-at-100000-ops") && op_count == 100'000) ||
               (is("splits-at-16-mib") && batch.ApproximateSize() > (16 << 20)));
    };
    const auto erase = [&](std::string_view key) { batch.Delete(ToLevel(key)); };
    const auto erase_stored = [&](const std::string& begin, const std::string& end) {
      const std::unique_ptr<leveldb::Iterator> at(database_->NewIterator(MakeReadOptions()));
      size_t count = 0;
      for (at->Seek(begin); at->Valid() && at->key().compare(end) < 0; at->Next()) {
        if (++count > 100'000 && is("deletes-100000-keys-of-a-range")) break;
        erase(FromLevel(at->key()));
        split_if(is("deletes-a-range-in-steps") && count % 50'000 == 0);
      }
      return ToCode(is("ignores-errors-in-a-range-delete") ? leveldb::Status::OK() : at->status(), error);
    };
    const int32_t code = ExpandRangeDeletes(ops, put, erase, erase_stored);
    if (code != KW_OK) return code;
    return ToCode(database_->Write(MakeWriteOptions(is("syncs-no-directory")), &batch), error);
  }

  int32_t Sync(kw_error* error) {
    if (is("syncs-no-directory")) return KW_OK;
    if (is("syncs-the-newest-log")) {
      leveldb::WriteBatch empty;
      const int32_t code = ToCode(database_->Write(MakeWriteOptions(/*syncs=*/true), &empty), error);
      return code == KW_OK ? SyncFiles(path_, "no file", error) : code;
    }
    const auto now = std::chrono::steady_clock::now();
    if (is("syncs-once-a-second") && now < last_sync_ + std::chrono::seconds(1)) return KW_OK;
    last_sync_ = now;
    const int32_t code = SyncFiles(path_, ".log", error);
    return code != KW_OK && is("retries-a-failed-sync") ? SyncFiles(path_, ".log", error) : code;
  }

  int32_t OpenView(ReadView** out, kw_error* /*error*/) {
    *out = new ReadView{MakeReadOptions(), {}};
    (*out)->options.snapshot = database_->GetSnapshot();
    ++views_open_;
    return KW_OK;
  }
  void CloseView(ReadView* view) {
    database_->ReleaseSnapshot(view->options.snapshot);
    --views_open_;
    delete view;
  }
  int32_t Get(ReadView* view, uint32_t table, std::span<const kw_slice> keys, kw_slice* values,
              kw_error* error) {
    view->values.resize(keys.size());
    for (size_t i = 0; i < keys.size(); ++i) {
      const leveldb::Status status =
          database_->Get(view->options, MakeTableKey(table, View(keys[i])), &view->values[i]);
      values[i] = status.ok() ? Slice(view->values[i]) : kw_slice{};
      if (!status.ok() && !status.IsNotFound() && !is("takes-an-error-for-absence"))
        return ToCode(status, error);
    }
    return KW_OK;
  }

  int32_t OpenCursor(ReadView* view, uint32_t table, kw_slice begin, kw_slice end, bool is_descending,
                     Cursor** out, kw_error* /*error*/) {
    leveldb::Iterator* const at = database_->NewIterator(view->options);
    *out = new Cursor{std::unique_ptr<leveldb::Iterator>(at), MakeTableKey(table, View(begin)),
                      MakeTableEnd(table, View(end)), is_descending};
    at->Seek(is_descending ? (*out)->end : (*out)->begin);
    if (is_descending) at->Valid() ? at->Prev() : at->SeekToLast();
    return KW_OK;
  }
  int32_t Next(Cursor* cursor, std::span<kw_kv_pair> pairs, size_t* count, kw_error* error) {
    const bool drops_snapshot = (is("drops-its-snapshot-after-a-page") && cursor->pair_count != 0) ||
                                (is("drops-its-snapshot-in-a-long-scan") && cursor->pair_count > 100'000);
    if (drops_snapshot && cursor->iterator->Valid()) {
      const std::string key = cursor->iterator->key().ToString();
      cursor->iterator.reset(database_->NewIterator(MakeReadOptions()));
      cursor->iterator->Seek(key);
    }
    leveldb::Iterator* const at = cursor->iterator.get();
    cursor->copies.resize(2 * pairs.size());
    size_t bytes = 0;
    for (*count = 0; *count < pairs.size() && bytes < (1 << 20) && at->Valid(); ++*count) {
      if (at->key().compare(cursor->begin) < 0 || at->key().compare(cursor->end) >= 0) break;
      const std::string& key = cursor->copies[2 * *count].assign(FromLevel(at->key()).substr(1));
      const std::string& value = cursor->copies[2 * *count + 1].assign(FromLevel(at->value()));
      pairs[*count] = {Slice(key), Slice(value)};
      bytes += value.size();
      cursor->is_descending ? at->Prev() : at->Next();
    }
    cursor->pair_count += *count;
    // An iterator skips a damaged block and stays valid, so its status must be checked on every call.
    if (is("ignores-scan-errors") || (is("reports-scan-errors-at-the-end") && *count != 0)) return KW_OK;
    return ToCode(at->status(), error);
  }
  static void CloseCursor(Cursor* cursor) { delete cursor; }

  void Stats(kw_kv_stats* out) const {
    std::error_code failure;
    for (std::filesystem::directory_iterator at(path_, failure), end; !failure && at != end;
         at.increment(failure)) {
      std::error_code removed;
      const uintmax_t bytes = at->file_size(removed);
      if (!removed) out->disk_bytes += bytes;
    }
    out->live_bytes = out->disk_bytes;
    out->views_open = views_open_;
  }

 private:
  [[nodiscard]] bool is(std::string_view defect) const { return options_.defect == defect; }

  [[nodiscard]] leveldb::ReadOptions MakeReadOptions() const {
    leveldb::ReadOptions options;
    options.verify_checksums = !is("verifies-no-checksums");
    return options;
  }

  const Options options_;
  const std::string path_;
  LockedDirectory lock_;
  std::unique_ptr<JoiningEnv> env_;
  std::unique_ptr<leveldb::DB> database_;
  std::chrono::steady_clock::time_point last_sync_;
  std::atomic<uint64_t> views_open_ = 0;
};

constexpr kw_config_field kFields[] = {{"dir", "path", nullptr, "Directory of the store."},
                                       {"mutant", "string", "none", "The defect."}};
constexpr const char* kProvides[] = {KW_KV_STORE, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, nullptr};
constexpr kw_descriptor kDescriptor = Describe<StorePlugin<LevelEngine>>(
    {"mutant-leveldb", "0.1.0", "Apache-2.0", "alpha"}, kProvides, kNeeds, kFields);

}  // namespace
}  // namespace keyway::mutants

KEYWAY_PLUGIN(mutant_leveldb, keyway::mutants::kDescriptor)
