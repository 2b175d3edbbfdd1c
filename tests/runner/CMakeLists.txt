# SPDX-License-Identifier: Apache-2.0
add_library(move_threads SHARED move_threads.c)
set_target_properties(move_threads PROPERTIES PREFIX "" C_VISIBILITY_PRESET default
                      LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)
if(KEYWAY_INSTRUMENTED)  # Python loads this library, and lacks the runtimes of the sanitizers and the counters.
  set_target_properties(move_threads PROPERTIES COMPILE_OPTIONS "" LINK_OPTIONS "")
endif()
