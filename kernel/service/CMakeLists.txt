# SPDX-License-Identifier: Apache-2.0
add_library(keyway_service STATIC
  answer.cc commands.cc lease_requests.cc service.cc
  admission/admission.cc admission/contention.cc admission/intake.cc admission/touches.cc
  availability/availability.cc availability/impairment_detector.cc
  write/applier.cc write/apply_read_ahead.cc write/forwarded.cc write/own_proposals.cc write/proposals.cc
  read/read_queue.cc read/reads.cc read/watches.cc
  cluster/cluster_upgrade.cc cluster/join_requests.cc cluster/member_changes.cc
  cluster/leader_priority.cc cluster/failover_requests.cc cluster/restore_verbs.cc cluster/rule_changes.cc cluster/rule_verbs.cc
  maintenance/alarms.cc maintenance/etcd_hash.cc maintenance/hashes.cc
  maintenance/maintenance.cc maintenance/snapshot_chunk.cc maintenance/snapshots.cc
  users/initial_auth.cc users/user_requests.cc
  telemetry/service_metrics.cc telemetry/trails.cc
  verbs.cc)  # It must not share a unity batch with commands.cc, which has functions of the same names.
target_link_libraries(keyway_service PUBLIC keyway_replica keyway_watch absl::flat_hash_map absl::strings)
keyway_test(NAME service_test SOURCES
  answer_test.cc commands_test.cc lease_requests_test.cc service_test.cc
  admission/contention_test.cc admission/fair_queue_test.cc admission/intake_test.cc
  availability/impairment_detector_test.cc availability/unconfirmed_test.cc
  read/reads_test.cc
  write/applier_test.cc write/forwarded_ids_test.cc write/own_proposals_test.cc write/proposals_test.cc
  maintenance/alarms_test.cc maintenance/maintenance_test.cc
  maintenance/snapshots_test.cc
  users/users_test.cc early_digest_test.cc
  LIBS keyway_service)
