// SPDX-License-Identifier: Apache-2.0
//
// What this engine does beyond keyway.kv-store/1 (sdk/validator): damage, files, a disk that gets room again.
#include "engine.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <rocksdb/write_batch.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <filesystem>
#include <fstream>
#include <future>
#include <thread>

#include "environment.h"

static std::atomic<off_t> largest_unlinked{0};

// RocksDB deletes by this one.
extern "C" __attribute__((visibility("default"))) int unlink(const char* path) noexcept {
  struct stat info;
  if (::stat(path, &info) == 0 && info.st_size > largest_unlinked) largest_unlinked = info.st_size;
  return static_cast<int>(::syscall(SYS_unlink, path));
}

static std::atomic<bool> is_disk_slow{false};
static std::atomic<int> slow_reads{0};

// And reads by this one.
extern "C" __attribute__((visibility("default"))) ssize_t pread(int file, void* to, size_t bytes, off_t at) {
  if (is_disk_slow) {
    slow_reads += 1;
    std::this_thread::sleep_for(std::chrono::milliseconds(5));
  }
  return ::syscall(SYS_pread64, file, to, bytes, at);
}

static thread_local std::vector<ino_t> synced_inodes;

// While reads are counted, a busy disk must not give a merge more time for them.
extern "C" __attribute__((visibility("default"))) int fsync(int file) {
  if (struct stat info; ::fstat(file, &info) == 0) synced_inodes.push_back(info.st_ino);
  return is_disk_slow ? 0 : static_cast<int>(::syscall(SYS_fsync, file));
}
extern "C" __attribute__((visibility("default"))) int fdatasync(int file) {
  return is_disk_slow ? 0 : static_cast<int>(::syscall(SYS_fdatasync, file));
}

namespace keyway::storage_rocksdb {
namespace {

namespace fs = std::filesystem;

class RocksdbEngineTest : public ::testing::Test {
 protected:
  RocksdbEngineTest() {
    char name[] = "/tmp/keyway-rocksdb-XXXXXX";
    directory_ = ::mkdtemp(name);
  }
  ~RocksdbEngineTest() override {
    is_disk_slow = false;
    engine_.reset();
    fs::remove_all(directory_);
  }
  int32_t Open() {
    engine_.reset();
    Options options;
    options.directory = directory_;
    options.write_buffer_bytes = 1 << 20;
    options.compression = rocksdb::kNoCompression;
    engine_ = std::make_unique<Engine>(options);
    return engine_->Open(nullptr, &error_);
  }
  int32_t Put(uint32_t table, const std::string& key, const std::string& value) {
    const kw_kv_op op = {KW_KV_PUT, table, Slice(key), Slice(value)};
    return engine_->Write({&op, 1}, &error_);
  }
  void PutAndSync(const std::string& key, const std::string& value) {
    ASSERT_EQ(Put(1, key, value), KW_OK) << error_.text;
    ASSERT_EQ(engine_->Sync(&error_), KW_OK) << error_.text;
  }
  // Opens the database without the engine. Releases up to 0.4 use the universal style.
  std::unique_ptr<rocksdb::DB> OpenDirectly(rocksdb::CompactionStyle style) {
    engine_.reset();
    fs::create_directories(directory_);
    rocksdb::Options options;
    options.create_if_missing = true;
    options.compression = rocksdb::kNoCompression;
    options.compaction_style = style;
    options.disable_auto_compactions = true;  // They would race with the test that arranges the tables.
    std::unique_ptr<rocksdb::DB> database;
    EXPECT_TRUE(OpenDatabase(options, directory_ + "/db", &database).ok());
    return database;
  }
  static bool WriteTable(rocksdb::DB* database, rocksdb::WriteBatch* batch) {
    rocksdb::WriteOptions unlogged;
    unlogged.disableWAL = true;
    return database->Write(unlogged, batch).ok() && database->Flush({}).ok();
  }
  // Merges give way to all other processes, so the limit is generous.
  bool WaitUntilSmallerThan(uint64_t bytes) const {
    kw_kv_stats stats = {};
    for (int i = 0; i < 12'000; ++i) {
      engine_->Stats(&stats);
      if (stats.disk_bytes < bytes) return true;
      std::this_thread::sleep_for(std::chrono::milliseconds(10));
    }
    return false;
  }
  std::future<int32_t> BeginReclaim() {
    struct Job : kw_completion {
      std::promise<int32_t> code;
    };
    Job* const job = new Job{};
    job->done = [](kw_completion* self, int32_t code, const kw_error*) {
      std::unique_ptr<Job>(static_cast<Job*>(self))->code.set_value(code);
    };
    std::future<int32_t> code = job->code.get_future();
    EXPECT_EQ(engine_->Reclaim(job), KW_PENDING);
    return code;
  }
  void Reclaim() { ASSERT_EQ(BeginReclaim().get(), KW_OK); }
  int32_t Get(const std::string& key, std::string* value) {
    ReadView* view = nullptr;
    if (engine_->OpenView(&view, &error_) != KW_OK) return KW_INTERNAL;
    const kw_slice slice = Slice(key);
    kw_slice found = {};
    const int32_t code = engine_->Get(view, 1, {&slice, 1}, &found, &error_);
    if (code == KW_OK && found.ptr != nullptr) *value = View(found);
    engine_->CloseView(view);
    return code;
  }
  int32_t Scan(size_t* pair_count) {
    ReadView* view = nullptr;
    Cursor* cursor = nullptr;
    if (engine_->OpenView(&view, &error_) != KW_OK) return KW_INTERNAL;
    if (engine_->OpenCursor(view, 1, {}, {}, false, &cursor, &error_) != KW_OK) return KW_INTERNAL;
    kw_kv_pair pairs[16];
    size_t count = 0;
    int32_t code = KW_OK;
    *pair_count = 0;
    do {
      code = engine_->Next(cursor, pairs, &count, &error_);
      *pair_count += count;
    } while (code == KW_OK && count != 0);
    engine_->CloseCursor(cursor);
    engine_->CloseView(view);
    return code;
  }
  std::vector<fs::path> Files(const std::string& suffix) const {
    std::vector<fs::path> found;
    for (const auto& entry : fs::directory_iterator(directory_ + "/db")) {
      if (entry.path().filename().string().find(suffix) != std::string::npos) found.push_back(entry.path());
    }
    return found;
  }
  // Of all tables; `drops`: after they were told to leave.
  size_t CachedMib(bool drops) const {
    constexpr size_t kMiB = 1 << 20, kPageBytes = 4096;
    size_t pages = 0;
    for (const fs::path& path : Files(".sst")) {
      const int file = ::open(path.c_str(), O_RDONLY);
      const size_t bytes = fs::file_size(path);
      if (drops) ::posix_fadvise(file, 0, 0, POSIX_FADV_DONTNEED);
      void* const map = ::mmap(nullptr, bytes, PROT_READ, MAP_SHARED, file, 0);
      std::vector<unsigned char> is_there((bytes + kPageBytes - 1) / kPageBytes);
      EXPECT_EQ(::mincore(map, bytes, is_there.data()), 0);
      for (const unsigned char page : is_there) pages += page & 1;
      ::munmap(map, bytes);
      ::close(file);
    }
    return pages * kPageBytes / kMiB;
  }
  static void FlipByte(const fs::path& path, uint64_t at) {
    std::fstream file(path, std::ios::in | std::ios::out | std::ios::binary);
    file.seekg(static_cast<std::streamoff>(at));
    const char byte = static_cast<char>(file.get() ^ 0x40);
    file.seekp(static_cast<std::streamoff>(at));
    file.put(byte);
  }
  bool ErrorNames(const std::string& text) const {
    return std::string(error_.text).find(text) != std::string::npos;
  }

  std::string directory_;
  std::unique_ptr<Engine> engine_;
  kw_error error_ = NoError();
};

// Writes the keys 100 to 199 with 12 MiB in one batch. If `is_sorted` is false, the first two are swapped.
int32_t WriteBulkBatch(Engine* engine, char fill, bool is_sorted, kw_error* error) {
  const std::string value(123 << 10, fill);
  std::vector<std::string> keys;
  for (int i = 100; i < 200; ++i) keys.push_back(std::to_string(i));
  if (!is_sorted) std::swap(keys[0], keys[1]);
  std::vector<kw_kv_op> ops;
  for (const std::string& key : keys) ops.push_back({KW_KV_PUT, 1, Slice(key), Slice(value)});
  return engine->Write(ops, error);
}

TEST_F(RocksdbEngineTest, ABulkBatchKeepsItsPlaceInTheOrderOfWrites) {
  for (const bool is_sorted : {true, false}) {
    const char fill = is_sorted ? 's' : 'u';
    ASSERT_EQ(Open(), KW_OK);
    ASSERT_EQ(Put(1, "150", "earlier"), KW_OK);
    ReadView* before = nullptr;
    ASSERT_EQ(engine_->OpenView(&before, &error_), KW_OK);

    ASSERT_EQ(WriteBulkBatch(engine_.get(), fill, is_sorted, &error_), KW_OK) << error_.text;
    PutAndSync("151", "later");

    const kw_slice key = Slice("150");
    kw_slice found = {};
    EXPECT_EQ(engine_->Get(before, 1, {&key, 1}, &found, &error_), KW_OK);
    EXPECT_EQ(View(found), "earlier");
    engine_->CloseView(before);
    ASSERT_EQ(Open(), KW_OK);
    std::string value;
    EXPECT_EQ(Get("150", &value), KW_OK);
    EXPECT_TRUE(value == std::string(123 << 10, fill));
    EXPECT_EQ(Get("151", &value), KW_OK);
    EXPECT_EQ(value, "later");
  }
}

TEST_F(RocksdbEngineTest, ABulkBatchBecomesOneTableOutsideLevel0) {
  ASSERT_EQ(Open(), KW_OK);

  ASSERT_EQ(WriteBulkBatch(engine_.get(), 'v', true, &error_), KW_OK) << error_.text;

  EXPECT_FALSE(fs::exists(directory_ + "/" + layout::kRocksdbRebuilding));
  std::vector<rocksdb::LiveFileMetaData> tables;
  OpenDirectly(rocksdb::kCompactionStyleLevel)->GetLiveFilesMetaData(&tables);
  ASSERT_EQ(tables.size(), 1u);
  EXPECT_GT(tables[0].level, 0);
}

TEST_F(RocksdbEngineTest, ABulkBatchThatDoesNotFitAppliesNothing) {
  ASSERT_EQ(Open(), KW_OK);
  rlimit usual = {};
  ASSERT_EQ(::getrlimit(RLIMIT_FSIZE, &usual), 0);
  const rlimit small = {4 << 20, usual.rlim_max};
  const auto handler = ::signal(SIGXFSZ, SIG_IGN);
  ASSERT_EQ(::setrlimit(RLIMIT_FSIZE, &small), 0);

  EXPECT_EQ(WriteBulkBatch(engine_.get(), 'v', true, &error_), KW_RESOURCE_EXHAUSTED);

  ::setrlimit(RLIMIT_FSIZE, &usual);
  ::signal(SIGXFSZ, handler);
  size_t pair_count = 1;
  ASSERT_EQ(Open(), KW_OK);
  EXPECT_EQ(Scan(&pair_count), KW_OK);
  EXPECT_EQ(pair_count, 0u);
}

TEST_F(RocksdbEngineTest, NamesTheTableOfADamagedBlock) {
  ASSERT_EQ(Open(), KW_OK) << error_.text;
  for (int i = 0; i < 4; ++i) ASSERT_EQ(Put(1, "k" + std::to_string(i), std::string(30000, 'v')), KW_OK);
  ASSERT_EQ(engine_->Sync(&error_), KW_OK);
  engine_.reset();
  ASSERT_EQ(Files(".sst").size(), 1u);
  const fs::path table = Files(".sst")[0];
  FlipByte(table, 35000);  // In the second value.

  ASSERT_EQ(Open(), KW_OK) << error_.text;

  std::string value;
  EXPECT_EQ(Get("k1", &value), KW_DATA_LOSS);
  EXPECT_TRUE(ErrorNames(table.filename())) << error_.text;
  EXPECT_EQ(Get("k3", &value), KW_OK);
  EXPECT_EQ(value.size(), 30000u);
  size_t count = 0;
  EXPECT_EQ(Scan(&count), KW_DATA_LOSS);
  EXPECT_TRUE(ErrorNames(table.filename())) << error_.text;
}

// RocksDB 7.8 itself ends such a scan early, and reports success.
TEST_F(RocksdbEngineTest, ReportsDamageAtTheStartOfALaterFileOfALevel) {
  ASSERT_EQ(Open(), KW_OK) << error_.text;
  for (int i = 100; i < 200; ++i) ASSERT_EQ(Put(1, std::to_string(i), std::string(10000, 'v')), KW_OK);
  ASSERT_EQ(engine_->Sync(&error_), KW_OK);
  engine_.reset();
  std::vector<rocksdb::LiveFileMetaData> files;
  {
    rocksdb::Options options;
    options.compression = rocksdb::kNoCompression;
    std::unique_ptr<rocksdb::DB> database;
    ASSERT_TRUE(OpenDatabase(options, directory_ + "/db", &database).ok());
    rocksdb::CompactionOptions split;
    split.compression = rocksdb::kNoCompression;
    split.output_file_size_limit = 200 << 10;
    std::vector<std::string> names;
    for (const fs::path& path : Files(".sst")) names.push_back(path.filename());
    ASSERT_TRUE(database->CompactFiles(split, names, 6).ok());
    database->GetLiveFilesMetaData(&files);
  }
  ASSERT_GE(files.size(), 3u);
  size_t count = 0;
  ASSERT_EQ(Open(), KW_OK) << error_.text;
  ASSERT_EQ(Scan(&count), KW_OK);
  EXPECT_EQ(count, 100u);
  engine_.reset();
  FlipByte(directory_ + "/db" + files[1].name, 100);

  ASSERT_EQ(Open(), KW_OK) << error_.text;

  EXPECT_EQ(Scan(&count), KW_DATA_LOSS);
  EXPECT_TRUE(ErrorNames(files[1].name)) << error_.text;
  PutAndSync("150", "a newer run to merge with");
  EXPECT_NE(BeginReclaim().get(), KW_OK);  // A merge must not drop the files behind the damage.
  std::string value;
  EXPECT_EQ(Get("199", &value), KW_OK);
  EXPECT_EQ(value.size(), 10000u);
}

TEST_F(RocksdbEngineTest, ATableOfANewerFormatIsNotCalledDamaged) {
  ASSERT_EQ(Open(), KW_OK) << error_.text;
  PutAndSync("k", "v");
  engine_.reset();
  const fs::path table = Files(".sst").at(0);
  // A table ends with its format (u32) and a magic number (u64).
  const auto open_with_format = [&](char format) {
    std::fstream(table, std::ios::in | std::ios::out | std::ios::binary).seekp(-12, std::ios::end).put(format);
    return Open();
  };

  EXPECT_EQ(open_with_format(15), KW_FAILED_PRECONDITION) << error_.text;
  EXPECT_EQ(error_.detail, KW_DETAIL_FORMAT_TOO_NEW);
  EXPECT_EQ(open_with_format(69), KW_DATA_LOSS) << error_.text;
}

TEST_F(RocksdbEngineTest, OnlyTheVersionThatWroteAStoreMayCallItDamaged) {
  ASSERT_EQ(Open(), KW_OK) << error_.text;
  PutAndSync("k", "v");
  engine_.reset();
  FlipByte(Files("MANIFEST").at(0), 10);
  ASSERT_EQ(Open(), KW_DATA_LOSS) << error_.text;
  std::ofstream(Files("OPTIONS-").at(0)) << "[Version]\n  rocksdb_version=100.2.1\n";

  EXPECT_EQ(Open(), KW_FAILED_PRECONDITION) << error_.text;

  EXPECT_TRUE(ErrorNames("RocksDB 100.2.1")) << error_.text;
}

TEST_F(RocksdbEngineTest, RefusesADatabaseWithMissingOrCutFiles) {
  ASSERT_EQ(Open(), KW_OK);
  PutAndSync("a", std::string(5000, 'a'));
  PutAndSync("b", std::string(5000, 'b'));
  engine_.reset();
  const std::string copy = directory_ + "-copy";
  fs::copy(directory_, copy, fs::copy_options::recursive);
  const auto restore = [&] {
    engine_.reset();
    fs::remove_all(directory_);
    fs::copy(copy, directory_, fs::copy_options::recursive);
    fs::permissions(directory_, fs::perms::owner_all);
  };
  for (const char* kind : {".sst", "MANIFEST", "CURRENT"}) {
    for (const char* harm : {"removed", "cut", "garbage"}) {
      SCOPED_TRACE(std::string(kind) + " " + harm);
      restore();
      const fs::path file = Files(kind).at(0);
      if (std::string(harm) == "removed") fs::remove(file);
      if (std::string(harm) == "cut") fs::resize_file(file, fs::file_size(file) / 2);
      if (std::string(harm) == "garbage") {
        std::ofstream(file, std::ios::binary | std::ios::in).write("garbage garbage!", 16);
      }
      int32_t code = Open();
      size_t count = 0;
      if (code == KW_OK) code = Scan(&count);
      if (std::string(kind) + harm == "MANIFESTcut" && code == KW_OK) {
        // As after a crash while it was written: an earlier sync, whole. The kernel has the log for it.
        EXPECT_LE(count, 2u);
        continue;
      }
      if (std::string(kind) == "CURRENT") {  // It names the only manifest that there is.
        EXPECT_EQ(code, KW_OK) << error_.text;
        EXPECT_EQ(count, 2u);
        continue;
      }
      EXPECT_EQ(code, KW_DATA_LOSS) << error_.text << " " << count;
      EXPECT_TRUE(ErrorNames(directory_)) << error_.text;
    }
  }
  restore();
  ASSERT_EQ(Open(), KW_OK) << error_.text;
  fs::remove_all(copy);
}

// Reliability catalogue D10.
TEST_F(RocksdbEngineTest, IsWholeWhenOpenedAgainAfterAFullDisk) {
  const std::string disk = directory_;
  if (::mount("tmpfs", disk.c_str(), "tmpfs", 0, "size=2m,mode=0700") != 0) GTEST_SKIP() << "needs root";
  directory_ += "/store";
  ASSERT_EQ(Open(), KW_OK) << error_.text;
  PutAndSync("a", "1");

  ASSERT_EQ(Put(1, "b", std::string(4 << 20, 'v')), KW_OK);  // In memory.
  EXPECT_EQ(engine_->Sync(&error_), KW_RESOURCE_EXHAUSTED) << error_.text;
  EXPECT_EQ(error_.detail, static_cast<uint32_t>(KW_DETAIL_NO_SPACE));
  EXPECT_EQ(Put(1, "refused", "x"), KW_RESOURCE_EXHAUSTED) << error_.text;
  ASSERT_EQ(::mount("tmpfs", disk.c_str(), "tmpfs", MS_REMOUNT, "size=64m"), 0);

  EXPECT_EQ(Put(1, "refused", "x"), KW_RESOURCE_EXHAUSTED) << error_.text;  // What it holds is unknown.
  EXPECT_EQ(engine_->Sync(&error_), KW_RESOURCE_EXHAUSTED) << error_.text;
  ASSERT_EQ(Open(), KW_OK) << error_.text;
  PutAndSync("c", "3");
  ASSERT_EQ(Open(), KW_OK) << error_.text;
  size_t count = 0;
  EXPECT_EQ(Scan(&count), KW_OK);
  EXPECT_GE(count, 2u);  // "b" was never synced: it may be there.
  EXPECT_LE(count, 3u);
  engine_.reset();
  ::umount2(disk.c_str(), MNT_DETACH);
  directory_ = disk;
}

// A write that meets a full disk ends the member.
TEST_F(RocksdbEngineTest, ADefragmentationDoesNotFillTheDisk) {
  const std::string disk = directory_;
  if (::mount("tmpfs", disk.c_str(), "tmpfs", 0, "size=450m,mode=0700") != 0) GTEST_SKIP() << "needs root";
  directory_ += "/store";
  {  // One large table, which a defragmentation cannot replace piece by piece.
    const std::unique_ptr<rocksdb::DB> database = OpenDirectly(rocksdb::kCompactionStyleLevel);
    ASSERT_NE(database, nullptr);
    rocksdb::WriteBatch batch;
    for (int i = 0; i < 280; ++i) ASSERT_TRUE(batch.Put("\1" + std::to_string(i), std::string(1 << 20, 'v')).ok());
    ASSERT_TRUE(WriteTable(database.get(), &batch));
    rocksdb::CompactRangeOptions to_last_level;
    to_last_level.change_level = true;
    to_last_level.target_level = 6;
    ASSERT_TRUE(database->CompactRange(to_last_level, nullptr, nullptr).ok());
  }
  ASSERT_EQ(Open(), KW_OK) << error_.text;
  PutAndSync("1a", "v");

  std::future<int32_t> code = BeginReclaim();
  uintmax_t least_free = UINTMAX_MAX;
  while (code.wait_for(std::chrono::milliseconds(1)) != std::future_status::ready)
    least_free = std::min(least_free, fs::space(disk).available);

  EXPECT_EQ(code.get(), KW_RESOURCE_EXHAUSTED);
  EXPECT_GE(least_free, 16u << 20);
  PutAndSync("after", "v");
  // What it had written is deleted on a thread of RocksDB, which tells nobody.
  for (int i = 0; i < 2000 && fs::space(disk).available < 160 << 20; ++i)
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
  EXPECT_GE(fs::space(disk).available, 160u << 20);
  EXPECT_EQ(::mount("tmpfs", disk.c_str(), "tmpfs", MS_REMOUNT, "size=1g"), 0);
  Reclaim();
  engine_.reset();
  ::umount2(disk.c_str(), MNT_DETACH);
  directory_ = disk;
}

// `etcdctl compact`, `etcdctl defrag`, SIGTERM.
TEST_F(RocksdbEngineTest, AStopDoesNotWaitForTheMergeThatADefragmentationWaitsFor) {
  constexpr int kTables = 24, kBlocksEach = 34;  // The last table begins a merge of all.
  const auto has_read = [](int blocks) {
    const int until = slow_reads + blocks;
    for (int i = 0; i < 20'000 && slow_reads < until; ++i)
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
    return slow_reads >= until;
  };
  ASSERT_EQ(Open(), KW_OK);
  is_disk_slow = true;
  for (int table = 0; table < kTables; ++table) {
    for (int i = 0; i < kBlocksEach; ++i)
      ASSERT_EQ(Put(1, std::to_string(i * kTables + table), std::string(8 << 10, 'v')), KW_OK);
    ASSERT_EQ(engine_->Sync(&error_), KW_OK);
  }
  ASSERT_TRUE(has_read(20));
  std::future<int32_t> code = BeginReclaim();
  ASSERT_TRUE(has_read(50));
  ASSERT_EQ(Put(1, "last", "v"), KW_OK);
  slow_reads = 0;

  engine_.reset();

  EXPECT_LT(slow_reads, kTables * kBlocksEach / 2);
  EXPECT_EQ(code.get(), KW_CANCELLED);
  is_disk_slow = false;
  size_t pairs = 0;
  ASSERT_EQ(Open(), KW_OK);
  ASSERT_EQ(Scan(&pairs), KW_OK);
  EXPECT_EQ(pairs, size_t{kTables * kBlocksEach + 1});
}

TEST_F(RocksdbEngineTest, ADefragmentationOfASmallStoreLeavesRoomForASegmentOfTheLog) {
  const std::string disk = directory_;
  if (::mount("tmpfs", disk.c_str(), "tmpfs", 0, "size=100m,mode=0700") != 0) GTEST_SKIP() << "needs root";
  directory_ += "/store";
  ASSERT_EQ(Open(), KW_OK) << error_.text;
  for (const char* key : {"a", "b", "a"}) PutAndSync(key, std::string(10 << 20, 'v'));

  EXPECT_EQ(BeginReclaim().get(), KW_RESOURCE_EXHAUSTED);

  engine_.reset();
  ::umount2(disk.c_str(), MNT_DETACH);
  directory_ = disk;
}

TEST_F(RocksdbEngineTest, EveryStartMakesTheNameOfTheDatabaseDurable) {
  struct stat info = {};
  ASSERT_EQ(::stat(directory_.c_str(), &info), 0);
  for (const char* store : {"new", "existing"}) {
    synced_inodes.clear();
    ASSERT_EQ(Open(), KW_OK) << error_.text;
    EXPECT_GT(std::ranges::count(synced_inodes, info.st_ino), 0) << store;
  }
}

TEST_F(RocksdbEngineTest, AStopDuringADefragmentationKeepsSyncedWrites) {
  ASSERT_EQ(Open(), KW_OK);
  for (const char* value : {"first", "second", "third"}) {
    ASSERT_EQ(Put(1, "key", value), KW_OK);
    const std::future<int32_t> reclaim = BeginReclaim();
    std::this_thread::yield();  // Either the reclaim or the sync may take the memtable.
    ASSERT_EQ(engine_->Sync(&error_), KW_OK) << error_.text;

    ASSERT_EQ(Open(), KW_OK) << error_.text;

    std::string found;
    ASSERT_EQ(Get("key", &found), KW_OK);
    EXPECT_EQ(found, value);
  }
}

TEST_F(RocksdbEngineTest, KeepsFewFilesAfterManySmallSyncs) {
  ASSERT_EQ(Open(), KW_OK);
  for (int i = 0; i < 300; ++i) PutAndSync(std::to_string(1000 + i), std::string(100, 'v'));
  // Merges give way to all else on the machine, and only the folder tells of their end.
  for (int i = 0; i < 3000 && Files(".sst").size() >= 40; ++i)
    std::this_thread::sleep_for(std::chrono::milliseconds(10));

  engine_.reset();
  EXPECT_LE(Files(".sst").size(), 40u);  // Level 0 keeps up to 23, and every 24 become one.
  EXPECT_LE(Files("MANIFEST").size(), 1u);
  EXPECT_FALSE(fs::exists(directory_ + "/db/LOG"));
}

TEST_F(RocksdbEngineTest, OpensTheStoreOfAnEarlierReleaseAndLeavesItReadable) {
  const std::string value(1 << 20, 'v');
  {
    const std::unique_ptr<rocksdb::DB> database = OpenDirectly(rocksdb::kCompactionStyleUniversal);
    ASSERT_NE(database, nullptr);
    for (int i = 100; i < 114; ++i) {
      rocksdb::WriteBatch batch;
      ASSERT_TRUE(batch.Put("\1" + std::to_string(i), value).ok() && batch.Put("\2last", std::to_string(i)).ok());
      ASSERT_TRUE(WriteTable(database.get(), &batch));
    }
  }
  ASSERT_EQ(Open(), KW_OK) << error_.text;
  for (int i = 114; i < 130; ++i) PutAndSync(std::to_string(i), value);
  size_t count = 0;
  ASSERT_EQ(Scan(&count), KW_OK) << error_.text;
  EXPECT_EQ(count, 30u);

  const std::unique_ptr<rocksdb::DB> database = OpenDirectly(rocksdb::kCompactionStyleUniversal);

  ASSERT_NE(database, nullptr);
  std::string found;
  for (int i = 100; i < 130; ++i) EXPECT_TRUE(database->Get({}, "\1" + std::to_string(i), &found).ok() && found == value);
  EXPECT_TRUE(database->Get({}, "\2last", &found).ok() && found == "113");
}

// RocksDB warns of an unusual shape when an existing store gets dynamic level sizes.
TEST_F(RocksdbEngineTest, ADefragmentationMovesTheStoreOfAnEarlierReleaseToTheLastLevel) {
  {
    const std::unique_ptr<rocksdb::DB> database = OpenDirectly(rocksdb::kCompactionStyleUniversal);
    ASSERT_NE(database, nullptr);
    ASSERT_TRUE(database->SetOptions({{"disable_auto_compactions", "true"}}).ok());
    for (int level = 6; level > 0; --level) {
      rocksdb::WriteBatch batch;
      ASSERT_TRUE(batch.Put("\1key", std::to_string(level)).ok() && WriteTable(database.get(), &batch));
      rocksdb::ColumnFamilyMetaData shape;
      database->GetColumnFamilyMetaData(&shape);
      ASSERT_TRUE(database->CompactFiles({}, {shape.levels[0].files.at(0).name}, level).ok());
    }
  }
  ASSERT_EQ(Open(), KW_OK) << error_.text;

  Reclaim();

  std::string value;
  EXPECT_EQ(Get("key", &value), KW_OK);
  EXPECT_EQ(value, "1");
  std::vector<rocksdb::LiveFileMetaData> tables;
  OpenDirectly(rocksdb::kCompactionStyleUniversal)->GetLiveFilesMetaData(&tables);
  for (const rocksdb::LiveFileMetaData& table : tables) EXPECT_EQ(table.level, 6);
}

// A member deletes the chunks of a staged snapshot in this way.
TEST_F(RocksdbEngineTest, FreesADeletedRangeWithoutFurtherWrites) {
  ASSERT_EQ(Open(), KW_OK);
  for (int i = 0; i < 24; ++i) ASSERT_EQ(Put(6, std::to_string(100 + i), std::string(1 << 20, 'v')), KW_OK);
  PutAndSync("kept", "v");
  Reclaim();
  ASSERT_EQ(Open(), KW_OK);

  const kw_kv_op all = {KW_KV_DELETE_RANGE, 6, Slice("1"), {}};
  ASSERT_EQ(engine_->Write({&all, 1}, &error_), KW_OK);
  ASSERT_EQ(engine_->Sync(&error_), KW_OK);

  EXPECT_TRUE(WaitUntilSmallerThan(1 << 20));
  std::string value;
  EXPECT_EQ(Get("kept", &value), KW_OK);
  EXPECT_EQ(value, "v");
}

TEST(PurgeTrigger, IsDueAfterGrowthByHalfOrALargeDeletedRange) {
  constexpr uint64_t kMiB = 1 << 20;
  PurgeTrigger trigger;
  trigger.NotePurgeEnded(1000 * kMiB);
  trigger.NoteSize(1500 * kMiB);
  EXPECT_FALSE(trigger.IsDue());
  trigger.NoteSize(600 * kMiB);
  trigger.NoteSize(1000 * kMiB);
  EXPECT_TRUE(trigger.IsDue());

  trigger.NotePurgeStarted();
  trigger.NoteDeletedRange(100 * kMiB);
  trigger.NotePurgeEnded(1000 * kMiB);
  EXPECT_FALSE(trigger.IsDue());
  trigger.NoteDeletedRange(300 * kMiB);
  EXPECT_TRUE(trigger.IsDue());
}

// Beside two compilers they got a tenth of a core, RocksDB held writes back, and requests timed out.
TEST(RocksdbEnvironment, MergesGiveWayOnlyUntilTheyAreBehind) {
  const int own = ::getpriority(PRIO_PROCESS, 0);
  MergePace pace;
  const std::unique_ptr<rocksdb::Env> environment = NewEnvironment(&pace);
  const auto niceness_of_a_merge = [&] {
    static std::atomic<int> seen;
    seen = 100;
    environment->Schedule(
        [](void*) {
          seen = ::getpriority(PRIO_PROCESS, 0);
          seen.notify_all();
        },
        nullptr);
    seen.wait(100);
    return seen.load();
  };

  EXPECT_EQ(niceness_of_a_merge(), std::min(own + 10, 19));
  pace.SetLevel0(22, 0);
  EXPECT_EQ(niceness_of_a_merge(), own);
}

TEST(MergePace, OnlyDeletesWaitAndNotBesideManyPuts) {
  using std::chrono::milliseconds;
  MergePace pace;
  const auto patience_after = [&](size_t deletes, size_t put_bytes) {
    pace.OnWritten(deletes, put_bytes);
    return pace.TakePatience();
  };
  EXPECT_EQ(patience_after(30'000, 4 << 20), milliseconds(0));
  EXPECT_EQ(patience_after(30'000, 1000), milliseconds(180));
  EXPECT_EQ(patience_after(1'000'000, 0), milliseconds(200));
  EXPECT_EQ(patience_after(0, 1000), milliseconds(0));
}

TEST(MergePace, ABulkLoadWaitsOnlyWhileLevel0IsLargeAndBeingMerged) {
  MergePace pace;
  const auto wait = [&] {  // One call gives up after a second.
    for (int i = 0; i < 100; ++i) pace.WaitForLevel0();
  };
  pace.OnWritten(0, 64 << 20);
  pace.SetLevel0(3, 64 << 20);
  EXPECT_TRUE(pace.are_merges_behind());
  pace.OnMergeScheduled();

  auto writer = std::async(std::launch::async, wait);

  EXPECT_EQ(writer.wait_for(std::chrono::milliseconds(50)), std::future_status::timeout);
  pace.SetLevel0(3, 1 << 20);
  EXPECT_EQ(writer.wait_for(std::chrono::seconds(40)), std::future_status::ready);
  pace.SetLevel0(3, 64 << 20);
  pace.OnMergeEnded();
  EXPECT_EQ(std::async(std::launch::async, wait).wait_for(std::chrono::seconds(40)), std::future_status::ready);
}

// The writer and three merges had all processors, and puts beside them stood still again and again.
TEST(MergePace, DeletesDoNotOutrunMerges) {
  MergePace pace;
  std::atomic<bool> may_end = false;
  const std::unique_ptr<rocksdb::Env> environment = NewEnvironment(&pace);
  environment->Schedule([](void* flag) { static_cast<std::atomic<bool>*>(flag)->wait(false); }, &may_end);
  pace.WaitForMerges(std::chrono::milliseconds(1));  // Patience has an end.
  auto writer = std::async(std::launch::async, [&] { pace.WaitForMerges(std::chrono::seconds(40)); });
  EXPECT_EQ(writer.wait_for(std::chrono::milliseconds(50)), std::future_status::timeout);
  may_end = true;
  may_end.notify_all();
  EXPECT_EQ(writer.wait_for(std::chrono::seconds(20)), std::future_status::ready);
}

// Where the disk is told what is free, tables of 64 MiB that went at once held up the log for 40 ms each.
TEST_F(RocksdbEngineTest, DeletesALargeTableInSmallSteps) {
  ASSERT_EQ(Open(), KW_OK);
  const auto largest = [&] {
    uint64_t bytes = 0;
    for (const fs::path& path : Files(".sst")) bytes = std::max<uint64_t>(bytes, fs::file_size(path));
    return bytes;
  };
  PutAndSync("k", std::string(24 << 20, 'v'));  // Background merges could split several values among tables.
  Reclaim();
  ASSERT_GE(largest(), 16u << 20);
  largest_unlinked = 0;

  const kw_kv_op all = {KW_KV_DELETE_RANGE, 1, {}, {}};
  ASSERT_EQ(engine_->Write({&all, 1}, &error_), KW_OK);
  Reclaim();
  // RocksDB deletes them on a thread of its own, and tells nobody when it is done.
  while (!Files(".sst").empty()) std::this_thread::sleep_for(std::chrono::milliseconds(5));

  EXPECT_GT(largest_unlinked, 0);
  EXPECT_LE(largest_unlinked, 4 << 20);
}

// The merges after a compaction of 30 million revisions left 2.3 GB there that nobody read.
TEST_F(RocksdbEngineTest, AMergeOfTablesThatNobodyReadsDoesNotFillThePageCache) {
  const auto merge_all = [&] {
    PutAndSync("0", "v");
    PutAndSync("z", "v");
    Reclaim();
  };
  ASSERT_EQ(Open(), KW_OK);
  for (int i = 0; i < 40 * 256; ++i)
    ASSERT_EQ(Put(1, std::to_string(100'000 + i), std::string(4096, 'v')), KW_OK);
  Reclaim();

  size_t kept_mib = 0;
  for (int i = 0; i < 3 && kept_mib < 30; ++i) {  // The system may take pages at any time.
    size_t pairs = 0;
    ASSERT_EQ(Scan(&pairs), KW_OK);
    merge_all();
    kept_mib = CachedMib(false);
  }
  EXPECT_GE(kept_mib, 30u);

  if (CachedMib(true) != 0) GTEST_SKIP() << "the file system is in memory";
  merge_all();
  EXPECT_LE(CachedMib(false), 4u);
}

// Beside a merge of the whole store they came to a gigabyte. Here it is a cursor that keeps them from being deleted.
TEST_F(RocksdbEngineTest, ReplacedTablesDoNotPileUpInThePageCache) {
  ASSERT_EQ(Open(), KW_OK);
  for (int i = 0; i < 6; ++i) PutAndSync("k", std::string(1200 << 10, 'v'));  // Too little to start a merge.
  ReadView* view = nullptr;
  Cursor* cursor = nullptr;
  ASSERT_EQ(engine_->OpenView(&view, &error_), KW_OK);
  ASSERT_EQ(engine_->OpenCursor(view, 1, {}, {}, false, &cursor, &error_), KW_OK);

  Reclaim();

  EXPECT_GE(Files(".sst").size(), 7u);
  const size_t cached_mib = CachedMib(false);
  const bool is_in_memory = CachedMib(true) != 0;
  engine_->CloseCursor(cursor);
  engine_->CloseView(view);
  if (is_in_memory) GTEST_SKIP() << "the file system is in memory";
  EXPECT_LE(cached_mib, 3u);
}

TEST_F(RocksdbEngineTest, BoundsWhatOneNextCopies) {
  ASSERT_EQ(Open(), KW_OK);
  for (int i = 0; i < 12; ++i) ASSERT_EQ(Put(1, std::to_string(100 + i), std::string(400 << 10, 'v')), KW_OK);
  ReadView* view = nullptr;
  Cursor* cursor = nullptr;
  ASSERT_EQ(engine_->OpenView(&view, &error_), KW_OK);
  ASSERT_EQ(engine_->OpenCursor(view, 1, {}, {}, true, &cursor, &error_), KW_OK);
  kw_kv_pair pairs[64];
  size_t count = 0, total = 0;
  do {
    ASSERT_EQ(engine_->Next(cursor, pairs, &count, &error_), KW_OK);
    EXPECT_LE(count, 3u);
    total += count;
  } while (count != 0);
  EXPECT_EQ(total, 12u);
  engine_->CloseCursor(cursor);
  engine_->CloseView(view);
}

}  // namespace
}  // namespace keyway::storage_rocksdb
