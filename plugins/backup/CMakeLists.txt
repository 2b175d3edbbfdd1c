# SPDX-License-Identifier: Apache-2.0
keyway_plugin(NAME backup SOURCES plugin.cc chain_reader.cc schedule.cc snapshot_file.cc LIBS keyway_backup)

keyway_test(NAME backup_plugin_test SOURCES backup_plugin_test.cc LIBS backup_static)
