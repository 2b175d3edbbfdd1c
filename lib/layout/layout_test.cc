// SPDX-License-Identifier: Apache-2.0
#include <gtest/gtest.h>

#include "layout/engine_files.h"

namespace keyway::layout {
namespace {

// The names are spelled out here, because stored data depends on them.
TEST(EngineFiles, ShippedPluginsOwnOnlyTheirFiles) {
  for (const char* name :
       {"data.mdb", "data.mdb.new", "lock.mdb", "ENCRYPTED.new", "encrypted", "decrypted"}) {
    EXPECT_TRUE(IsWrittenByPlugin("/plugins/storage-lmdb.so", name)) << name;
  }
  for (const char* name : {"db", "db.rebuilding", "encrypting", "decrypting"}) {
    EXPECT_TRUE(IsWrittenByPlugin("storage-rocksdb", name)) << name;
  }
  for (const char* name :
       {"log-0000000000000001.seg", "log-1.seg.old", "spare.tmp", "KEPT.new", "CHECKPOINT"}) {
    EXPECT_TRUE(IsWrittenByPlugin("log-segmented", name)) << name;
  }
  for (const char* plugin : {"storage-lmdb", "storage-rocksdb", "log-segmented"}) {
    for (const char* name : {"backup.db", "db.bak", "log-notes.txt", "notes.tmp", "encrypted-backups"}) {
      EXPECT_FALSE(IsWrittenByPlugin(plugin, name)) << plugin << " " << name;
    }
  }
}

TEST(EngineFiles, ThirdPartyPluginOwnsItsWholeDirectory) {
  EXPECT_TRUE(IsWrittenByPlugin("org.example.kv", "backup.db"));
}

TEST(EngineFiles, OnlyCachesAndTemporaryFilesAreDisposable) {
  for (const char* name : {"CHECKPOINT", "CHECKPOINT.new", "spare.tmp"})
    EXPECT_TRUE(IsDisposableName(name)) << name;
  for (const char* name : {"CHECKPOINTS", "CHECKPOINT.bak", "notes.new", ".tmp", "KEPT"}) {
    EXPECT_FALSE(IsDisposableName(name)) << name;
  }
}

}  // namespace
}  // namespace keyway::layout
