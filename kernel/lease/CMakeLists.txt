# SPDX-License-Identifier: Apache-2.0
add_library(keyway_lease STATIC lease_table.cc)
target_include_directories(keyway_lease PUBLIC ${CMAKE_SOURCE_DIR})
target_link_libraries(keyway_lease PUBLIC keyway_options keyway_base absl::btree absl::flat_hash_map)
keyway_test(NAME lease_table_test TIMED lease_table_test.cc SOURCES lease_table_test.cc LIBS keyway_lease keyway_mvcc)
