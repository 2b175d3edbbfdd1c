# SPDX-License-Identifier: Apache-2.0
# One library for each plugin kind; the defect is an option. Only for tests, never installed.
set(kinds storage journal log transport auth login api metrics backup)
if(NOT KEYWAY_INSTRUMENTED) # The system's LevelDB is not instrumented.
  find_library(LEVELDB_LIBRARY leveldb)
endif()
if(LEVELDB_LIBRARY)
  list(APPEND kinds leveldb)
endif()
foreach(kind ${kinds})
  add_library(mutant-${kind} MODULE ${kind}.cc)
  target_link_libraries(mutant-${kind} PRIVATE keyway_options keyway_sdk Threads::Threads ${CMAKE_DL_LIBS})
  target_link_options(mutant-${kind} PRIVATE -Wl,--version-script=${CMAKE_SOURCE_DIR}/cmake/plugin.version)
  keyway_compile_quickly(mutant-${kind})
  set_target_properties(mutant-${kind} PROPERTIES PREFIX ""
    LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests/mutants)
endforeach()
set(NAME template)
configure_file(${CMAKE_SOURCE_DIR}/sdk/templates/storage/cpp/@NAME@.cc storage_template.inc @ONLY)
target_include_directories(mutant-journal SYSTEM PRIVATE ${CMAKE_CURRENT_BINARY_DIR})
if(LEVELDB_LIBRARY)
  target_link_libraries(mutant-leveldb PRIVATE ${LEVELDB_LIBRARY})
  target_compile_options(mutant-leveldb PRIVATE -fno-rtti) # LevelDB has no type information for subclasses to use.
endif()

find_package(Python3 COMPONENTS Interpreter)
if(Python3_FOUND AND NOT KEYWAY_INSTRUMENTED)
  keyway_add_test(NAME mutants_plugins CONFIGURATIONS Slow COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/run.py
    $<TARGET_FILE:keyway-plugin-test> ${KEYWAY_PLUGIN_DIR} ${CMAKE_BINARY_DIR}/tests/mutants)
  set_tests_properties(mutants_plugins PROPERTIES LABELS release PROCESSORS 2 TIMEOUT 900 ENVIRONMENT ${KEYWAY_TEST_ON_DISK})
  # CI runs one mutant for each way in which the validator simulates a fault.
  if(LEVELDB_LIBRARY)
    keyway_add_test(NAME mutants_leveldb CONFIGURATIONS Slow COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/run.py
      $<TARGET_FILE:keyway-plugin-test> ${KEYWAY_PLUGIN_DIR} ${CMAKE_BINARY_DIR}/tests/mutants
      splits-at-100000-ops syncs-no-manifest verifies-no-checksums takes-a-read-error retries-a-failed-sync
      skips-syncs-beside ignores-a-short-write counts-deleted-data)
    set_tests_properties(mutants_leveldb PROPERTIES TIMEOUT 600 ENVIRONMENT ${KEYWAY_TEST_ON_DISK})
  endif()
endif()
