# SPDX-License-Identifier: Apache-2.0
# GoogleTest programs, in two tiers. `all` builds the quick tier and `ctest` runs it. The target `slow-tests` builds the
# rest, and `ctest -C Slow` runs both tiers. CI leaves out the tests with the label `release`, and `release-tests` builds them.

# Parsing these headers takes longer than compiling a typical test file, so all tests share one precompiled copy.
set(KEYWAY_TEST_HEADERS <gtest/gtest.h> ${KEYWAY_COMMON_HEADERS} <filesystem> <fstream> <random>)

add_custom_target(slow-tests)
add_custom_target(release-tests)

# keyway_test_code(TARGET): the compile options of tests and their libraries. Only the sanitizers need their line tables.
function(keyway_test_code NAME)
  keyway_compile_quickly(${NAME})
  target_compile_options(${NAME} PRIVATE -fPIC $<$<AND:${KEYWAY_OPTIMIZED},$<STREQUAL:${KEYWAY_SANITIZE},>>:-g0>)
  target_link_libraries(${NAME} PRIVATE keyway_options absl::config GTest::gtest Threads::Threads)
  get_target_property(sources ${NAME} SOURCES)
  if(NOT NAME STREQUAL "keyway_test_headers" AND NOT sources MATCHES "\\.c(;|$)")
    target_precompile_headers(${NAME} REUSE_FROM keyway_test_headers)
  endif()
endfunction()

keyway_find_missing(missing gtest gmock)
if(KEYWAY_TESTS AND missing)
  set_property(GLOBAL APPEND_STRING PROPERTY KEYWAY_LEFT_OUT "The test suite is left out. It needs ${missing}.\n")
  set(KEYWAY_TESTS OFF)
endif()
if(KEYWAY_TESTS)
  enable_testing()
  keyway_header_set(keyway_test_headers ${KEYWAY_TEST_HEADERS} ${KEYWAY_ABSEIL_HEADERS})
  keyway_test_code(keyway_test_headers)
  add_library(keyway_test_main STATIC EXCLUDE_FROM_ALL tests/runner/gtest_main.cc)
  target_link_libraries(keyway_test_main PUBLIC GTest::gtest PRIVATE keyway_options)
  keyway_test_code(keyway_test_main)
endif()

# keyway_slow_targets(TARGET...): builds these targets with `slow-tests` instead of `all`.
function(keyway_slow_targets)
  set_target_properties(${ARGN} PROPERTIES EXCLUDE_FROM_ALL ON)
  add_dependencies(slow-tests ${ARGN})
endfunction()

# keyway_add_test(NAME name [CONFIGURATIONS ...] COMMAND ...): add_test() that also records the test's CPU time.
function(keyway_add_test)
  cmake_parse_arguments(PARSE_ARGV 0 T "" "NAME;WORKING_DIRECTORY" "CONFIGURATIONS;COMMAND")
  list(GET T_COMMAND 0 program)
  if(TARGET ${program})
    string(REGEX REPLACE "^[^;]+(.*)" "$<TARGET_FILE:${program}>\\1" T_COMMAND "${T_COMMAND}")
  endif()
  set(options)
  foreach(option CONFIGURATIONS WORKING_DIRECTORY)
    if(T_${option})
      list(APPEND options ${option} ${T_${option}})
    endif()
  endforeach()
  add_test(NAME ${T_NAME} ${options} COMMAND ${CMAKE_SOURCE_DIR}/tests/runner/record_cpu.sh
    ${CMAKE_BINARY_DIR}/test-reports/${T_NAME}.cpu ${T_COMMAND})
endfunction()

# tests/run.py points TMPDIR at a memory file system. This variable restores it for a test whose subject is the disk.
set(KEYWAY_TEST_ON_DISK TMPDIR=/tmp)

# keyway_test(NAME raft_test [SLOW] [DISK] [TIMED ...] [LONG ...] [TIMEOUT seconds] [LABELS ...] SOURCES ... LIBS ...): one GoogleTest
# program. A folder should have only one, because a unity batch cannot span programs. ctest runs each *_test.cc in a
# process of its own: raft_log_test.cc as `raft_test.raft_log`, and the only such file of a program under the program's name.
# The TIMED files run again in `make bench-checks`, and the LONG files in the slow tier. See tests/runner/run_mode.h.
function(keyway_test)
  cmake_parse_arguments(T "SLOW;DISK" "NAME;TIMEOUT" "TIMED;LONG;LABELS;SOURCES;LIBS" ${ARGN})
  if(NOT KEYWAY_TESTS)
    return()
  endif()
  add_executable(${T_NAME} ${T_SOURCES})
  target_link_libraries(${T_NAME} PRIVATE keyway_options ${T_LIBS} keyway_test_main Threads::Threads)
  set_target_properties(${T_NAME} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)
  target_include_directories(${T_NAME} PRIVATE ${CMAKE_SOURCE_DIR})
  keyway_test_code(${T_NAME})
  set(tier)
  if(T_SLOW)
    keyway_slow_targets(${T_NAME})
    set(tier CONFIGURATIONS Slow)
  endif()
  if(NOT T_TIMEOUT)
    set(T_TIMEOUT 1200)  # It only ends a test that hangs.
  endif()
  if(KEYWAY_INSTRUMENTED)
    math(EXPR T_TIMEOUT "8 * ${T_TIMEOUT}")
  endif()

  list(FILTER T_SOURCES INCLUDE REGEX "_test\\.cc$")
  list(LENGTH T_SOURCES file_count)
  foreach(source ${T_SOURCES})
    set(name ${T_NAME})
    set(environment LSAN_OPTIONS=suppressions=${CMAKE_SOURCE_DIR}/tests/sanitizers/lsan.supp)
    if(T_DISK)
      list(APPEND environment ${KEYWAY_TEST_ON_DISK})
    endif()
    if(file_count GREATER 1)
      string(REGEX REPLACE "^(\\.\\./)+|_test\\.cc$" "" suffix ${source})
      string(REPLACE / . name ${T_NAME}.${suffix})
      cmake_path(ABSOLUTE_PATH source NORMALIZE OUTPUT_VARIABLE path)
      cmake_path(RELATIVE_PATH path BASE_DIRECTORY ${CMAKE_SOURCE_DIR})
      list(APPEND environment KEYWAY_TEST_FILE=${path})
    endif()
    # run.py reads the report to find skipped tests, which ctest counts as passed.
    keyway_add_test(NAME ${name} ${tier} COMMAND ${T_NAME} --gtest_output=xml:${CMAKE_BINARY_DIR}/test-reports/${name}.xml)
    set_tests_properties(${name} PROPERTIES TIMEOUT ${T_TIMEOUT} LABELS "${T_LABELS}" ENVIRONMENT "${environment}")
    if(source IN_LIST T_LONG)
      keyway_add_test(NAME ${name}_long CONFIGURATIONS Slow COMMAND ${T_NAME})
      set_tests_properties(${name}_long PROPERTIES TIMEOUT ${T_TIMEOUT} ENVIRONMENT "${environment};KEYWAY_LONG=1")
    endif()
    if(source IN_LIST T_TIMED)
      keyway_add_test(NAME ${name}_timed CONFIGURATIONS Timed COMMAND ${T_NAME})
      set_tests_properties(${name}_timed PROPERTIES ENVIRONMENT "${environment};KEYWAY_TIMED=1" LABELS timed)
    endif()
  endforeach()
endfunction()
