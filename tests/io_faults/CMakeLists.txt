# SPDX-License-Identifier: Apache-2.0
keyway_test(NAME io_faults_test SOURCES data_swap_test.cc destination_test.cc log_test.cc member_start_test.cc
  LIBS failing_io keyway_data backup_static log-segmented_static)
# The tests themselves call nothing in failing_io.
target_link_options(io_faults_test PRIVATE -Wl,--no-as-needed)
# The kernel and the SDK have classes of the same names.
set_source_files_properties(member_start_test.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
