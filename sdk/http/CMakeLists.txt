# SPDX-License-Identifier: Apache-2.0
find_package(CURL REQUIRED)  # Only the headers are used: curl.h loads the library at run time.

add_library(keyway_http STATIC curl.cc url.cc client.cc)
target_include_directories(keyway_http PUBLIC ${CMAKE_CURRENT_SOURCE_DIR}/.. ${CURL_INCLUDE_DIRS})
target_link_libraries(keyway_http PUBLIC keyway_options ${CMAKE_DL_LIBS})
