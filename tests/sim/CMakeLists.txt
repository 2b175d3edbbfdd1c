# SPDX-License-Identifier: Apache-2.0
foreach(folder history world)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${folder}/CMakeLists.txt)
    add_subdirectory(${folder})
  endif()
endforeach()
keyway_optimize_lightly(keyway_sim keyway_sim_history keyway_sim_history_world keyway-sim)
keyway_share_headers(history world)
