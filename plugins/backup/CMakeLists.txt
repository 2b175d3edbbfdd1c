# SPDX-License-Identifier: Apache-2.0
find_package(nlohmann_json REQUIRED)

keyway_plugin(NAME backup SOURCES plugin.cc destination.cc continuous/chain_index.cc continuous/context.cc continuous/fork_watch.cc
  continuous/full_backup.cc continuous/hold_keeper.cc continuous/lag_meter.cc continuous/read_back.cc continuous/retention.cc
  continuous/state_table.cc continuous/step_reader.cc continuous/upkeep.cc continuous/uploader.cc continuous/witness.cc
  LIBS keyway_backup keyway_release nlohmann_json::nlohmann_json)
target_include_directories(backup_objects PRIVATE ${CMAKE_CURRENT_SOURCE_DIR})

keyway_test(NAME backup_plugin_test SOURCES backup_plugin_test.cc continuous/continuous_plugin_test.cc LIBS backup_static)
keyway_test(NAME backup_simulation_test SOURCES branch_simulation_test.cc simulation_test.cc LIBS backup_static keyway_backup_read)
keyway_test(NAME backup_long_simulation_test SLOW TIMEOUT 2400 SOURCES long_simulation_test.cc LIBS backup_static keyway_backup_read)
keyway_test(NAME backup_four_events_test SLOW LABELS release TIMEOUT 7200 SOURCES four_events_test.cc LIBS backup_static keyway_backup_read)
