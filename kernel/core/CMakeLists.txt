# SPDX-License-Identifier: Apache-2.0
add_library(keyway_core STATIC
  append_pacer.cc core.cc core_lead.cc core_life.cc core_peers.cc node.cc published_state.cc threads.cc)
target_link_libraries(keyway_core PUBLIC keyway_api)
keyway_test(NAME core_test
  SOURCES append_pacer_test.cc core_test.cc incoming_frames_test.cc lanes_test.cc longest_turn_test.cc node_test.cc
          watch_calls_test.cc
  LIBS keyway_core)
