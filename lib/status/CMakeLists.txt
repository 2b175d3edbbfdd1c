# SPDX-License-Identifier: Apache-2.0
add_library(keyway_status INTERFACE)
target_include_directories(keyway_status INTERFACE ${CMAKE_CURRENT_SOURCE_DIR}/..)
target_link_libraries(keyway_status INTERFACE absl::status absl::statusor)
keyway_test(NAME status_test SOURCES propagate_test.cc LIBS keyway_status)
