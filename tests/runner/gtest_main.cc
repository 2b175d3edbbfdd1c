// SPDX-License-Identifier: Apache-2.0
//
// The main function of the GoogleTest programs. If KEYWAY_TEST_FILE holds the path of a source file, relative to the root
// of the repository, only the tests of that file run. ctest uses this to run the files of one program in parallel.
#include <gtest/gtest.h>

#include <cstdlib>
#include <iostream>
#include <string>
#include <string_view>

namespace {

// Sets GoogleTest's filter to the tests of `path`. Returns false, with a message, if a test would be left out unnoticed.
bool SelectTestsOfFile(std::string_view path) {
  const testing::UnitTest& program = *testing::UnitTest::GetInstance();
  std::string filter;
  for (int suite_index = 0; suite_index < program.total_test_suite_count(); ++suite_index) {
    const testing::TestSuite& suite = *program.GetTestSuite(suite_index);
    for (int test_index = 0; test_index < suite.total_test_count(); ++test_index) {
      const testing::TestInfo& test = *suite.GetTestInfo(test_index);
      const std::string_view file = test.file();
      const std::string name = std::string(suite.name()) + "." + test.name();
      if (!file.ends_with("_test.cc")) {
        std::cerr << name << " is defined in " << file << ". ctest runs only the tests of *_test.cc files.\n";
        return false;
      }
      if (file.ends_with(path)) filter += name + ":";
    }
  }
  if (filter.empty()) {
    std::cerr << "This program has no test in " << path << ". Check KEYWAY_TEST_FILE.\n";
    return false;
  }
  GTEST_FLAG_SET(filter, filter);
  return true;
}

}  // namespace

int main(int argc, char** argv) {
  testing::InitGoogleTest(&argc, argv);
  // The child process of a test inherits the variable, but has a filter of its own.
  const char* const path = std::getenv("KEYWAY_TEST_FILE");
  if (path != nullptr && GTEST_FLAG_GET(filter) == "*" && !SelectTestsOfFile(path)) return 1;
  // `make test-stress` sets this variable in every second round.
  const char* const reorder = std::getenv("KEYWAY_REORDER");
  if (reorder != nullptr && *reorder != '\0') GTEST_FLAG_SET(shuffle, true);
  return RUN_ALL_TESTS();
}
