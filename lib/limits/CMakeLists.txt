# SPDX-License-Identifier: Apache-2.0
add_library(keyway_limits STATIC rule.cc)
target_include_directories(keyway_limits PUBLIC ${CMAKE_CURRENT_SOURCE_DIR}/..)
target_link_libraries(keyway_limits PUBLIC keyway_options)
