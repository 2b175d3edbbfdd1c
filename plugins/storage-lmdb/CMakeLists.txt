# SPDX-License-Identifier: Apache-2.0
find_library(KEYWAY_LMDB_LIBRARY lmdb REQUIRED)
keyway_plugin(NAME storage-lmdb
  SOURCES plugin.cc open.cc write.cc read.cc reclaim.cc repair.cc file_check.cc map_guard.cc prefetcher.cc
          leaf_finder.cc rewrite.cc scanned_pages.cc memory_lock.cc
  LIBS keyway_layout keyway_resources ${KEYWAY_LMDB_LIBRARY})

keyway_test(NAME storage_lmdb_test DISK
  SOURCES engine_test.cc LIBS storage-lmdb_static)
