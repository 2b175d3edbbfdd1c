// SPDX-License-Identifier: Apache-2.0
//
// The plugin through its ABI, on a real directory.
#include "keyway/plugin.hpp"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <condition_variable>
#include <filesystem>
#include <fstream>
#include <mutex>
#include <thread>
#include <vector>

#include "keyway/crc32c.h"
#include "keyway/log_store.h"
#include "keyway/testing/faults.hpp"
#include "posix_file_system.h"

extern "C" const kw_entry* kw_plugin_entry_log_segmented(void);

static std::atomic<off_t> largest_closed{0};  // Of the files without a name.

extern "C" int close(int descriptor) {
  struct stat info;
  if (::fstat(descriptor, &info) == 0 && S_ISREG(info.st_mode) && info.st_nlink == 0 &&
      info.st_size > largest_closed) {
    largest_closed = info.st_size;
  }
  return static_cast<int>(::syscall(SYS_close, descriptor));
}

namespace keyway {
namespace {

namespace fs = std::filesystem;

struct Waiter {
  kw_completion base = {};
  std::mutex mutex;
  std::condition_variable changed;
  int32_t code = KW_PENDING;

  Waiter() {
    base.ctx = this;
    base.done = [](kw_completion* self, int32_t code, const kw_error*) {
      auto* waiter = static_cast<Waiter*>(self->ctx);
      std::lock_guard lock(waiter->mutex);
      waiter->code = code;
      waiter->changed.notify_all();
    };
  }
  int32_t Wait(int32_t returned) {
    if (returned != KW_PENDING) return returned;
    std::unique_lock lock(mutex);
    changed.wait(lock, [&] { return code != KW_PENDING; });
    return code;
  }
};

class LogPluginTest : public ::testing::Test {
 protected:
  LogPluginTest() {
    char name[] = "/tmp/keyway-log-XXXXXX";
    root_ = ::mkdtemp(name);
    directory_ = root_ + "/a/b";
    host_.size = sizeof host_;
    host_.get = [](const kw_host*, const char*) -> const void* { return nullptr; };
  }
  ~LogPluginTest() override { fs::remove_all(root_); }

  kw_plugin* Create(const std::string& segment_bytes = "65536") {
    const kw_config_item items[] = {{"dir", Slice(directory_), 1, 0},
                                    {"segment_bytes", Slice(segment_bytes), 2, 0}};
    kw_plugin* plugin = nullptr;
    const kw_descriptor& descriptor = *kw_plugin_entry_log_segmented()->plugins[0];
    EXPECT_EQ(descriptor.create(&host_, items, 2, &plugin, &error_), KW_OK) << error_.text;
    return plugin;
  }
  static const kw_log_store& Table(kw_plugin* plugin) {
    return *static_cast<const kw_log_store*>(plugin->get(plugin, KW_LOG_STORE));
  }
  int32_t Append(kw_plugin* plugin, uint64_t index, const std::string& data) {
    const kw_log_entry entry = {index, 1, 1, kw_crc32c(0, data.data(), data.size()), Slice(data)};
    const kw_hard_state hard_state = {1, 2, index - 1};
    Waiter waiter;
    return waiter.Wait(Table(plugin).append(plugin, &entry, 1, &hard_state, &waiter.base));
  }
  static void End(kw_plugin* plugin) {
    plugin->stop(plugin);
    plugin->destroy(plugin);
  }

  std::string root_, directory_;
  kw_host host_ = {};
  kw_error error_ = NoError();
};

TEST_F(LogPluginTest, LivesAndComesBack) {
  kw_hard_state hard_state;
  kw_log_bounds bounds;
  for (uint64_t round = 0; round < 3; ++round) {
    kw_plugin* plugin = Create();
    ASSERT_EQ(plugin->start(plugin, &error_), KW_OK) << error_.text;
    EXPECT_EQ(plugin->get(plugin, "keyway.other/1"), nullptr);
    ASSERT_EQ(Table(plugin).recover(plugin, &hard_state, &bounds, &error_), KW_OK) << error_.text;
    EXPECT_EQ(bounds.last, round * 100);
    EXPECT_EQ(hard_state.vote, round == 0 ? 0u : 2u);
    for (uint64_t i = 1; i <= 100; ++i) {
      ASSERT_EQ(Append(plugin, round * 100 + i, std::string(1000, 'd')), KW_OK);
    }
    kw_log_batch* batch = nullptr;
    ASSERT_EQ(Table(plugin).read(plugin, 1, round * 100 + 101, 1 << 20, &batch, &error_), KW_OK);
    EXPECT_EQ(batch->entry_count, round * 100 + 100);
    batch->release(batch);
    End(plugin);
  }
  EXPECT_EQ(fs::status(directory_).permissions(), fs::perms::owner_all);
}

TEST_F(LogPluginTest, KeepsWhatAVolatileStoreForgets) {
  std::string kept;
  kw_writer writer = {&kept, [](void* self, kw_slice bytes) -> int32_t {
                        static_cast<std::string*>(self)->append(View(bytes));
                        return KW_OK;
                      }};
  for (const std::string expected : {"", "one", "another"}) {
    kw_plugin* plugin = Create();
    ASSERT_EQ(plugin->start(plugin, &error_), KW_OK) << error_.text;
    kept.clear();
    EXPECT_EQ(Table(plugin).recall(plugin, &writer, &error_), KW_OK) << error_.text;
    EXPECT_EQ(kept, expected);
    const std::string next = expected.empty() ? "one" : "another";
    EXPECT_EQ(Table(plugin).keep(plugin, Slice(next), &error_), KW_OK) << error_.text;
    End(plugin);
  }
  std::ofstream(directory_ + "/KEPT") << "damaged";
  kw_plugin* plugin = Create();
  ASSERT_EQ(plugin->start(plugin, &error_), KW_OK) << error_.text;
  EXPECT_EQ(Table(plugin).recall(plugin, &writer, &error_), KW_DATA_LOSS);
  EXPECT_NE(std::string(error_.text).find("/KEPT: checksum mismatch"), std::string::npos) << error_.text;
  End(plugin);
}

// It began anew, and its member voted a second time.
TEST_F(LogPluginTest, ALogWhoseFilesAreGoneIsNotANewOne) {
  kw_plugin* plugin = Create();
  ASSERT_EQ(plugin->start(plugin, &error_), KW_OK) << error_.text;
  kw_hard_state state{};
  kw_log_bounds bounds{};
  ASSERT_EQ(Table(plugin).recover(plugin, &state, &bounds, &error_), KW_OK) << error_.text;
  ASSERT_EQ(Table(plugin).keep(plugin, Slice("whose it is"), &error_), KW_OK) << error_.text;
  End(plugin);
  for (const auto& entry : std::filesystem::directory_iterator(directory_)) {
    if (entry.path().filename() != "KEPT") std::filesystem::remove(entry);
  }

  plugin = Create();
  ASSERT_EQ(plugin->start(plugin, &error_), KW_OK) << error_.text;
  EXPECT_EQ(Table(plugin).recover(plugin, &state, &bounds, &error_), KW_DATA_LOSS);
  EXPECT_NE(std::string(error_.text).find("all segment files are missing"), std::string::npos) << error_.text;

  // As after `keywayctl member recover`, which goes on without it.
  kw_log_salvage rest{};
  rest.size = sizeof rest;
  rest.flags = KW_LOG_SALVAGE_REST;
  ASSERT_EQ(Table(plugin).salvage(plugin, 7, 2, &rest, &error_), KW_OK) << error_.text;
  EXPECT_EQ(Table(plugin).rebuild(plugin, &error_), KW_OK) << error_.text;
  End(plugin);
  plugin = Create();
  ASSERT_EQ(plugin->start(plugin, &error_), KW_OK) << error_.text;
  EXPECT_EQ(Table(plugin).recover(plugin, &state, &bounds, &error_), KW_OK) << error_.text;
  EXPECT_EQ(bounds.first, 8u);
  End(plugin);
}

TEST_F(LogPluginTest, DirectoryThatCannotBeOneIsToldBeforeTheStart) {
  std::ofstream(root_ + "/a") << "x";
  EXPECT_EQ(FaultsOf(*kw_plugin_entry_log_segmented()->plugins[0], {{"dir", directory_}}),
            "dir: \"" + root_ + "/a\" is not a directory: use an existing directory or a new path\n");
}

TEST_F(LogPluginTest, RefusesASecondOpenerByName) {
  kw_plugin* first = Create();
  kw_plugin* second = Create();
  ASSERT_EQ(first->start(first, &error_), KW_OK);

  EXPECT_EQ(second->start(second, &error_), KW_FAILED_PRECONDITION);
  EXPECT_NE(std::string(error_.text).find(directory_ + "/LOCK: locked"), std::string::npos) << error_.text;

  End(first);
  ASSERT_EQ(second->start(second, &error_), KW_OK) << error_.text;
  End(second);
}

TEST_F(LogPluginTest, ClosesADirectoryThatWasOpenWithAllThatIsInIt) {
  fs::create_directories(directory_);
  std::ofstream(directory_ + "/old") << "x";
  fs::permissions(directory_, fs::perms::all);
  fs::permissions(directory_ + "/old", fs::perms::all);
  kw_plugin* plugin = Create();

  ASSERT_EQ(plugin->start(plugin, &error_), KW_OK) << error_.text;

  EXPECT_EQ(fs::status(directory_).permissions(), fs::perms::owner_all);
  EXPECT_EQ(fs::status(directory_ + "/old").permissions(), fs::perms::owner_all);
  End(plugin);
}

TEST_F(LogPluginTest, UsesADirectoryOfAnotherUserAndKeepsItsMode) {
  if (::geteuid() != 0) GTEST_SKIP() << "only root can give a directory away";
  const fs::perms shared = fs::perms::owner_all | fs::perms::group_all;
  fs::create_directories(directory_);
  fs::permissions(directory_, shared);
  ASSERT_EQ(::chown(directory_.c_str(), 12345, 0), 0);
  kw_plugin* plugin = Create();

  ASSERT_EQ(plugin->start(plugin, &error_), KW_OK) << error_.text;

  EXPECT_EQ(fs::status(directory_).permissions(), shared);
  End(plugin);
}

// Clients may have taken all descriptors, and a log has more segments than a process may open files.
TEST_F(LogPluginTest, GoesOnWithoutAFreeDescriptor) {
  rlimit before;
  ASSERT_EQ(::getrlimit(RLIMIT_NOFILE, &before), 0);
  const rlimit few = {128, before.rlim_max};
  ASSERT_EQ(::setrlimit(RLIMIT_NOFILE, &few), 0);
  kw_plugin* plugin = Create("16384");
  kw_hard_state hard_state;
  kw_log_bounds bounds;
  ASSERT_EQ(plugin->start(plugin, &error_), KW_OK) << error_.text;
  ASSERT_EQ(Table(plugin).recover(plugin, &hard_state, &bounds, &error_), KW_OK) << error_.text;
  ASSERT_EQ(Append(plugin, 1, "data"), KW_OK);
  std::vector<int> taken;
  for (int one = 0; (one = ::open("/dev/null", O_RDONLY | O_CLOEXEC)) >= 0;) taken.push_back(one);

  int32_t code = KW_OK;
  for (uint64_t i = 2; i <= 200 && code == KW_OK; ++i) code = Append(plugin, i, std::string(10'000, 'd'));
  kw_log_batch* batch = nullptr;
  const int32_t read = Table(plugin).read(plugin, 1, 201, 10 << 20, &batch, &error_);

  for (int one : taken) ::close(one);
  ASSERT_EQ(::setrlimit(RLIMIT_NOFILE, &before), 0);
  EXPECT_EQ(code, KW_OK);
  ASSERT_EQ(read, KW_OK) << error_.text;
  EXPECT_EQ(batch->entry_count, 200u);
  batch->release(batch);
  End(plugin);
}

// Where the disk is told what is free, a segment that went at once held up the next flush for 40 ms.
TEST_F(LogPluginTest, ARemovedSegmentGivesItsSpaceBackInSmallSteps) {
  const auto file_system = log_segmented::MakePosixFileSystem();
  const std::string path = root_ + "/segment";
  std::unique_ptr<log_segmented::File> file;
  ASSERT_TRUE(file_system->Create(path, &file).ok());
  const std::vector<uint8_t> bytes(11 << 20, 1);
  ASSERT_TRUE(file->Write(0, bytes).ok());
  largest_closed = 0;

  ASSERT_TRUE(file_system->Remove(path).ok());
  uint8_t last = 0;
  size_t count = 0;
  EXPECT_TRUE(file->Read(bytes.size() - 1, {&last, 1}, &count).ok());
  while (file->GiveSomeBack()) {
  }
  file.reset();

  EXPECT_EQ(count, 1u);  // Who reads it may go on.
  EXPECT_GT(largest_closed, 0);
  EXPECT_LE(largest_closed, 4 << 20);
}

TEST_F(LogPluginTest, AppendsOfAnySizePreserveEarlierBytesAndTheFileSize) {
  const auto file_system = log_segmented::MakePosixFileSystem();
  std::unique_ptr<log_segmented::File> file;
  ASSERT_TRUE(file_system->Create(root_ + "/segment", &file).ok());
  std::vector<uint8_t> expected(5 << 20, 0xee);
  ASSERT_TRUE(file->Write(0, expected).ok());
  size_t end = 100;
  uint8_t mark = 0;

  for (const size_t count : {8, 3988, 4096, 1, 4096, 1 << 20, 7, (2 << 20) + 5000, 64, 64}) {
    const std::span<uint8_t> part = std::span(expected).subspan(end, count);
    for (uint8_t& byte : part) byte = mark = static_cast<uint8_t>((mark + 1) % 251);
    ASSERT_TRUE(file->Append(end, part).ok());
    end += count;
    if (count == 7) file->EndAppends();  // The next append has to read its first block.

    std::vector<uint8_t> found(expected.size() + 1);
    size_t found_bytes = 0;
    ASSERT_TRUE(file->Read(0, found, &found_bytes).ok());
    ASSERT_EQ(found_bytes, expected.size());
    ASSERT_TRUE(std::ranges::equal(std::span(found).first(end), std::span(expected).first(end))) << end;
    ASSERT_EQ(found[(end + 4095) / 4096 * 4096], 0xee);
  }
}

// Reads go through the page cache and read ahead into blocks that direct writes are about to change.
TEST_F(LogPluginTest, AReaderAtTheEndOfTheLogSeesEachNewEntry) {
  constexpr uint64_t kEntries = 1000;
  kw_hard_state hard_state;
  kw_log_bounds bounds;
  kw_plugin* plugin = Create("1048576");
  ASSERT_EQ(plugin->start(plugin, &error_), KW_OK);
  ASSERT_EQ(Table(plugin).recover(plugin, &hard_state, &bounds, &error_), KW_OK);
  const auto data_of = [](uint64_t index) { return std::string(index * 37 % 6000, 'a' + index % 26); };
  std::atomic<uint64_t> last = 0;
  std::thread reader([&] {
    for (uint64_t index = 1; index <= kEntries; ++index) {
      last.wait(index - 1);
      kw_log_batch* batch = nullptr;
      kw_error error = NoError();
      ASSERT_EQ(Table(plugin).read(plugin, index, index + 1, 1 << 20, &batch, &error), KW_OK) << error.text;
      EXPECT_EQ(View(batch->entries[0].data), data_of(index));
      batch->release(batch);
    }
  });

  for (uint64_t index = 1; index <= kEntries; ++index) {
    EXPECT_EQ(Append(plugin, index, data_of(index)), KW_OK);
    last = index;
    last.notify_one();
  }

  reader.join();
  End(plugin);
}

TEST_F(LogPluginTest, NamesTheFileAndOffsetOfDamage) {
  kw_hard_state hard_state;
  kw_log_bounds bounds;
  kw_plugin* plugin = Create();
  ASSERT_EQ(plugin->start(plugin, &error_), KW_OK);
  ASSERT_EQ(Table(plugin).recover(plugin, &hard_state, &bounds, &error_), KW_OK);
  for (uint64_t i = 1; i <= 5; ++i) ASSERT_EQ(Append(plugin, i, "data"), KW_OK);
  End(plugin);
  std::fstream file(directory_ + "/log-0000000000000001.seg",
                    std::ios::in | std::ios::out | std::ios::binary);
  file.seekp(4096 + 64 + 64);  // The data of the first entry.
  file.put('D');
  file.close();

  plugin = Create();
  ASSERT_EQ(plugin->start(plugin, &error_), KW_OK);
  EXPECT_EQ(Table(plugin).recover(plugin, &hard_state, &bounds, &error_), KW_DATA_LOSS);
  EXPECT_NE(std::string(error_.text).find("log-0000000000000001.seg at offset 4096"), std::string::npos)
      << error_.text;
  End(plugin);
}

}  // namespace
}  // namespace keyway
