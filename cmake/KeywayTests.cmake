# SPDX-License-Identifier: Apache-2.0
# GoogleTest programs, in two tiers. `all` builds the quick tier and `ctest` runs it. The target `slow-tests` builds the
# rest, and `ctest -C Slow` runs both tiers. CI leaves out the tests with the label `release`, and `release-tests` builds them.

# Parsing these headers takes longer than compiling a typical test file, so all tests share one precompiled copy.
set(KEYWAY_TEST_HEADERS <gtest/gtest.h> <algorithm> <atomic> <chrono> <condition_variable> <deque> <filesystem>
  <fstream> <functional> <map> <mutex> <optional> <random> <span> <thread> <unordered_map> <variant>)

add_custom_target(slow-tests)
add_custom_target(release-tests)

keyway_find_missing(missing gtest gmock)
if(KEYWAY_TESTS AND missing)
  set_property(GLOBAL APPEND_STRING PROPERTY KEYWAY_LEFT_OUT "The test suite is left out. It needs ${missing}.\n")
  set(KEYWAY_TESTS OFF)
endif()
if(KEYWAY_TESTS)
  enable_testing()
  file(CONFIGURE OUTPUT test_headers.cc CONTENT "int main() { return 0; }\n")
  add_executable(keyway_test_headers EXCLUDE_FROM_ALL ${CMAKE_BINARY_DIR}/test_headers.cc)
  set_target_properties(keyway_test_headers PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)
  target_link_libraries(keyway_test_headers PRIVATE keyway_options GTest::gtest Threads::Threads)
  target_precompile_headers(keyway_test_headers PRIVATE ${KEYWAY_TEST_HEADERS})
  keyway_compile_quickly(keyway_test_headers)
endif()

# keyway_slow_targets(TARGET...): builds these targets with `slow-tests` instead of `all`.
function(keyway_slow_targets)
  set_target_properties(${ARGN} PROPERTIES EXCLUDE_FROM_ALL ON)
  add_dependencies(slow-tests ${ARGN})
endfunction()

# keyway_test(NAME raft_test [SLOW] [TIMED] [TIMEOUT seconds] SOURCES ... LIBS ...): one GoogleTest program, run by ctest.
# TIMED adds a second run for `make bench-checks`, in which the variable KEYWAY_TIMED enables assertions on durations.
function(keyway_test)
  cmake_parse_arguments(T "SLOW;TIMED" "NAME;TIMEOUT" "SOURCES;LIBS" ${ARGN})
  if(NOT KEYWAY_TESTS)
    return()
  endif()
  add_executable(${T_NAME} ${T_SOURCES})
  target_link_libraries(${T_NAME} PRIVATE keyway_options ${T_LIBS} GTest::gtest_main Threads::Threads)
  set_target_properties(${T_NAME} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)
  keyway_compile_quickly(${T_NAME})
  if(NOT T_SOURCES MATCHES "\\.c(;|$)")
    target_precompile_headers(${T_NAME} REUSE_FROM keyway_test_headers)
  endif()

  # run.py reads the report to find skipped tests, which ctest counts as passed.
  set(command COMMAND ${T_NAME} --gtest_output=xml:${CMAKE_BINARY_DIR}/test-reports/${T_NAME}.xml)
  if(T_SLOW)
    keyway_slow_targets(${T_NAME})
    add_test(NAME ${T_NAME} CONFIGURATIONS Slow ${command})
  else()
    add_test(NAME ${T_NAME} ${command})
  endif()
  if(T_TIMED)
    add_test(NAME ${T_NAME}_timed CONFIGURATIONS Timed COMMAND ${T_NAME})
    set_tests_properties(${T_NAME}_timed PROPERTIES ENVIRONMENT KEYWAY_TIMED=1 LABELS timed)
  endif()
  if(NOT T_TIMEOUT)
    set(T_TIMEOUT 300)
  endif()
  if(KEYWAY_SANITIZE)
    math(EXPR T_TIMEOUT "8 * ${T_TIMEOUT}")
  endif()
  set_tests_properties(${T_NAME} PROPERTIES TIMEOUT ${T_TIMEOUT}
    ENVIRONMENT "LSAN_OPTIONS=suppressions=${CMAKE_SOURCE_DIR}/tests/sanitizers/lsan.supp")
endfunction()
