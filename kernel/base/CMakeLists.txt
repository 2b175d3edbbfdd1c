# SPDX-License-Identifier: Apache-2.0
add_library(keyway_base STATIC bytes.cc failure.cc log.cc metrics.cc reply.cc reply_reaper.cc sha256.cc)
target_include_directories(keyway_base PUBLIC ${CMAKE_SOURCE_DIR})
target_link_libraries(keyway_base PUBLIC absl::inlined_vector keyway_options keyway_release keyway_sdk)
keyway_test(NAME log_metrics_test SOURCES check_test.cc failure_test.cc log_metrics_test.cc reply_reaper_test.cc
  sha256_test.cc
  LIBS keyway_base)
