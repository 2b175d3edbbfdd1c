# SPDX-License-Identifier: Apache-2.0
find_library(KEYWAY_CARES_LIBRARY cares REQUIRED)
add_library(keyway_http_server STATIC http_server.cc)
target_include_directories(keyway_http_server PUBLIC ${CMAKE_CURRENT_SOURCE_DIR}/..)
target_link_libraries(keyway_http_server PUBLIC keyway_options absl::status
  PRIVATE keyway_sdk Threads::Threads ${KEYWAY_CARES_LIBRARY})
keyway_optimize_lightly(keyway_http_server)
keyway_test(NAME http_server_test SOURCES http_server_test.cc LIBS keyway_http_server keyway_sdk)
