// SPDX-License-Identifier: Apache-2.0
#include "engine.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <linux/magic.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <future>
#include <latch>
#include <map>
#include <memory>
#include <random>

#ifdef __SANITIZE_ADDRESS__
#include <sanitizer/lsan_interface.h>
#endif

// In the place of the C library's, for LMDB. Like Linux it tells of a failure once, to whoever asks first.
static std::atomic<int> flush_errno = 0;
extern "C" __attribute__((visibility("default"))) int fdatasync(int descriptor) {
  const int number = flush_errno.exchange(0);
  if (number == 0) return static_cast<int>(::syscall(SYS_fdatasync, descriptor));
  errno = number;
  return -1;
}

// A disk that is slow to free space.
static std::atomic<int> holes_begun = 0;
static std::atomic<bool> refuses_holes = false;
extern "C" __attribute__((visibility("default"))) int fallocate(int descriptor, int mode, off_t at,
                                                                off_t bytes) {
  if ((mode & FALLOC_FL_PUNCH_HOLE) != 0 && refuses_holes) {
    errno = EOPNOTSUPP;
    return -1;
  }
  if ((mode & FALLOC_FL_PUNCH_HOLE) != 0) {
    holes_begun += 1;
    holes_begun.notify_all();
    ::usleep(300'000);
  }
  return static_cast<int>(::syscall(SYS_fallocate, descriptor, mode, at, bytes));
}

// A version of LMDB other than the linked one, as major * 10000 + minor * 100 + patch.
static std::atomic<int> lmdb_version = MDB_VERSION_MINOR * 100 + MDB_VERSION_PATCH;
extern "C" char* mdb_version(int* major, int* minor, int* patch) {
  *major = lmdb_version / 10000;
  *minor = lmdb_version / 100 % 100;
  *patch = lmdb_version % 100;
  return nullptr;
}

// Limits on locked memory, which a privileged process would not have.
static std::atomic<bool> refuses_locks = false;
static std::atomic<size_t> lock_bytes_max = SIZE_MAX;
extern "C" __attribute__((visibility("default"))) int mlock2(const void* at, size_t bytes, unsigned flags) {
  if (!refuses_locks && bytes <= lock_bytes_max) return static_cast<int>(::syscall(SYS_mlock2, at, bytes, flags));
  errno = ENOMEM;
  return -1;
}

// The sanitizers replace munlock() with a function that does nothing.
extern "C" int munlock(const void* at, size_t bytes) { return static_cast<int>(::syscall(SYS_munlock, at, bytes)); }

namespace keyway::storage_lmdb {
namespace {

namespace fs = std::filesystem;
using Table = std::map<std::string, std::string>;
using Model = std::map<uint32_t, Table>;

// A batch in the making; owns its bytes.
class Batch {
 public:
  Batch& Put(uint32_t table, std::string key, std::string value) {
    return Add(KW_KV_PUT, table, std::move(key), std::move(value));
  }
  Batch& Delete(uint32_t table, std::string key) { return Add(KW_KV_DELETE, table, std::move(key), ""); }
  Batch& DeleteRange(uint32_t table, std::string begin, std::string end) {
    return Add(KW_KV_DELETE_RANGE, table, std::move(begin), std::move(end));
  }
  std::vector<kw_kv_op> Ops() const {
    std::vector<kw_kv_op> ops;
    for (const Item& item : items_) {
      ops.push_back({item.kind, item.table, Slice(item.key), Slice(item.value)});
    }
    return ops;
  }
  void ApplyTo(Model* model) const {
    for (const Item& item : items_) {
      Table& table = (*model)[item.table];
      if (item.kind == KW_KV_PUT) table[item.key] = item.value;
      if (item.kind == KW_KV_DELETE) table.erase(item.key);
      if (item.kind == KW_KV_DELETE_RANGE) {
        table.erase(table.lower_bound(item.key),
                    item.value.empty() ? table.end() : table.lower_bound(std::max(item.key, item.value)));
      }
    }
  }

 private:
  struct Item {
    uint32_t kind, table;
    std::string key, value;
  };
  Batch& Add(uint32_t kind, uint32_t table, std::string key, std::string value) {
    items_.push_back({kind, table, std::move(key), std::move(value)});
    return *this;
  }
  std::vector<Item> items_;
};

class EngineTest : public ::testing::Test {
 protected:
  EngineTest() {
    char name[] = "/tmp/keyway-lmdb-XXXXXX";
    directory_ = ::mkdtemp(name);
  }
  ~EngineTest() override {
    engine_.reset();
    fs::remove_all(directory_);
  }
  int32_t Open(uint64_t map_bytes = uint64_t{64} << 30, uint64_t locked_bytes = 0) {
    engine_.reset();
    engine_ = std::make_unique<Engine>(Options{directory_, map_bytes, 256, locked_bytes});
    return engine_->Open(nullptr, &error_);
  }
  int32_t Write(const Batch& batch) {
    const std::vector<kw_kv_op> ops = batch.Ops();
    return engine_->Write(ops, &error_);
  }
  std::future<int32_t> Reclaim() {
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
  ReadView* OpenView() {
    ReadView* view = nullptr;
    EXPECT_EQ(engine_->OpenView(&view, &error_), KW_OK) << error_.text;
    return view;
  }
  std::vector<std::pair<std::string, std::string>> Scan(ReadView* view, uint32_t table,
                                                        const std::string& begin, const std::string& end,
                                                        bool descending) {
    Cursor* cursor = nullptr;
    EXPECT_EQ(engine_->OpenCursor(view, table, Slice(begin), Slice(end), descending, &cursor, &error_),
              KW_OK);
    std::vector<kw_kv_pair> pinned;
    kw_kv_pair pairs[7];
    size_t count = 0;
    do {
      EXPECT_EQ(engine_->Next(cursor, pairs, &count, &error_), KW_OK) << error_.text;
      pinned.insert(pinned.end(), pairs, pairs + count);
    } while (count != 0);
    // Only now are the pairs looked at: they live until the cursor is closed.
    std::vector<std::pair<std::string, std::string>> all;
    for (const kw_kv_pair& pair : pinned) all.emplace_back(View(pair.key), View(pair.value));
    engine_->CloseCursor(cursor);
    return all;
  }
  void ExpectEqual(ReadView* view, const Model& model) {
    for (uint32_t table = 0; table < KW_KV_TABLE_COUNT; ++table) {
      const auto found = model.find(table);
      const Table expected = found == model.end() ? Table() : found->second;
      const auto stored = Scan(view, table, "", "", false);
      ASSERT_EQ(stored.size(), expected.size()) << "table " << table;
      ASSERT_TRUE(
          std::equal(stored.begin(), stored.end(), expected.begin(),
                     [](const auto& a, const auto& b) { return a.first == b.first && a.second == b.second; }))
          << "table " << table;
    }
  }
  // The code of reading all of a table.
  int32_t ScanAll(uint32_t table) {
    ReadView* view = OpenView();
    Cursor* cursor = nullptr;
    int32_t code = engine_->OpenCursor(view, table, {}, {}, false, &cursor, &error_);
    kw_kv_pair pairs[7];
    for (size_t count = 1; code == KW_OK && count != 0;) code = engine_->Next(cursor, pairs, &count, &error_);
    if (cursor != nullptr) engine_->CloseCursor(cursor);
    engine_->CloseView(view);
    return code;
  }
  std::string DataPath() const { return directory_ + "/data.mdb"; }
  bool IsInMemory() const {
    struct statfs disk;
    return ::statfs(directory_.c_str(), &disk) == 0 && disk.f_type == TMPFS_MAGIC;
  }
  // Of the store's file, in the page cache.
  double CachedShare(size_t bytes_max = SIZE_MAX) const {
    const size_t bytes = std::min<size_t>(fs::file_size(DataPath()), bytes_max) / 65536 * 65536;
    const int file = ::open(DataPath().c_str(), O_RDONLY);
    void* map = ::mmap(nullptr, bytes, PROT_READ, MAP_SHARED, file, 0);
    std::vector<unsigned char> is_cached(bytes / static_cast<size_t>(::getpagesize()));
    EXPECT_EQ(::mincore(map, bytes, is_cached.data()), 0);
    ::munmap(map, bytes);
    ::close(file);
    return static_cast<double>(std::ranges::count(is_cached, 1)) / static_cast<double>(is_cached.size());
  }

  std::string directory_;
  std::unique_ptr<Engine> engine_;
  kw_error error_ = NoError();
};

// The map was too small and could not grow: a write waited for the end of a backup, or ended the node after five minutes.
TEST_F(EngineTest, WritesGoOnWhileAViewStaysOpen) {
  ASSERT_EQ(Open(kMapBytesMin), KW_OK);
  ASSERT_EQ(Write(Batch().Put(1, "key", "old")), KW_OK);
  ReadView* const view = OpenView();

  for (int i = 0; i < 20; ++i) {
    ASSERT_EQ(Write(Batch().Put(1, "key", std::string(kMapBytesMin, 'v'))), KW_OK) << error_.text;
  }

  ExpectEqual(view, {{1, {{"key", "old"}}}});
  engine_->CloseView(view);
}

TEST_F(EngineTest, ACursorReturnsLargeValuesAFewAtATime) {
  ASSERT_EQ(Open(), KW_OK);
  Batch batch;
  for (char key = 'a'; key < 'k'; ++key) batch.Put(1, {key}, std::string(1 << 20, 'v'));
  ASSERT_EQ(Write(batch), KW_OK);
  ReadView* const view = OpenView();
  Cursor* cursor = nullptr;
  ASSERT_EQ(engine_->OpenCursor(view, 1, {}, {}, false, &cursor, &error_), KW_OK);

  kw_kv_pair pairs[256];
  for (const size_t expected : {4U, 4U, 2U, 0U}) {
    size_t count = 0;
    ASSERT_EQ(engine_->Next(cursor, pairs, &count, &error_), KW_OK);
    EXPECT_EQ(count, expected);
  }
  engine_->CloseCursor(cursor);
  engine_->CloseView(view);
}

// Returns what the write said that failed.
std::string FillUnderALimitOnAddressSpace(const std::string& directory) {
  uint64_t pages = 0;
  std::ifstream("/proc/self/statm") >> pages;
  rlimit limit;
  ::getrlimit(RLIMIT_AS, &limit);
  limit.rlim_cur = pages * static_cast<uint64_t>(::sysconf(_SC_PAGESIZE)) + (64 << 20);
  if (::setrlimit(RLIMIT_AS, &limit) != 0) return "no limit can be set";
  Engine engine({.directory = directory, .map_bytes_min = 8 << 20});
  kw_error error = NoError();
  int32_t code = engine.Open(nullptr, &error);
  for (int i = 0; code == KW_OK && i < 64; ++i) {
    const Batch batch = std::move(Batch().Put(1, std::to_string(i), std::string(1 << 20, 'v')));
    code = engine.Write(batch.Ops(), &error);
  }
  return error.text;
}

TEST_F(EngineTest, SaysWhatToDoWhenTheMapIsFullAndGoesOnThen) {
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
  GTEST_SKIP() << "a sanitizer needs the address space itself";
#endif
  EXPECT_EXIT((std::fputs(FillUnderALimitOnAddressSpace(directory_).c_str(), stderr), ::_exit(0)),
              ::testing::ExitedWithCode(0),
              "has filled its map of 8388608 bytes. Restart the node to extend the map by map_size");

  ASSERT_EQ(Open(), KW_OK) << error_.text;
  EXPECT_EQ(Write(Batch().Put(1, "more", std::string(64 << 20, 'v'))), KW_OK) << error_.text;
  ReadView* const view = OpenView();
  EXPECT_EQ(Scan(view, 1, "0", "1", false).size(), 1u);
  engine_->CloseView(view);
}

// Reliability catalogue D10. The limit of a file's size stands in for a full disk.
TEST_F(EngineTest, AppliesNothingWhenTheDiskIsFullAndGoesOnLater) {
  ASSERT_EQ(Open(), KW_OK);
  ASSERT_EQ(Write(Batch().Put(1, "a", "1")), KW_OK);
  std::signal(SIGXFSZ, SIG_IGN);
  rlimit before;
  ::getrlimit(RLIMIT_FSIZE, &before);
  rlimit small = before;
  small.rlim_cur = 1 << 20;
  ::setrlimit(RLIMIT_FSIZE, &small);

  const Batch large = std::move(Batch().Put(0, "x", "y").Put(1, "b", std::string(4 << 20, 'v')));
  EXPECT_EQ(Write(large), KW_RESOURCE_EXHAUSTED) << error_.text;
  EXPECT_EQ(error_.detail, static_cast<uint32_t>(KW_DETAIL_NO_SPACE));
  ReadView* view = OpenView();
  EXPECT_EQ(Scan(view, 1, "", "", false).size(), 1u);
  EXPECT_TRUE(Scan(view, 0, "", "", false).empty());
  engine_->CloseView(view);
  EXPECT_EQ(Write(Batch().Put(1, "small", "fits")), KW_OK) << error_.text;

  ::setrlimit(RLIMIT_FSIZE, &before);
  EXPECT_EQ(Write(large), KW_OK) << error_.text;
  view = OpenView();
  EXPECT_EQ(Scan(view, 1, "", "", false).size(), 3u);
  engine_->CloseView(view);
}

TEST_F(EngineTest, ReportsAFileThatIsNoStore) {
  ASSERT_EQ(Open(), KW_OK);
  engine_.reset();
  std::FILE* file = std::fopen(DataPath().c_str(), "r+");
  const char garbage[64] = "this is not an lmdb file, whatever its name may say......";
  std::fwrite(garbage, 1, sizeof garbage, file);
  std::fclose(file);

  EXPECT_EQ(Open(), KW_DATA_LOSS);
  EXPECT_NE(std::string(error_.text).find("data.mdb"), std::string::npos) << error_.text;
}

TEST_F(EngineTest, AFileOfLmdb1IsRefusedAndNotCalledDamaged) {
  ASSERT_EQ(Open(), KW_OK);
  engine_.reset();
  // The first 32 bytes of a file that LMDB 1.0.2 has written.
  const std::string start = std::string(18, '\0') + std::string("\x08\0\0\0\0\0\xde\xc0\xef\xbe\x03\0\0\0", 14);
  std::ofstream(DataPath(), std::ios::binary | std::ios::in) << start;
  const auto written = fs::last_write_time(DataPath());

  EXPECT_EQ(Open(), KW_FAILED_PRECONDITION);

  EXPECT_EQ(error_.detail, KW_DETAIL_FORMAT_TOO_NEW);
  EXPECT_NE(std::string(error_.text).find("LMDB 1.0"), std::string::npos) << error_.text;
  EXPECT_EQ(fs::last_write_time(DataPath()), written);
}

TEST_F(EngineTest, ALibraryOfAnotherFormatIsRefusedBeforeAnyFileIsMade) {
  for (const int version : {1'00'02, 9'90}) {
    const int linked = lmdb_version.exchange(version);

    EXPECT_EQ(Open(), KW_FAILED_PRECONDITION);

    lmdb_version = linked;
    EXPECT_NE(std::string(error_.text).find("needs LMDB 0.9"), std::string::npos) << error_.text;
    EXPECT_TRUE(fs::is_empty(directory_));
  }
}

TEST_F(EngineTest, ReportsAFileThatWasCutAtAnyPage) {
  ASSERT_EQ(Open(), KW_OK);
  Model model;
  for (int i = 0; i < 12; ++i) {
    Batch batch;
    batch.Put(1, "key" + std::to_string(i), std::string(i % 3 == 0 ? 20000 : 900, 'v'));
    batch.ApplyTo(&model);
    ASSERT_EQ(Write(batch), KW_OK);
  }
  engine_.reset();
  const uint64_t bytes = fs::file_size(DataPath());
  const std::string copy = directory_ + "/copy";
  fs::copy_file(DataPath(), copy);
  uint64_t reported = 0;

  for (uint64_t cut = 2 * 4096; cut < bytes; cut += 4096) {
    fs::copy_file(copy, DataPath(), fs::copy_options::overwrite_existing);
    fs::resize_file(DataPath(), cut);
    const int32_t code = Open();
    if (code == KW_OK) {
      // Only free pages were cut off.
      ReadView* view = OpenView();
      ExpectEqual(view, model);
      engine_->CloseView(view);
    } else {
      ASSERT_EQ(code, KW_DATA_LOSS) << cut << ": " << error_.text;
      EXPECT_EQ(fs::file_size(DataPath()), cut);  // Left as it was found.
      reported += 1;
    }
    engine_.reset();
  }
  EXPECT_GT(reported, bytes / 4096 / 2);
}

// A start died of an assertion of LMDB or of SIGBUS, and each one after it, too.
TEST_F(EngineTest, ADamagedPageIsAnErrorNotTheEndOfTheProcess) {
#ifdef __SANITIZE_ADDRESS__
  // A write that is left in the midst of LMDB may lose a page of memory. It is the last one: see Engine::writer_.
  const __lsan::ScopedDisabler leaks_are_expected;
#endif
  ASSERT_EQ(Open(), KW_OK);
  for (int i = 0; i < 24; ++i) {
    ASSERT_EQ(Write(Batch().Put(1, "key" + std::to_string(i), std::string(i % 3 == 0 ? 20000 : 900, 'v'))),
              KW_OK);
  }
  engine_.reset();
  const uint64_t pages = fs::file_size(DataPath()) / 4096;
  const std::string copy = directory_ + "/copy";
  fs::copy_file(DataPath(), copy);
  uint64_t reported = 0;

  for (uint64_t page = 2; page < pages; ++page) {
    for (const uint64_t source : {pages, page / 2 + 1}) {  // Zeros, or another page.
      fs::copy_file(copy, DataPath(), fs::copy_options::overwrite_existing);
      std::string bytes(4096, '\0');
      std::fstream file(DataPath(), std::ios::binary | std::ios::in | std::ios::out);
      if (source < pages) file.seekg(static_cast<std::streamoff>(source * 4096)).read(bytes.data(), 4096);
      file.seekp(static_cast<std::streamoff>(page * 4096)).write(bytes.data(), 4096);
      file.close();
      int32_t code = Open();
      if (code == KW_OK) code = ScanAll(1);
      if (code == KW_OK) code = Write(Batch().Put(1, "key5", "new").DeleteRange(1, "key1", "key2"));
      EXPECT_TRUE(code == KW_OK || code == KW_DATA_LOSS) << page << ": " << error_.text;
      reported += code == KW_DATA_LOSS;
      engine_.reset();
    }
  }
  EXPECT_GT(reported, 5u);
}

// Recovery could not begin, or ended at the first damaged page.
TEST_F(EngineTest, AViewGoesOnBehindADamagedPage) {
  ASSERT_EQ(Open(), KW_OK);
  Batch batch;
  for (int i = 100; i < 400; ++i)
    batch.Put(1, std::to_string(i), "value of " + std::to_string(i) + std::string(90, '.'));
  ASSERT_EQ(Write(batch), KW_OK);
  engine_.reset();
  std::string bytes(fs::file_size(DataPath()), '\0');
  std::fstream file(DataPath(), std::ios::binary | std::ios::in | std::ios::out);
  file.read(bytes.data(), static_cast<std::streamsize>(bytes.size()));
  const size_t page = bytes.find("value of 200") / 4096 * 4096;
  file.seekp(static_cast<std::streamoff>(page)).write(std::string(4096, '\0').data(), 4096);
  file.close();
  ASSERT_EQ(Open(), KW_OK) << error_.text;

  ReadView* view = OpenView();
  const auto read = [&](const std::string& key) {
    const kw_slice slice = Slice(key);
    kw_slice value;
    const int32_t code = engine_->Get(view, 1, {&slice, 1}, &value, &error_);
    return code == KW_OK ? std::string(View(value)).substr(0, 12) : std::to_string(code);
  };
  EXPECT_EQ(read("100"), "value of 100");
  EXPECT_EQ(read("200"), std::to_string(KW_DATA_LOSS)) << error_.text;
  EXPECT_EQ(read("399"), "value of 399");
  size_t readable = 0;
  for (int i = 100; i < 400; ++i) readable += read(std::to_string(i)).starts_with("value");
  EXPECT_EQ(Scan(view, 1, "300", "", false).size(), 100u);
  engine_->CloseView(view);
  EXPECT_GT(readable, 250u);
  EXPECT_LT(readable, 300u);
}

TEST_F(EngineTest, NamesThePageThatTheDiskDoesNotGive) {
  ASSERT_EQ(Open(), KW_OK);
  for (int i = 0; i < 60; ++i)
    ASSERT_EQ(Write(Batch().Put(1, std::to_string(i), std::string(9000, 'v'))), KW_OK);
  ASSERT_EQ(ScanAll(1), KW_OK);

  fs::resize_file(DataPath(), fs::file_size(DataPath()) / 8192 * 4096);  // What lies behind is a SIGBUS now.

  EXPECT_EQ(ScanAll(1), KW_DATA_LOSS);
  EXPECT_NE(std::string(error_.text).find("the disk cannot read page "), std::string::npos) << error_.text;
  EXPECT_EQ(ScanAll(0), KW_OK) << "the others are read still";
}

// After a failed flush the page cache shows what the disk has not: only who has ended well is believed.
TEST_F(EngineTest, ReadsTheDiskAnewUnlessItWasClosedWell) {
  LockedDirectory directory;
  const auto is_sound = [&] {
    EXPECT_EQ(directory.Open(directory_, kOwnFiles, Logger(), &error_), KW_OK) << error_.text;
    const bool was_sound = directory.was_sound();
    directory.Close();
    return was_sound;
  };
  EXPECT_FALSE(is_sound());
  ASSERT_EQ(Open(), KW_OK);
  engine_.reset();
  EXPECT_TRUE(is_sound());
  EXPECT_FALSE(is_sound()) << "it was not closed as sound since";

  ASSERT_EQ(Open(), KW_OK);
  std::signal(SIGXFSZ, SIG_IGN);
  rlimit before;
  ::getrlimit(RLIMIT_FSIZE, &before);
  rlimit small = before;
  small.rlim_cur = 1 << 20;
  ::setrlimit(RLIMIT_FSIZE, &small);
  EXPECT_EQ(Write(Batch().Put(1, "b", std::string(4 << 20, 'v'))), KW_RESOURCE_EXHAUSTED);
  ::setrlimit(RLIMIT_FSIZE, &before);
  engine_.reset();
  EXPECT_FALSE(is_sound()) << "a write had failed";
}

// Of files that are mapped.
uint64_t ResidentBytes() {
  unsigned long long kilobytes = 0;
  std::FILE* file = std::fopen("/proc/self/status", "r");
  char line[256];
  while (std::fgets(line, sizeof line, file) != nullptr) {
    if (std::sscanf(line, "RssFile: %llu kB", &kilobytes) == 1) break;
  }
  std::fclose(file);
  return kilobytes * 1024;
}

TEST_F(EngineTest, GivesMemoryBackAfterALongScan) {
  ASSERT_EQ(Open(), KW_OK);
  for (int i = 0; i < 40; ++i) {
    Batch batch;
    for (int k = 0; k < 4; ++k) {
      batch.Put(1, std::to_string(1000 + i * 4 + k), std::string(1 << 20, 'm'));
    }
    ASSERT_EQ(Write(batch), KW_OK);
  }
  const uint64_t releases = engine_->map_releases();
  const uint64_t before = ResidentBytes();
  ReadView* view = OpenView();
  Cursor* cursor = nullptr;
  ASSERT_EQ(engine_->OpenCursor(view, 1, {}, {}, false, &cursor, &error_), KW_OK);
  kw_kv_pair pairs[16];
  size_t count = 0;
  uint64_t sum = 0, peak = 0;
  do {
    ASSERT_EQ(engine_->Next(cursor, pairs, &count, &error_), KW_OK);
    for (size_t i = 0; i < count; ++i) {
      for (size_t at = 0; at < pairs[i].value.len; at += 4096) sum += pairs[i].value.ptr[at];
    }
    peak = std::max(peak, ResidentBytes());
  } while (count != 0);
  EXPECT_EQ(sum, 160u * 256 * 'm');
  // Asks for it once more, now that all of it is resident. Whoever reads on has its pages again soon.
  uint64_t lowest = peak;
  while (engine_->map_releases() < releases + 3) {
    engine_->CloseCursor(cursor);
    ASSERT_EQ(engine_->OpenCursor(view, 1, {}, {}, false, &cursor, &error_), KW_OK);
    do {
      ASSERT_EQ(engine_->Next(cursor, pairs, &count, &error_), KW_OK);
      lowest = std::min(lowest, ResidentBytes());
    } while (count != 0);
  }
  engine_->CloseCursor(cursor);
  engine_->CloseView(view);

  EXPECT_GE(peak, before + (32 << 20));
  EXPECT_LT(std::min(lowest, ResidentBytes()), peak - (32 << 20));
}

// A compaction of 4 GB left 4 GB of free pages in the page cache.
TEST_F(EngineTest, WhatIsDeletedDoesNotFillThePageCache) {
  if (IsInMemory()) GTEST_SKIP() << "the page cache is all that this file system has";
  ASSERT_EQ(Open(), KW_OK);
  Batch puts, deletes;
  for (int i = 0; i < 100'000; ++i) {
    puts.Put(1, std::to_string(100'000 + i), std::string(200, 'v'));
    if (i % 100 != 0) deletes.Delete(1, std::to_string(100'000 + i));
  }
  ASSERT_EQ(Write(puts), KW_OK);
  ReadView* before = OpenView();
  ASSERT_EQ(Write(deletes), KW_OK);

  EXPECT_LT(CachedShare(), 0.25);
  Model model;
  puts.ApplyTo(&model);
  ExpectEqual(before, model);
  engine_->CloseView(before);
}

TEST_F(EngineTest, ScanOfAColdStartDoesNotWaitForEachPage) {
  if (IsInMemory()) GTEST_SKIP() << "the page cache is all that this file system has";
  ASSERT_EQ(Open(), KW_OK);
  Batch puts;
  for (int i = 0; i < 100'000; ++i) puts.Put(1, std::to_string(100'000 + i), std::string(900, 'v'));
  ASSERT_EQ(Write(puts), KW_OK);
  engine_.reset();
  ASSERT_EQ(ReadFromDisk(DataPath(), &error_), KW_OK);
  ASSERT_EQ(Open(), KW_OK);
  ASSERT_LT(CachedShare(), 0.5);

  ReadView* view = OpenView();
  EXPECT_EQ(Scan(view, 1, "100000", "100020", false).size(), 20u);
  engine_->CloseView(view);

  // Nothing tells when the worker and the disk are done: it is polled.
  const auto end = std::chrono::steady_clock::now() + std::chrono::seconds(30);
  double share = 0;
  while ((share = CachedShare()) < 0.75 && std::chrono::steady_clock::now() < end) ::usleep(1000);
  EXPECT_GE(share, 0.75);
}

// A store that has been written to and has then left the page cache.
class ColdEngineTest : public EngineTest {
 protected:
  static constexpr int kValues = 1000;

  void SetUp() override {
    if (IsInMemory()) GTEST_SKIP() << "the page cache is all that this file system has";
  }
  static std::string Key(int i) { return std::to_string(100'000 + i); }
  void Fill(size_t value_bytes) {
    ASSERT_EQ(Open(), KW_OK);
    Batch puts;
    for (int i = 0; i < kValues; ++i) puts.Put(1, Key(i), std::string(value_bytes, 'v'));
    ASSERT_EQ(Write(puts), KW_OK);
    ASSERT_EQ(ReadFromDisk(DataPath(), &error_), KW_OK);
    faults_before_ = MajorFaults();
  }
  // Returns how many page faults of this thread have had to start a disk read since Fill().
  int64_t NewMajorFaults() const { return MajorFaults() - faults_before_; }

 private:
  static int64_t MajorFaults() {
    rusage usage = {};
    EXPECT_EQ(::getrusage(RUSAGE_THREAD, &usage), 0);
    return usage.ru_majflt;
  }

  int64_t faults_before_ = 0;
};

TEST_F(ColdEngineTest, AScanReadsAhead) {
  Fill(1500);

  EXPECT_EQ(ScanAll(1), KW_OK);

  EXPECT_LT(NewMajorFaults(), kValues / 4);
}

TEST_F(ColdEngineTest, AGetDoesNotWaitForEachPageOfALargeValue) {
  Fill(15'000);
  ReadView* const view = OpenView();

  for (int i = kValues - 1; i >= 0; --i) {
    const std::string key = Key(i);
    const kw_slice keys[] = {Slice(key)};
    kw_slice value = {};
    EXPECT_EQ(engine_->Get(view, 1, keys, &value, &error_), KW_OK);
  }

  EXPECT_LT(NewMajorFaults(), kValues * 3 / 2);
  engine_->CloseView(view);
}

TEST_F(ColdEngineTest, DeletesDoNotWaitForEachLargeValue) {
  Fill(5000);
  Batch deletes;
  for (int i = 0; i < kValues; ++i) deletes.Delete(1, Key(i));

  EXPECT_EQ(Write(deletes), KW_OK);

  EXPECT_LT(NewMajorFaults(), kValues / 2);
}

TEST_F(ColdEngineTest, AGetOfManyKeysDoesNotWaitForEachLeaf) {
  Fill(1500);
  std::vector<std::string> names;
  for (int i = 0; i < 200; ++i) names.push_back(Key(i * 385 % kValues));
  std::vector<kw_slice> keys;
  for (const std::string& name : names) keys.push_back(Slice(name));
  std::vector<kw_slice> values(keys.size());
  ReadView* const view = OpenView();

  EXPECT_EQ(engine_->Get(view, 1, keys, values.data(), &error_), KW_OK);

  EXPECT_LT(NewMajorFaults(), 50);
  for (const kw_slice value : values) EXPECT_EQ(View(value), std::string(1500, 'v'));
  engine_->CloseView(view);
}

TEST_F(ColdEngineTest, DeletesDoNotWaitForEachLeaf) {
  Fill(1500);
  Batch deletes;
  for (int i = 0; i < kValues; ++i) deletes.Delete(1, Key(i));

  EXPECT_EQ(Write(deletes), KW_OK);

  EXPECT_LT(NewMajorFaults(), kValues / 10);
}

TEST_F(ColdEngineTest, ALongScanEvictsOnlyWhatItHasReadFromTheDisk) {
  Fill(160 << 10);
  const int file = ::open(DataPath().c_str(), O_RDONLY | O_CLOEXEC);
  ASSERT_EQ(::posix_fadvise(file, 0, 0, POSIX_FADV_RANDOM), 0);
  std::vector<char> start(fs::file_size(DataPath()) / 4);
  ASSERT_EQ(::read(file, start.data(), start.size()), static_cast<ssize_t>(start.size()));
  ::close(file);

  EXPECT_EQ(ScanAll(1), KW_OK);

  // The worker evicts after 64 and 128 MiB. Nothing tells when it is done, so the cache is polled.
  const auto end = std::chrono::steady_clock::now() + std::chrono::seconds(30);
  while (CachedShare() > 0.8 && std::chrono::steady_clock::now() < end) ::usleep(1000);
  EXPECT_LE(CachedShare(), 0.8);
  EXPECT_GT(CachedShare(start.size()), 0.9);
}

class LockedEngineTest : public ColdEngineTest {
 protected:
  static constexpr uint64_t kLockedBytes = 2 << 20;

  int32_t OpenLocked() { return Open(uint64_t{1} << 30, kLockedBytes); }
  void Put(int begin, int end) {
    Batch puts;
    for (int i = begin; i < end; ++i) puts.Put(1, Key(i), std::string(10'000, 'v'));
    ASSERT_EQ(Write(puts), KW_OK);
  }
  static uint64_t LockedBytes() {
    std::ifstream status("/proc/self/status");
    std::string word;
    while (status >> word && word != "VmLck:") continue;
    uint64_t kib = 0;
    status >> kib;
    return kib << 10;
  }
  // LockedBytes() counts addresses. This counts the memory behind them.
  static uint64_t ResidentLockedBytes() {
    std::ifstream maps("/proc/self/smaps_rollup");
    std::string word;
    while (maps >> word && word != "Locked:") continue;
    uint64_t kib = 0;
    maps >> kib;
    return kib << 10;
  }
};

TEST_F(LockedEngineTest, HolesAreLockedOnlyAfterTheyAreFilled) {
  ASSERT_EQ(OpenLocked(), KW_OK);
  Put(0, 150);
  ASSERT_EQ(Write(Batch().DeleteRange(1, Key(0), Key(149))), KW_OK);
  ASSERT_EQ(Reclaim().get(), KW_OK);

  ASSERT_EQ(OpenLocked(), KW_OK);

  EXPECT_GT(ResidentLockedBytes(), 0u);
  EXPECT_LT(ResidentLockedBytes(), kLockedBytes / 8);
  Put(0, 100);
  EXPECT_GT(ResidentLockedBytes(), 100u * 10'000);
}

TEST_F(LockedEngineTest, TheLimitOnLockedMemoryCapsTheLock) {
  Fill(10'000);
  rlimit before = {};
  ASSERT_EQ(::getrlimit(RLIMIT_MEMLOCK, &before), 0);
  const rlimit lowered = {kLockedBytes / 2, before.rlim_max};
  ASSERT_EQ(::setrlimit(RLIMIT_MEMLOCK, &lowered), 0);
  lock_bytes_max = lowered.rlim_cur;

  EXPECT_EQ(Open(uint64_t{1} << 30, kMapBytesMax), KW_OK);

  lock_bytes_max = SIZE_MAX;
  ASSERT_EQ(::setrlimit(RLIMIT_MEMLOCK, &before), 0);
  EXPECT_GT(LockedBytes(), kLockedBytes / 4);
  EXPECT_LT(LockedBytes(), kLockedBytes / 2);
}

TEST_F(LockedEngineTest, TheLockLeavesRoomForTheNodeAndFollowsTheLimit) {
  Fill(10'000);
  const int file = ::open(DataPath().c_str(), O_RDONLY | O_CLOEXEC);
  void* const map = ::mmap(nullptr, kLockedBytes, PROT_READ, MAP_SHARED, file, 0);
  ASSERT_NE(map, MAP_FAILED);
  MemoryLock lock;

  lock.Limit(kMapBytesMax, /*memory_bytes=*/kLockedBytes, Logger());
  lock.Extend({static_cast<const uint8_t*>(map), kLockedBytes}, file, 0, Logger());

  EXPECT_EQ(LockedBytes(), kLockedBytes / 2);
  const auto fit_to = [&](uint64_t memory_bytes, uint64_t anonymous_bytes) {
    lock.FitTo(memory_bytes, anonymous_bytes);
    lock.Extend({static_cast<const uint8_t*>(map), kLockedBytes}, file, 0, Logger());
    return LockedBytes();
  };
  EXPECT_EQ(fit_to(kLockedBytes / 2, 0), kLockedBytes / 4);
  EXPECT_EQ(fit_to(kLockedBytes, kLockedBytes / 2), 0u);
  EXPECT_EQ(fit_to(4 * kLockedBytes, kLockedBytes / 2), kLockedBytes);
  ::munmap(map, kLockedBytes);
  ::close(file);
}

TEST_F(LockedEngineTest, TheLockGrowsWithTheFileUpToItsBound) {
  ASSERT_EQ(OpenLocked(), KW_OK);
  Put(0, 50);
  EXPECT_EQ(LockedBytes(), fs::file_size(DataPath()));

  Put(50, kValues);
  ASSERT_EQ(ReadFromDisk(DataPath(), &error_), KW_OK);

  EXPECT_EQ(LockedBytes(), kLockedBytes);
  EXPECT_EQ(CachedShare(kLockedBytes), 1);
  EXPECT_LT(CachedShare(), 0.5);
}

TEST_F(LockedEngineTest, AStartReadsTheLockedPartAndAStopReleasesIt) {
  Fill(10'000);
  EXPECT_EQ(LockedBytes(), 0u);

  ASSERT_EQ(OpenLocked(), KW_OK);

  EXPECT_EQ(CachedShare(kLockedBytes), 1);
  engine_.reset();
  EXPECT_EQ(LockedBytes(), 0u);
}

TEST_F(LockedEngineTest, ADefragmentationStillReturnsDiskSpace) {
  ASSERT_EQ(OpenLocked(), KW_OK);
  Put(0, 150);
  ASSERT_EQ(Write(Batch().DeleteRange(1, Key(0), Key(149))), KW_OK);

  ASSERT_EQ(Reclaim().get(), KW_OK);

  kw_kv_stats stats = {};
  engine_->Stats(&stats);
  EXPECT_LT(stats.disk_bytes, fs::file_size(DataPath()) / 2);
  Put(0, 100);
  ReadView* view = OpenView();
  EXPECT_EQ(Scan(view, 1, "", "", false).size(), 101u);
  engine_->CloseView(view);
}

TEST_F(LockedEngineTest, TheLockMovesToTheCopyOfADefragmentation) {
  ASSERT_EQ(OpenLocked(), KW_OK);
  Put(0, 150);
  ASSERT_EQ(Write(Batch().DeleteRange(1, Key(0), Key(100))), KW_OK);

  refuses_holes = true;
  const int32_t code = Reclaim().get();
  refuses_holes = false;

  ASSERT_EQ(code, KW_OK);
  EXPECT_GT(ResidentLockedBytes(), 50u * 10'000);
  EXPECT_LE(LockedBytes(), fs::file_size(DataPath()));
}

TEST_F(LockedEngineTest, ARefusedLockKeepsTheLockedPartAndFailsNoWrite) {
  ASSERT_EQ(OpenLocked(), KW_OK);
  Put(0, 50);
  const uint64_t locked_bytes = LockedBytes();

  refuses_locks = true;
  Put(50, 100);
  refuses_locks = false;

  EXPECT_GT(locked_bytes, 0u);
  EXPECT_EQ(LockedBytes(), locked_bytes);
}

TEST_F(EngineTest, ADefragmentationDoesNotSwallowTheFailureOfAFlush) {
  for (const int number : {EIO, ENOSPC}) {
    ASSERT_EQ(Open(), KW_OK);
    ASSERT_EQ(Write(Batch().Put(0, "k", "v")), KW_OK);
    flush_errno = number;

    EXPECT_NE(Reclaim().get(), KW_OK);

    EXPECT_NE(engine_->Sync(&error_), KW_OK) << number;
  }
}

TEST_F(EngineTest, NeitherWritesNorAStopWaitForAWholeDefragmentation) {
  ASSERT_EQ(Open(), KW_OK);
  ASSERT_EQ(Write(Batch().Put(0, "k", std::string(64 << 20, 'v'))), KW_OK);  // Sixteen holes.
  ASSERT_EQ(Write(Batch().Delete(0, "k")), KW_OK);
  holes_begun = 0;
  std::future<int32_t> code = Reclaim();
  holes_begun.wait(0);

  EXPECT_EQ(Write(Batch().Put(0, "k", "v")), KW_OK);
  EXPECT_LT(holes_begun, 8);
  engine_->Close();

  EXPECT_EQ(code.get(), KW_CANCELLED);
}

// An operator who asks for a defragmentation read nothing but a code.
TEST_F(EngineTest, SaysWhyItTakesNoMoreJobs) {
  struct Job : kw_completion {
    std::latch *maybe_begun = nullptr, *maybe_wait = nullptr;
    int32_t code = KW_PENDING;
    std::string error;
  };
  ASSERT_EQ(Open(), KW_OK);
  std::latch begun(1), all_asked(1);
  std::vector<Job> jobs(kJobsMax + 2);  // One is under way.
  jobs[0].maybe_begun = &begun;
  jobs[0].maybe_wait = &all_asked;

  for (Job& job : jobs) {
    job.done = [](kw_completion* self, int32_t code, const kw_error* error) {
      Job& job = *static_cast<Job*>(self);
      if (job.maybe_begun != nullptr) job.maybe_begun->count_down();
      if (job.maybe_wait != nullptr) job.maybe_wait->wait();
      job.code = code;
      if (error != nullptr) job.error = error->text;
    };
    EXPECT_EQ(engine_->Reclaim(&job), KW_PENDING);
    begun.wait();
  }

  EXPECT_EQ(jobs.back().code, KW_RESOURCE_EXHAUSTED);
  EXPECT_EQ(jobs.back().error, "8 checkpoints or defragmentations are already queued. Try again later");
  all_asked.count_down();
  engine_->Close();
  for (const Job& job : jobs) EXPECT_NE(job.code, KW_PENDING);
}

// The file system cannot punch holes. The store has 10 MB of data in two tables, and as much unused space.
class WithoutHolesTest : public EngineTest {
 protected:
  static constexpr int kKeys = 1000;

  void SetUp() override {
    refuses_holes = true;
    ASSERT_EQ(Open(uint64_t{1} << 30), KW_OK);
    Batch batch;
    for (int i = 0; i < kKeys; ++i) {
      for (const uint32_t table : {0U, 1U, 2U, 5U}) batch.Put(table, NameKey(i), std::string(5'000, 'a'));
    }
    Commit(batch);
    Commit(Batch().DeleteRange(0, "", "").DeleteRange(2, "", ""));
    Commit(Batch().Put(3, "key", "value"));  // LMDB releases the pages of a batch after the next one.
  }
  void TearDown() override { refuses_holes = false; }

  static std::string NameKey(uint64_t number) { return std::to_string(100'000 + number); }
  void Commit(const Batch& batch) {
    ASSERT_EQ(Write(batch), KW_OK) << error_.text;
    batch.ApplyTo(&stored_);
  }
  void ExpectStored() {
    ReadView* view = OpenView();
    ExpectEqual(view, stored_);
    engine_->CloseView(view);
  }
  [[nodiscard]] bool HasCopy() const { return fs::exists(DataPath() + ".tmp") || fs::exists(DataPath() + ".tmp-lock"); }

  Model stored_;
};

TEST_F(WithoutHolesTest, TheFileShrinksAndAnOpenViewKeepsItsState) {
  const uint64_t bytes_before = fs::file_size(DataPath());
  const Model old_model = stored_;
  ReadView* old_view = OpenView();

  ASSERT_EQ(Reclaim().get(), KW_OK);

  kw_kv_stats stats = {};
  engine_->Stats(&stats);
  EXPECT_LT(fs::file_size(DataPath()), bytes_before * 6 / 10);
  EXPECT_LE(stats.disk_bytes, fs::file_size(DataPath()));
  EXPECT_FALSE(HasCopy());
  Commit(Batch().DeleteRange(1, NameKey(10), "").Put(5, NameKey(0), "new"));
  ExpectEqual(old_view, old_model);
  engine_->CloseView(old_view);
  ExpectStored();
  ASSERT_EQ(Reclaim().get(), KW_OK);
  ASSERT_EQ(Open(), KW_OK);
  ExpectStored();
}

TEST_F(WithoutHolesTest, BatchesDuringTheCopyAreKept) {
  const unsigned seed = std::random_device()();
  SCOPED_TRACE(seed);
  std::mt19937 random(seed);
  for (int round = 0; round < 3; ++round) {
    std::future<int32_t> reclaimed = Reclaim();
    do {
      Batch batch;
      for (int op = 0; op < 30; ++op) {
        const auto table = static_cast<uint32_t>(random() % KW_KV_TABLE_COUNT);
        const uint64_t number = random() % (kKeys + 100);
        if (op % 10 == 0) {
          batch.DeleteRange(table, NameKey(number), NameKey(number + 3));
        } else if (op % 3 == 0) {
          batch.Delete(table, NameKey(number));
        } else {
          batch.Put(table, NameKey(number), std::to_string(random()));
        }
      }
      Commit(batch);
    } while (reclaimed.wait_for(std::chrono::milliseconds(1)) != std::future_status::ready);
    ASSERT_EQ(reclaimed.get(), KW_OK);
    ExpectStored();
  }
  ASSERT_EQ(Open(), KW_OK);
  ExpectStored();
}

TEST_F(WithoutHolesTest, AFailedCopyLeavesTheStoreWritable) {
  fs::create_directory(DataPath() + ".tmp");  // The copy cannot be created.

  EXPECT_NE(Reclaim().get(), KW_OK);

  fs::remove(DataPath() + ".tmp");
  EXPECT_FALSE(HasCopy());
  Commit(Batch().Put(0, "b", "b"));
  ASSERT_EQ(Reclaim().get(), KW_OK);
  ExpectStored();
}

TEST_F(WithoutHolesTest, AStartDeletesTheCopyThatACrashHasLeft) {
  std::future<int32_t> reclaimed = Reclaim();
  engine_.reset();
  EXPECT_FALSE(HasCopy());
  std::ofstream(DataPath() + ".tmp") << "torn";
  std::ofstream(DataPath() + ".tmp-lock") << "torn";

  ASSERT_EQ(Open(), KW_OK);

  EXPECT_FALSE(HasCopy());
  ExpectStored();
}

}  // namespace
}  // namespace keyway::storage_lmdb
