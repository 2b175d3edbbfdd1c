# SPDX-License-Identifier: Apache-2.0
add_library(keyway_times STATIC time_file.cc time_keeper.cc time_map.cc)
target_link_libraries(keyway_times PUBLIC keyway_base keyway_sdk)
keyway_test(NAME times_test SOURCES times_test.cc LIBS keyway_times)
