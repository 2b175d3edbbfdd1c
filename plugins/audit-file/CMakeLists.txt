# SPDX-License-Identifier: Apache-2.0
keyway_plugin(NAME audit-file LIGHT SOURCES plugin.cc line.cc rotated_file.cc syslog_socket.cc)

keyway_test(NAME audit_file_test SOURCES audit_test.cc LIBS audit-file_static)
