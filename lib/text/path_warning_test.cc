// SPDX-License-Identifier: Apache-2.0
#include "text/path_warning.h"

#include <gtest/gtest.h>

#include <utility>

namespace keyway {
namespace {

TEST(PathWarning, NamesThePartThatAShellWouldExpand) {
  const std::pair<const char*, const char*> rows[] = {{"~", "~"},
                                                      {"~/x", "~"},
                                                      {"~ada/x", "~ada"},
                                                      {"$HOME/x", "$HOME"},
                                                      {"/a/${B}/c", "${B}"},
                                                      {"/a/$(POD)", "$(POD)"},
                                                      {"/a$/b-$C_1.d", "$C_1"},
                                                      {"a/${B", "${B"},
                                                      {"./~/x", ""},
                                                      {"/a/b~", ""},
                                                      {"/share$/a$", ""},
                                                      {"", ""}};
  for (const auto& [path, part] : rows) {
    EXPECT_EQ(FindUnexpandedPart(path), part) << path;
    EXPECT_EQ(FindPathWarning(path).has_value(), *part != '\0') << path;
  }
}

TEST(PathWarning, OtherValuesCountOnlyAsUrlsOfFilesAndSockets) {
  EXPECT_FALSE(FindPathWarning("$SYS/keys", /*is_path=*/false));
  EXPECT_FALSE(FindPathWarning("unix:///run/a", /*is_path=*/false));
  for (const char* const url : {"unix://~/a", "unixs://$RUN/a", "unix:~/a", "file://~/a"})
    EXPECT_TRUE(FindPathWarning(url, /*is_path=*/false)) << url;
}

TEST(PathWarning, RecognizesTheNamesOfPathOptions) {
  for (const char* const name :
       {"dir", "node.data_dir", "wal-dir", "peer_ca_file", "to", "base-config", "dest-cacert"})
    EXPECT_TRUE(IsPathName(name)) << name;
  for (const char* const name : {"prefix", "password", "profile", "to-prefix", "file_bytes", ""})
    EXPECT_FALSE(IsPathName(name)) << name;
}

}  // namespace
}  // namespace keyway
