# SPDX-License-Identifier: Apache-2.0
add_library(keyway_supervision STATIC call_stack.cc disk_waits.cc faults.cc watchdog.cc)
target_include_directories(keyway_supervision PUBLIC ${CMAKE_CURRENT_SOURCE_DIR}/..)
target_link_libraries(keyway_supervision PUBLIC keyway_options keyway_sdk Threads::Threads)
keyway_optimize_lightly(keyway_supervision)
keyway_test(NAME supervision_test SOURCES watchdog_test.cc LIBS keyway_supervision)
