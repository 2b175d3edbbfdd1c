# SPDX-License-Identifier: Apache-2.0
find_library(KEYWAY_ROCKSDB_LIBRARY rocksdb REQUIRED)
keyway_plugin(NAME storage-rocksdb
  SOURCES plugin.cc open.cc write.cc read.cc jobs.cc merge_pace.cc environment.cc cold_merges.cc rebuild.cc ingest.cc
  LIBS keyway_layout ${KEYWAY_ROCKSDB_LIBRARY})

keyway_test(NAME storage_rocksdb_test DISK
  SOURCES engine_test.cc LIBS storage-rocksdb_static)
if(KEYWAY_TESTS)
  # These cases write the most data, so they run in the slow tier.
  set(large *.ADefragmentationDoesNotFillTheDisk:*.AMergeOfTablesThatNobodyReadsDoesNotFillThePageCache)
  keyway_add_test(NAME storage_rocksdb_test_large CONFIGURATIONS Slow COMMAND storage_rocksdb_test --gtest_filter=${large}
    --gtest_output=xml:${CMAKE_BINARY_DIR}/test-reports/storage_rocksdb_test_large.xml)
  get_test_property(storage_rocksdb_test ENVIRONMENT environment)
  set_tests_properties(storage_rocksdb_test_large PROPERTIES TIMEOUT 600 ENVIRONMENT "${environment}")
  set_property(TEST storage_rocksdb_test APPEND PROPERTY ENVIRONMENT GTEST_FILTER=-${large})
endif()
