# SPDX-License-Identifier: Apache-2.0
add_library(keyway_layout INTERFACE)
target_include_directories(keyway_layout INTERFACE ${CMAKE_CURRENT_SOURCE_DIR}/..)
target_link_libraries(keyway_layout INTERFACE keyway_sdk)
keyway_test(NAME layout_test SOURCES layout_test.cc LIBS keyway_layout)
