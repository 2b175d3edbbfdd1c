# SPDX-License-Identifier: Apache-2.0
# The format versions and the gated features, which the kernel and the tools share. They are not part of the installed SDK.
add_library(keyway_release INTERFACE)
target_include_directories(keyway_release INTERFACE ${CMAKE_CURRENT_SOURCE_DIR})
target_link_libraries(keyway_release INTERFACE keyway_sdk)

# A new commit recompiles commit.cc alone and relinks the programs.
set(commit_file ${CMAKE_CURRENT_BINARY_DIR}/commit.cc)
add_custom_target(keyway_commit BYPRODUCTS ${commit_file} VERBATIM
  COMMAND ${CMAKE_COMMAND} -DSOURCE=${PROJECT_SOURCE_DIR} -DVERSION=${PROJECT_VERSION} -DOUTPUT=${commit_file}
          -P ${CMAKE_CURRENT_SOURCE_DIR}/write_commit.cmake)
add_library(keyway_build_info STATIC build_info.cc ${commit_file})
add_dependencies(keyway_build_info keyway_commit)
set_target_properties(keyway_build_info PROPERTIES UNITY_BUILD OFF DISABLE_PRECOMPILE_HEADERS ON)
target_link_libraries(keyway_build_info PUBLIC keyway_release PRIVATE keyway_options)
