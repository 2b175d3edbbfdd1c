# SPDX-License-Identifier: Apache-2.0
add_library(keyway_offline STATIC loss_counter.cc offline_recovery.cc)
target_link_libraries(keyway_offline PUBLIC keyway_core)
keyway_test(NAME offline_test SOURCES offline_recovery_test.cc store_format_test.cc LIBS keyway_offline)
