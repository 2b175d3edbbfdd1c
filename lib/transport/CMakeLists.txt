# SPDX-License-Identifier: Apache-2.0
add_library(keyway_transport INTERFACE)
target_include_directories(keyway_transport INTERFACE ${CMAKE_CURRENT_SOURCE_DIR}/..)
target_link_libraries(keyway_transport INTERFACE keyway_sdk)
