# SPDX-License-Identifier: Apache-2.0
add_library(keyway_etcd_file INTERFACE)
target_include_directories(keyway_etcd_file INTERFACE ${CMAKE_CURRENT_SOURCE_DIR})
target_link_libraries(keyway_etcd_file INTERFACE keyway_sdk keyway_text)
keyway_test(NAME etcd_file_test LONG bbolt_test.cc SOURCES backup_encoder_test.cc bbolt_test.cc etcd_file_test.cc
  LIBS keyway_etcd_file)
