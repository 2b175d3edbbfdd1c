# SPDX-License-Identifier: Apache-2.0
add_library(keyway_process STATIC runtime.cc scratch_file.cc)
target_include_directories(keyway_process PUBLIC ${CMAKE_CURRENT_SOURCE_DIR}/..)
target_link_libraries(keyway_process PRIVATE keyway_options Threads::Threads)
keyway_compile_quickly(keyway_process)
