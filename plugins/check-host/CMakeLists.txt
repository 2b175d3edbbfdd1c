# SPDX-License-Identifier: Apache-2.0
keyway_plugin(NAME check-host
  SOURCES plugin.cc instance_check.cc verdict.cc call_stack.cc crash.cc poison.cc pending.cc watchdog.cc
    store_shadow.cc checked_store.cc checked_log.cc checked_transport.cc checked_identity.cc checked_host.cc
    checked_admission.cc checked_http.cc reply_copy.cc left_threads.cc
  LIBS absl::strings)
# Every checked call uses its thread-locals: a fixed place costs no call of the loader.
set_source_files_properties(call_stack.cc verdict.cc PROPERTIES COMPILE_OPTIONS -ftls-model=initial-exec)

foreach(test store_check_test log_check_test host_check_test)
  keyway_test(NAME ${test} SOURCES ${test}.cc LIBS check-host_static)
endforeach()
keyway_test(NAME rules_test SOURCES rules_test.cc LIBS check-host_static)
if(TARGET rules_test)
  target_compile_definitions(rules_test PRIVATE KEYWAY_SOURCE_DIR="${CMAKE_SOURCE_DIR}")
endif()
# No false alarm.
if(TARGET storage-lmdb)
  keyway_test(NAME real_plugins_check_test SOURCES real_plugins_test.cc
    LIBS check-host_static storage-lmdb_static log-segmented_static)
endif()
