# SPDX-License-Identifier: Apache-2.0
keyway_plugin(NAME check-host
  SOURCES plugin.cc instance_check.cc verdict.cc crash.cc poison.cc pending.cc
    store_shadow.cc checked_store.cc checked_log.cc checked_transport.cc checked_identity.cc checked_host.cc
    checked_admission.cc checked_http.cc reply_copy.cc left_threads.cc
  LIBS keyway_layout keyway_supervision absl::strings)
# Every checked call uses its thread-locals: a fixed place costs no call of the loader.
set_source_files_properties(verdict.cc PROPERTIES COMPILE_OPTIONS -ftls-model=initial-exec)

set(test_sources host_check_test.cc left_threads_test.cc log_check_test.cc rules_test.cc store_check_test.cc)
set(test_libraries check-host_static)
if(TARGET storage-lmdb)  # The real plugins must cause no false alarm.
  list(APPEND test_sources real_plugins_test.cc)
  list(APPEND test_libraries storage-lmdb_static log-segmented_static)
endif()
keyway_test(NAME check_host_test SOURCES ${test_sources} LIBS ${test_libraries})
if(TARGET check_host_test)
  target_compile_definitions(check_host_test PRIVATE KEYWAY_SOURCE_DIR="${CMAKE_SOURCE_DIR}")
endif()
