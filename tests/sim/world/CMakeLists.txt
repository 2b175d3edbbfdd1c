# SPDX-License-Identifier: Apache-2.0
add_library(keyway_sim STATIC
  cluster.cc cluster_clients.cc cluster_draws.cc cluster_faults.cc cluster_mishaps.cc cluster_operator.cc draws.cc raft_checker.cc script.cc run_seed.cc sim_disk.cc
  sim_log.cc sim_network.cc sim_node.cc sim_store.cc swarm.cc cluster_releases.cc version_checker.cc auto_world.cc
  cluster_settings.cc cluster_sites.cc sim_settings.cc cluster_reads.cc read_checker.cc)
# It sees the plugin and the kernel, which have names in common that no other program sees together.
set_source_files_properties(sim_log.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
target_link_libraries(keyway_sim PUBLIC keyway_sim_history keyway_offline keyway_policy keyway_core log-segmented_static)

add_executable(keyway-sim allocator.cc main.cc)
target_link_libraries(keyway-sim PRIVATE keyway_sim)

set_source_files_properties(log_damage_test.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)  # As for sim_log.cc.
keyway_test(NAME sim_test SLOW LABELS sim
  SOURCES abi_failure_test.cc alone_test.cc apply_test.cc auto_state_test.cc caller_test.cc compaction_test.cc
    damaged_snapshot_test.cc engine_damage_test.cc failover_test.cc half_applied_test.cc hash_test.cc
    impaired_test.cc index_restart_test.cc install_test.cc link_graphs_test.cc log_damage_test.cc log_retention_test.cc
    lost_connections_test.cc membership_test.cc old_copy_test.cc quota_test.cc read_replica_test.cc reads_test.cc settings_test.cc site_test.cc
    slowness_test.cc stranger_test.cc two_clusters_test.cc upgrade_test.cc users_test.cc round_trips_test.cc
    read_faults_test.cc catch_up_faults_test.cc shortcut_faults_test.cc closed_prefix_test.cc restore_test.cc
    incremental_snapshot_test.cc
  LIBS keyway_sim)

# A fixed set of seeds; some of them twice, for the same trace.
keyway_add_test(NAME sim_seeds COMMAND keyway-sim --seeds 1..10)
keyway_add_test(NAME sim_more_seeds CONFIGURATIONS Slow COMMAND keyway-sim --seeds 11..120)
keyway_add_test(NAME sim_same_trace CONFIGURATIONS Slow COMMAND keyway-sim --seeds 121..130 --twice)
# And in two processes, whose addresses differ.
keyway_add_test(NAME sim_same_trace_of_processes CONFIGURATIONS Slow COMMAND bash -c
  "run() { '$<TARGET_FILE:keyway-sim>' --seeds 131..136 --verbose | grep -o '^seed.* hash [0-9a-f]*'; }; a=$(run); b=$(run); test -n \"$a\" -a \"$a\" = \"$b\"")
# The checkers must accept frequent read errors in 1174, slow scans in 5421, and a disk call that still hangs in 6308.
keyway_add_test(NAME sim_excused_seeds COMMAND bash -ec
  "for seed in 1174 5421 6308; do '$<TARGET_FILE:keyway-sim>' --seed $seed; done")
set_tests_properties(sim_seeds sim_more_seeds sim_same_trace sim_same_trace_of_processes sim_excused_seeds
  PROPERTIES LABELS sim TIMEOUT 1200)
