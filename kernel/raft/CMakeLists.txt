# SPDX-License-Identifier: Apache-2.0
add_library(keyway_raft STATIC
  progress.cc raft.cc raft_election.cc raft_log.cc raft_membership.cc raft_read.cc
  raft_replication.cc raft_shortcuts.cc wire.cc)
target_link_libraries(keyway_raft PUBLIC keyway_base absl::inlined_vector)

keyway_test(NAME raft_test LONG raft_cluster_test.cc raft_election_test.cc raft_removal_test.cc raft_walk_test.cc
  SOURCES testing/cluster_harness.cc progress_test.cc raft_cluster_test.cc raft_election_test.cc raft_golden_test.cc
    raft_log_test.cc raft_read_test.cc raft_removal_test.cc raft_replication_test.cc raft_test.cc wire_test.cc
    raft_shortcuts_test.cc raft_walk_test.cc testing/explored_history_test.cc testing/explored_member_test.cc
    testing/raft_invariants.cc
  LIBS keyway_raft keyway_raft_explorer)
if(TARGET raft_test)
  target_compile_definitions(raft_test PRIVATE KEYWAY_RAFT_SOURCES="${CMAKE_CURRENT_SOURCE_DIR}")

  # The search visits millions of states, so it is optimized like the product.
  add_library(keyway_raft_explorer STATIC EXCLUDE_FROM_ALL testing/explored_fingerprint.cc testing/explored_history.cc
    testing/explored_member.cc testing/explored_steps.cc testing/explorer.cc testing/explorer_walk.cc)
  target_link_libraries(keyway_raft_explorer PUBLIC keyway_raft absl::flat_hash_map absl::strings)
  keyway_test(NAME raft_explorer_test SLOW SOURCES raft_explorer_test.cc LIBS keyway_raft_explorer)
  keyway_test(NAME raft_explorer_large_test SLOW LABELS release SOURCES raft_explorer_large_test.cc LIBS keyway_raft_explorer)
endif()
