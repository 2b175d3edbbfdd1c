# SPDX-License-Identifier: Apache-2.0
keyway_test(NAME sdk_cpp_test SOURCES journal_test.cc url_test.cc handover_test.cc helpers_test.cc
  api_test.cc text_file_test.cc plugin_in_c.c LIBS keyway_sdk)
set_source_files_properties(plugin_in_c.c PROPERTIES COMPILE_OPTIONS -pedantic)
