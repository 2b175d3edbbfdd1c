# SPDX-License-Identifier: Apache-2.0
find_package(nlohmann_json REQUIRED)

keyway_plugin(NAME backup SOURCES plugin.cc chain_reader.cc schedule.cc snapshot_file.cc continuous/context.cc
  continuous/continuous_backup.cc continuous/full_backup.cc continuous/hold_keeper.cc continuous/lag_meter.cc
  continuous/state_table.cc continuous/step_reader.cc continuous/upkeep.cc continuous/upkeep_plan.cc continuous/uploader.cc
  LIBS keyway_backup nlohmann_json::nlohmann_json)
target_include_directories(backup_objects PRIVATE ${CMAKE_CURRENT_SOURCE_DIR})

keyway_test(NAME backup_plugin_test SOURCES backup_plugin_test.cc continuous/continuous_plugin_test.cc LIBS backup_static)
