# SPDX-License-Identifier: Apache-2.0
add_library(keyway_replica STATIC
  background_budget.cc core_metrics.cc rare_metrics.cc recovery.cc self.cc settings.cc
  log/disk_stall.cc log/log_lane.cc log/log_owner.cc log/log_recovery.cc log/log_retention.cc log/log_writer.cc
  store/checkpointer.cc store/compacted_sweep.cc store/compaction.cc store/index_checkpoint_format.cc
  store/index_checkpoint_reader.cc store/index_checkpoint_writer.cc store/meta_table.cc
  snapshot/restored_state.cc snapshot/snapshot.cc snapshot/snapshot_installer.cc snapshot/snapshot_sender.cc
  snapshot/record_meter.cc snapshot/snapshot_installer_base.cc snapshot/snapshot_progress.cc snapshot/staged_snapshot.cc
  peers/peer_port.cc peers/peer_wire.cc peers/peers.cc
  membership/cluster_probe.cc membership/discovery.cc membership/discovery_wire.cc membership/farewells.cc
  membership/fence.cc membership/incarnations.cc membership/joining.cc membership/judge.cc membership/roster.cc
  membership/bootstrap_rule.cc membership/safe_stop.cc
  integrity/damage.cc integrity/digest_marks.cc integrity/scrub.cc integrity/scrub_turns.cc)
target_link_libraries(keyway_replica PUBLIC keyway_engine keyway_raft)
keyway_test(NAME replica_test LONG store/index_checkpoint_test.cc SOURCES
  background_budget_test.cc recovery_test.cc self_test.cc
  log/disk_stall_test.cc log/kept_entries_test.cc log/log_retention_test.cc
  store/checkpointer_test.cc store/compaction_test.cc store/history_hold_test.cc store/index_checkpoint_test.cc
  snapshot/snapshot_transfer_test.cc
  peers/acquaintance_test.cc peers/peer_wire_test.cc peers/peers_test.cc
  membership/bootstrap_rule_test.cc
  store/space_recovery_test.cc
  membership/discovery_wire_test.cc membership/joining_test.cc membership/judge_test.cc membership/roster_test.cc
  integrity/damage_test.cc integrity/scrub_test.cc integrity/scrub_turns_test.cc log/log_lane_test.cc
  LIBS keyway_replica)
