# SPDX-License-Identifier: Apache-2.0
add_library(keyway_sim_history STATIC
  convert.cc describe.cc generator.cc json_lines.cc lease_checker.cc model.cc order.cc search_checker.cc
  search_histories.cc strict_checker.cc time_sweep.cc watch_checker.cc watchers.cc workload.cc)
target_link_libraries(keyway_sim_history PUBLIC keyway_options keyway_mvcc)

# The world of the tests: a store that is right, and defects to put into what it gives.
add_library(keyway_sim_history_world STATIC EXCLUDE_FROM_ALL mutations.cc mutations_of_watches.cc
  test_world.cc)
target_link_libraries(keyway_sim_history_world PUBLIC keyway_sim_history keyway_lease keyway_watch)

keyway_test(NAME sim_history_test SLOW LABELS sim SOURCES checkers_test.cc mutations_test.cc strict_checker_test.cc
  LIBS keyway_sim_history_world TIMEOUT 1200)

add_executable(keyway-sim-histories export_main.cc)
target_link_libraries(keyway-sim-histories PRIVATE keyway_sim_history_world)
keyway_slow_targets(keyway-sim-histories)

add_executable(sim_history_bench EXCLUDE_FROM_ALL history_bench.cc)
target_link_libraries(sim_history_bench PRIVATE keyway_sim_history)
