// SPDX-License-Identifier: Apache-2.0
#include "host/live/edited_options.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace keyway {
namespace {

NamedOption MakeEditedEntry(const char* section, const char* key, const char* value,
                            OptionSource source = OptionSource::kFile) {
  NamedOption entry;
  entry.section = section;
  entry.option.key = key;
  entry.option.values = {value};
  entry.source = source;
  return entry;
}

TEST(EditedOptions, ListsChangedAddedAndRemovedOptionsAlsoIfTheyAreLive) {
  OptionTable running = {MakeEditedEntry("limits", "txn_ops_max", "1"),
                         MakeEditedEntry("cache", "bytes", "1"),
                         MakeEditedEntry("node", "name", "a \"b\"\n")};
  running[0].liveness = Liveness::kCluster;
  const OptionTable next = {MakeEditedEntry("limits", "txn_ops_max", "2"), running[2],
                            MakeEditedEntry("backup", "to", "/backups")};

  EXPECT_EQ(ListEditedOptions(running, EncodeOptions(next)),
            (std::vector<std::string>{"limits.txn_ops_max", "cache.bytes", "backup.to"}));
  EXPECT_TRUE(ListEditedOptions(running, EncodeOptions(running)).empty());
}

TEST(EditedOptions, IgnoresDefaultsFlagsAndTheOptionsOfABootstrap) {
  const OptionTable running = {MakeEditedEntry("cache", "bytes", "1", OptionSource::kDefault),
                               MakeEditedEntry("node", "log_level", "debug", OptionSource::kFlag),
                               MakeEditedEntry("cluster", "state", "new")};
  const OptionTable next = {MakeEditedEntry("cache", "bytes", "2", OptionSource::kDefault),
                            MakeEditedEntry("node", "log_level", "info"),
                            MakeEditedEntry("cluster", "state", "existing"),
                            MakeEditedEntry("cluster", "members.d", "http://d:2380")};

  EXPECT_TRUE(ListEditedOptions(running, EncodeOptions(next)).empty());
}

TEST(EditedOptions, IgnoresOtherTexts) {
  const OptionTable running = {MakeEditedEntry("cache", "bytes", "1")};
  for (const char* const text : {"", "[cache]\nbytes = 2\n", "options-1", "options-1 cache bytes set 9 2"})
    EXPECT_TRUE(ListEditedOptions(running, text).empty()) << text;
}

}  // namespace
}  // namespace keyway
