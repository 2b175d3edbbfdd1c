# SPDX-License-Identifier: Apache-2.0
keyway_plugin(NAME console LIGHT SOURCES plugin.cc LIBS keyway_console)
