// SPDX-License-Identifier: Apache-2.0
//
// A fixture that fails each I/O call of an operation in turn. The program links tests/integration/preload/failing_io.c, whose
// functions take the place of the C library's.
#pragma once

#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <functional>
#include <iterator>
#include <string>

namespace keyway {

class IoFaults : public testing::Test {
 protected:
  ~IoFaults() override { std::filesystem::remove_all(work_); }

  static std::string ReadText(const std::string& path) {
    std::ifstream file(path);
    return {std::istreambuf_iterator<char>(file), {}};
  }
  void WriteText(const std::string& name, const std::string& text) const {
    const std::filesystem::path path = root_ + "/" + name;
    std::filesystem::create_directories(path.parent_path());
    std::ofstream(path) << text;
  }

  // Runs `operation` for each of its calls on a fresh copy of `root_`: once with only that call failing, and once with all later
  // calls failing too. The operation returns whether it has succeeded. `check` receives that result, on a healthy disk.
  void FailEachCall(const std::function<bool()>& operation, const std::function<void(bool)>& check) {
    std::filesystem::create_directories(root_);
    std::filesystem::rename(root_, work_ + "/original");
    for (size_t number = 1; !HasFailure(); ++number) {
      for (const size_t last : {number, size_t{1'000'000}}) {
        const bool has_succeeded = RunWithFaults(operation, number, last);
        const std::string calls = ReadText(work_ + "/calls");
        failed_call_ = calls.substr((number - 1) * kLineBytes, kLineBytes - 1);
        SCOPED_TRACE(testing::Message() << "calls " << number << " to " << last << " fail: " << failed_call_);
        check(has_succeeded);
        if (!failed_call_.empty()) continue;
        EXPECT_TRUE(has_succeeded);
        EXPECT_GT(number, 3U) << "the library has not seen the calls";
        return;
      }
    }
  }
  [[nodiscard]] bool HasSyncFailed() const {
    return failed_call_.starts_with("fsync") || failed_call_.starts_with("fdatasync");
  }

  const std::string work_ = MakeWorkDirectory();
  const std::string root_ = work_ + "/root";

 private:
  static constexpr size_t kLineBytes = 64;

  static std::string MakeWorkDirectory() {
    std::string path = testing::TempDir() + "io-faults-XXXXXX";
    EXPECT_NE(::mkdtemp(path.data()), nullptr);
    return std::filesystem::canonical(path);
  }
  bool RunWithFaults(const std::function<bool()>& operation, size_t first, size_t last) const {
    using Copy = std::filesystem::copy_options;
    std::filesystem::remove_all(root_);
    std::filesystem::copy(work_ + "/original", root_, Copy::recursive | Copy::copy_symlinks);
    std::ofstream(work_ + "/calls").close();
    ::setenv("KEYWAY_IO_LOG", (work_ + "/calls").c_str(), 1);
    ::setenv("KEYWAY_IO_FIRST", std::to_string(first).c_str(), 1);
    ::setenv("KEYWAY_IO_LAST", std::to_string(last).c_str(), 1);
    ::setenv("KEYWAY_IO_ALL_STATS", "1", 1);
    ::setenv("KEYWAY_IO_ROOT", root_.c_str(), 1);
    const bool has_succeeded = operation();
    ::unsetenv("KEYWAY_IO_ROOT");
    return has_succeeded;
  }

  std::string failed_call_;
};

}  // namespace keyway
