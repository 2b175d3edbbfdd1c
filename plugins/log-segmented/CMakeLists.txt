# SPDX-License-Identifier: Apache-2.0
keyway_plugin(NAME log-segmented
  SOURCES plugin.cc log_store.cc recovery.cc salvage.cc kept.cc checkpoint.cc
          segment_pool.cc segment_format.cc posix_file_system.cc direct_appender.cc
  LIBS keyway_layout keyway_release)

keyway_test(NAME log_segmented_test DISK LONG log_store_test.cc
  SOURCES checkpoint_test.cc log_store_test.cc recovery_test.cc plugin_test.cc segment_sizer_test.cc
  LIBS log-segmented_static)
if(KEYWAY_TESTS)
  add_executable(log_bench EXCLUDE_FROM_ALL testing/log_bench.cc)
  target_include_directories(log_bench PRIVATE ${CMAKE_SOURCE_DIR})
  target_link_libraries(log_bench PRIVATE log-segmented_static)
endif()
