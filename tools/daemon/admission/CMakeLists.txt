# SPDX-License-Identifier: Apache-2.0
add_library(keyway_admission STATIC delay_queues.cc ranking.cc request_cost.cc)
target_link_libraries(keyway_admission PUBLIC keyway_base keyway_sdk absl::strings)
keyway_test(NAME admission_test SOURCES delay_queues_test.cc ranking_test.cc LIBS keyway_admission)
