# SPDX-License-Identifier: Apache-2.0
foreach(library slow_disk failing_io lost_writes no_name_server no_threads shifted_clock)
  add_library(${library} SHARED preload/${library}.c)
  target_link_libraries(${library} PRIVATE ${CMAKE_DL_LIBS})
  set_target_properties(${library} PROPERTIES PREFIX "" C_VISIBILITY_PRESET default
                        LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)
endforeach()
