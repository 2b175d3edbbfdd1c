# SPDX-License-Identifier: Apache-2.0
# Rules about the whole tree: who may include whom, and what a plugin's file looks like from outside.
find_package(Python3 COMPONENTS Interpreter)
if(Python3_FOUND)
  keyway_add_test(NAME arch_includes
    COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/includes_test.py ${CMAKE_SOURCE_DIR})
  keyway_add_test(NAME arch_sizes
    COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/sizes_test.py ${CMAKE_SOURCE_DIR})
  set_tests_properties(arch_includes arch_sizes PROPERTIES LABELS lint)
  if(NOT KEYWAY_INSTRUMENTED)
    if(NOT CMAKE_BUILD_TYPE STREQUAL "Debug")
      keyway_add_test(NAME arch_hardening
        COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/hardening_test.py ${CMAKE_BINARY_DIR})
    endif()
    keyway_add_test(NAME arch_plugins
      COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/plugins_test.py ${KEYWAY_PLUGIN_DIR})
    keyway_add_test(NAME arch_rows CONFIGURATIONS Slow
      COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/rows_test.py ${CMAKE_SOURCE_DIR} ${CMAKE_CXX_COMPILER})
  endif()
endif()
