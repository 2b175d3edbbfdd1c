# SPDX-License-Identifier: Apache-2.0
add_library(keyway_sim STATIC
  cluster.cc cluster_clients.cc cluster_draws.cc cluster_faults.cc cluster_mishaps.cc cluster_operator.cc draws.cc raft_checker.cc script.cc run_seed.cc sim_disk.cc
  sim_log.cc sim_network.cc sim_node.cc sim_store.cc swarm.cc cluster_releases.cc version_checker.cc auto_world.cc
  cluster_settings.cc cluster_sites.cc sim_settings.cc)
# It sees the plugin and the kernel, which have names in common that no other program sees together.
set_source_files_properties(sim_log.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
target_link_libraries(keyway_sim PUBLIC keyway_sim_history keyway_offline keyway_core log-segmented_static)

add_executable(keyway-sim allocator.cc main.cc)
target_link_libraries(keyway-sim PRIVATE keyway_sim)

keyway_test(NAME sim_log_damage_test SLOW SOURCES log_damage_test.cc LIBS keyway_sim TIMEOUT 300)
keyway_test(NAME sim_abi_failure_test SLOW SOURCES abi_failure_test.cc LIBS keyway_sim TIMEOUT 300)
keyway_test(NAME sim_link_graphs_test SLOW SOURCES link_graphs_test.cc LIBS keyway_sim TIMEOUT 300)
keyway_test(NAME sim_damaged_snapshot_test SLOW SOURCES damaged_snapshot_test.cc LIBS keyway_sim)
keyway_test(NAME sim_caller_test SLOW SOURCES caller_test.cc LIBS keyway_sim)
keyway_test(NAME sim_users_test SLOW SOURCES users_test.cc LIBS keyway_sim)
keyway_test(NAME sim_hash_test SLOW SOURCES hash_test.cc LIBS keyway_sim)
keyway_test(NAME sim_compaction_test SLOW SOURCES compaction_test.cc LIBS keyway_sim)
keyway_test(NAME sim_install_test SLOW SOURCES install_test.cc log_retention_test.cc index_restart_test.cc
  LIBS keyway_sim TIMEOUT 300)
keyway_test(NAME sim_apply_test SLOW SOURCES apply_test.cc LIBS keyway_sim)
keyway_test(NAME sim_half_applied_test SLOW SOURCES half_applied_test.cc LIBS keyway_sim)
keyway_test(NAME sim_reads_test SLOW SOURCES reads_test.cc read_replica_test.cc LIBS keyway_sim)
keyway_test(NAME sim_membership_test SLOW SOURCES membership_test.cc site_test.cc auto_state_test.cc two_clusters_test.cc LIBS keyway_sim)
keyway_test(NAME sim_failover_test SLOW SOURCES failover_test.cc LIBS keyway_sim TIMEOUT 300)
keyway_test(NAME sim_stranger_test SLOW SOURCES stranger_test.cc LIBS keyway_sim)
keyway_test(NAME sim_slowness_test SLOW SOURCES slowness_test.cc LIBS keyway_sim)
keyway_test(NAME sim_old_copy_test SLOW SOURCES old_copy_test.cc LIBS keyway_sim)
keyway_test(NAME sim_engine_damage_test SLOW SOURCES engine_damage_test.cc LIBS keyway_sim TIMEOUT 300)
keyway_test(NAME sim_upgrade_test SLOW SOURCES upgrade_test.cc settings_test.cc quota_test.cc LIBS keyway_sim)
keyway_test(NAME sim_alone_test SLOW SOURCES alone_test.cc LIBS keyway_offline keyway_sim TIMEOUT 300)

# A fixed set of seeds; some of them twice, for the same trace.
add_test(NAME sim_seeds COMMAND keyway-sim --seeds 1..20)
add_test(NAME sim_more_seeds CONFIGURATIONS Slow COMMAND keyway-sim --seeds 21..120)
add_test(NAME sim_same_trace CONFIGURATIONS Slow COMMAND keyway-sim --seeds 121..130 --twice)
# And in two processes, whose addresses differ.
add_test(NAME sim_same_trace_of_processes CONFIGURATIONS Slow COMMAND bash -c
  "run() { '$<TARGET_FILE:keyway-sim>' --seeds 131..136 --verbose | grep -o '^seed.* hash [0-9a-f]*'; }; a=$(run); b=$(run); test -n \"$a\" -a \"$a\" = \"$b\"")
set_tests_properties(sim_seeds sim_more_seeds sim_same_trace sim_same_trace_of_processes PROPERTIES LABELS sim TIMEOUT 300)
set_tests_properties(sim_log_damage_test sim_engine_damage_test sim_damaged_snapshot_test sim_membership_test
  sim_apply_test sim_hash_test sim_compaction_test sim_install_test sim_old_copy_test sim_stranger_test sim_abi_failure_test
  sim_link_graphs_test sim_slowness_test sim_alone_test sim_caller_test sim_users_test
  sim_failover_test sim_half_applied_test sim_reads_test sim_upgrade_test PROPERTIES LABELS sim)
