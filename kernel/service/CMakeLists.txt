# SPDX-License-Identifier: Apache-2.0
add_library(keyway_service STATIC
  admission.cc alarms.cc answer.cc applier.cc apply_read_ahead.cc auto_compaction.cc autopilot.cc commands.cc forwarded.cc
  etcd_hash.cc hashes.cc intake.cc lease_requests.cc maintenance.cc member_changes.cc observers.cc own_proposals.cc
  proposals.cc read_queue.cc reads.cc service.cc service_metrics.cc snapshot_chunk.cc snapshots.cc
  browse.cc member_reports.cc report_json.cc
  cluster_upgrade.cc touches.cc trails.cc user_requests.cc verbs.cc watches.cc)
target_sources(keyway_service PRIVATE initial_auth.cc join_requests.cc)
target_link_libraries(keyway_service PUBLIC keyway_replica keyway_watch absl::flat_hash_map absl::strings)
keyway_test(NAME service_test
  SOURCES alarms_test.cc answer_test.cc applier_test.cc auto_compaction_test.cc autopilot_test.cc commands_test.cc
          fair_queue_test.cc forwarded_ids_test.cc intake_test.cc lease_requests_test.cc maintenance_test.cc
          proposals_test.cc service_test.cc snapshots_test.cc trails_test.cc users_test.cc
  LIBS keyway_service)
