# SPDX-License-Identifier: Apache-2.0
add_library(keyway_mvcc STATIC
  compaction.cc index_leaf.cc index_node.cc index_segment.cc item.cc key_index.cc key_index_counts.cc key_index_tree.cc
  lease_leaves.cc mvcc.cc obsolete_records.cc range_reader.cc range_scan.cc recent_changes.cc record.cc
  late_ranges.cc record_cache.cc revoke_run.cc run_records.cc txn_check.cc txn_plan.cc txn_run.cc txn_visits.cc
  version_lists.cc)
target_link_libraries(keyway_mvcc PUBLIC keyway_base absl::btree absl::flat_hash_map absl::flat_hash_set
  absl::inlined_vector absl::hash)

keyway_test(NAME mvcc_test LONG mvcc_model_test.cc
  SOURCES key_index_model_test.cc key_index_test.cc mvcc_model_test.cc mvcc_test.cc record_cache_test.cc record_test.cc
    obsolete_records_test.cc slices_test.cc txn_check_test.cc version_lists_test.cc
  LIBS keyway_mvcc)

add_executable(mvcc_bench EXCLUDE_FROM_ALL testing/mvcc_bench.cc)
target_link_libraries(mvcc_bench PRIVATE keyway_mvcc)
