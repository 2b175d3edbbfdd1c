# SPDX-License-Identifier: Apache-2.0
add_library(keyway_watch STATIC catch_up.cc event_store.cc give_out.cc interval_index.cc key_filter.cc
  progress_followers.cc progress_requests.cc resume_point.cc slice.cc watch_hub.cc watch_registry.cc)
target_include_directories(keyway_watch PUBLIC ${CMAKE_SOURCE_DIR})
target_link_libraries(keyway_watch PUBLIC keyway_options keyway_base keyway_mvcc
  absl::btree absl::flat_hash_map absl::flat_hash_set absl::hash absl::inlined_vector absl::strings)
keyway_test(NAME watch_test LONG watch_hub_model_test.cc
  SOURCES interval_index_test.cc previous_values_test.cc progress_followers_test.cc slices_test.cc
    watch_hub_model_test.cc watch_hub_test.cc
  LIBS keyway_watch)
