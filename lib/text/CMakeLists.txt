# SPDX-License-Identifier: Apache-2.0
add_library(keyway_text INTERFACE)
target_include_directories(keyway_text INTERFACE ${CMAKE_CURRENT_SOURCE_DIR}/..)
target_link_libraries(keyway_text INTERFACE keyway_sdk)
keyway_test(NAME text_test SOURCES ambiguous_value_test.cc quote_json_test.cc host_port_test.cc path_warning_test.cc
  LIBS keyway_text)
