# SPDX-License-Identifier: Apache-2.0
add_library(keyway_backup_read STATIC backup_catalog.cc backup_file.cc backup_keys.cc backup_search.cc backup_state.cc
  chain_choice.cc chain_dates.cc history_catalog.cc history_list.cc live_keys.cc point_in_time.cc prefix_copy.cc
  process_keys.cc record_spool.cc remote_backup.cc restore_records.cc backup_outline.cc)
target_link_libraries(keyway_backup_read PUBLIC keyway_backup keyway_doctor keyway_etcd_messages keyway_go_syntax
  keyway_release absl::flat_hash_map absl::flat_hash_set absl::hash absl::statusor absl::strings Threads::Threads)
set_target_properties(keyway_backup_read PROPERTIES UNITY_BUILD_BATCH_SIZE 0)
keyway_test(NAME backup_read_test SOURCES backup_file_test.cc backup_outline_test.cc chain_choice_test.cc live_keys_test.cc
  point_in_time_test.cc prefix_copy_test.cc LIBS keyway_backup_read)
