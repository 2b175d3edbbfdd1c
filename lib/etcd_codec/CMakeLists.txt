# SPDX-License-Identifier: Apache-2.0
add_library(keyway_etcd_codec STATIC codec/decode.cc)
target_include_directories(keyway_etcd_codec PUBLIC ${CMAKE_CURRENT_SOURCE_DIR})
target_link_libraries(keyway_etcd_codec PUBLIC keyway_options keyway_sdk)
