# SPDX-License-Identifier: Apache-2.0
add_library(keyway_go_syntax STATIC values.cc)
target_include_directories(keyway_go_syntax PUBLIC ${CMAKE_CURRENT_SOURCE_DIR}/..)
target_link_libraries(keyway_go_syntax PUBLIC keyway_options)
