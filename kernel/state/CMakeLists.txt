# SPDX-License-Identifier: Apache-2.0
add_library(keyway_state STATIC closed_prefixes.cc closure.cc history.cc key_prefix.cc proposal.cc quota_check.cc quotas.cc
  restore_steps.cc restore_target.cc rules.cc state.cc store_format.cc tables.cc upkeep.cc)
target_link_libraries(keyway_state PUBLIC keyway_auth keyway_base keyway_lease keyway_member keyway_mvcc
  absl::strings)
keyway_test(NAME state_test SOURCES closed_prefixes_test.cc history_test.cc proposal_test.cc quota_check_test.cc restore_steps_test.cc rules_test.cc state_digest_test.cc state_test.cc upkeep_test.cc LIBS keyway_state)
