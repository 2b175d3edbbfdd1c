# SPDX-License-Identifier: Apache-2.0
add_library(keyway_replica STATIC
  compacted_sweep.cc index_checkpoint_format.cc index_checkpoint_reader.cc index_checkpoint_writer.cc
  checkpointer.cc compaction.cc core_metrics.cc damage.cc digest_marks.cc disk_stall.cc farewells.cc
  incarnations.cc joining.cc log_lane.cc log_owner.cc log_recovery.cc log_retention.cc log_writer.cc meta_table.cc
  peer_port.cc peer_wire.cc peers.cc rare_metrics.cc recovery.cc restored_state.cc roster.cc scrub.cc
  self.cc settings.cc snapshot.cc snapshot_installer.cc snapshot_sender.cc state_import.cc
  cluster_probe.cc discovery.cc discovery_wire.cc safe_stop.cc)
target_link_libraries(keyway_replica PUBLIC keyway_engine keyway_raft)
keyway_test(NAME replica_test SOURCES
  discovery_wire_test.cc
  acquaintance_test.cc checkpointer_test.cc compaction_test.cc damage_test.cc disk_stall_test.cc joining_test.cc
  kept_entries_test.cc log_retention_test.cc peer_wire_test.cc peers_test.cc recovery_test.cc roster_test.cc self_test.cc
  index_checkpoint_test.cc snapshot_transfer_test.cc state_import_test.cc
  LIBS keyway_replica)
