# SPDX-License-Identifier: Apache-2.0
keyway_plugin(NAME console SOURCES plugin.cc LIBS keyway_console)
