# SPDX-License-Identifier: Apache-2.0
add_library(keyway_auth STATIC access.cc coding.cc key_set.cc rights_walk.cc users.cc)
target_include_directories(keyway_auth PUBLIC ${CMAKE_SOURCE_DIR})
target_link_libraries(keyway_auth PUBLIC keyway_options keyway_base)
keyway_test(NAME auth_test SOURCES access_test.cc users_test.cc LIBS keyway_auth)
