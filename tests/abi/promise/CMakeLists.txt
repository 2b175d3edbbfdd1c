# SPDX-License-Identifier: Apache-2.0
# The ABI's layout, checked by the compiler in every build, and each header on its own, as pedantic C and C++ of each
# standard that plugins may use.
add_library(keyway_abi_layout OBJECT layout_test.c)
target_link_libraries(keyway_abi_layout PRIVATE keyway_options keyway_sdk)
target_compile_options(keyway_abi_layout PRIVATE -pedantic)

set(c_sources)
set(cxx_sources)
file(GLOB headers RELATIVE ${CMAKE_SOURCE_DIR}/sdk/include CONFIGURE_DEPENDS
  ${CMAKE_SOURCE_DIR}/sdk/include/keyway/*.h)
foreach(header IN LISTS headers)
  get_filename_component(name ${header} NAME_WE)
  set(text "#include <${header}>\n#include <${header}>\nextern int keyway_header_${name};\nint keyway_header_${name} = 1;\n")
  file(CONFIGURE OUTPUT ${CMAKE_CURRENT_BINARY_DIR}/${name}.c CONTENT "${text}" @ONLY)
  file(CONFIGURE OUTPUT ${CMAKE_CURRENT_BINARY_DIR}/${name}.cc CONTENT "${text}" @ONLY)
  list(APPEND c_sources ${CMAKE_CURRENT_BINARY_DIR}/${name}.c)
  list(APPEND cxx_sources ${CMAKE_CURRENT_BINARY_DIR}/${name}.cc)
endforeach()
foreach(standard 11 17 23)
  add_library(keyway_abi_headers_c${standard} OBJECT ${c_sources})
  target_compile_options(keyway_abi_headers_c${standard} PRIVATE -pedantic -Wpadded -Wstrict-prototypes)
  set_target_properties(keyway_abi_headers_c${standard} PROPERTIES C_STANDARD ${standard})
endforeach()
foreach(standard 17 20 23)
  add_library(keyway_abi_headers_cxx${standard} OBJECT ${cxx_sources})
  target_compile_options(keyway_abi_headers_cxx${standard} PRIVATE -pedantic)
  set_target_properties(keyway_abi_headers_cxx${standard} PROPERTIES CXX_STANDARD ${standard})
endforeach()
foreach(language c11 c17 c23 cxx17 cxx20 cxx23)
  target_link_libraries(keyway_abi_headers_${language} PRIVATE keyway_options keyway_sdk)
  set_target_properties(keyway_abi_headers_${language} PROPERTIES UNITY_BUILD OFF)
endforeach()

if(KEYWAY_TESTS)
  find_package(Python3 COMPONENTS Interpreter)
  if(Python3_FOUND)
    keyway_add_test(NAME abi_layout_is_complete
      COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/make_layout_test.py --check)
    keyway_add_test(NAME abi_history_is_complete
      COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/sdk_history.py check)
    # What was built with the headers of a release goes on working: docs/extend/abi-stability.md.
    keyway_add_test(NAME abi_keeps_its_promise CONFIGURATIONS Slow
      COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/promise.py)
    keyway_add_test(NAME abi_breaks_are_named CONFIGURATIONS Slow
      COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/promise_test.py)
  endif()
endif()
