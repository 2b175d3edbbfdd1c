# SPDX-License-Identifier: Apache-2.0
if(KEYWAY_TESTS)
  find_package(Python3 COMPONENTS Interpreter)
  if(Python3_FOUND)
    keyway_add_test(NAME rust_layer_is_what_the_headers_say
      COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/make_sys.py --check)
  endif()
endif()
