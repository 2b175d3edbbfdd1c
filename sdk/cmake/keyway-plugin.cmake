# SPDX-License-Identifier: Apache-2.0
# The SDK's CMake interface. find_package(keyway) and FetchContent both load this file.

# The definitions that correctness needs. Keyway's own build, the target keyway::sdk and keyway.pc all use this list.
#
# A libstdc++ that was built for an old glibc, such as conda-forge's, times its waits by the wall clock. Setting that
# clock back would then stall every timer. The macro selects the monotonic clock, and needs the headers of glibc 2.30.
set(KEYWAY_REQUIRED_DEFINITIONS "")
get_property(keyway_languages GLOBAL PROPERTY ENABLED_LANGUAGES)
if("CXX" IN_LIST keyway_languages)
  include(CheckCXXSymbolExists)
  check_cxx_symbol_exists(pthread_cond_clockwait pthread.h KEYWAY_HAS_CLOCKWAIT)
endif()
# A project may enable C++ only after it has loaded this file. The macro has no effect on C.
if(KEYWAY_HAS_CLOCKWAIT OR NOT "CXX" IN_LIST keyway_languages)
  list(APPEND KEYWAY_REQUIRED_DEFINITIONS _GLIBCXX_USE_PTHREAD_COND_CLOCKWAIT=1)
endif()

# keyway_define_sdk(VERSION_SCRIPT INCLUDE_DIRECTORY...): defines the target keyway::sdk.
function(keyway_define_sdk script)
  if(NOT TARGET keyway::sdk)
    add_library(keyway::sdk INTERFACE IMPORTED GLOBAL)
    set_target_properties(keyway::sdk PROPERTIES INTERFACE_INCLUDE_DIRECTORIES "${ARGN}"
      INTERFACE_COMPILE_DEFINITIONS "${KEYWAY_REQUIRED_DEFINITIONS}" INTERFACE_KEYWAY_VERSION_SCRIPT "${script}")
  endif()
endfunction()

# keyway_add_plugin(NAME SOURCES a.cc ... [LIBRARIES x ...]): the plugin NAME.so, which exports its entry and nothing else.
# A symbol that no library has is an error here, not when a node loads it.
function(keyway_add_plugin name)
  cmake_parse_arguments(P "" "" "SOURCES;LIBRARIES" ${ARGN})
  if(NOT P_SOURCES OR P_UNPARSED_ARGUMENTS)
    message(FATAL_ERROR "keyway_add_plugin(NAME SOURCES a.cc ... [LIBRARIES x ...]): \"${name}\" was given ${ARGN}")
  endif()
  find_package(Threads REQUIRED)
  add_library(${name} MODULE ${P_SOURCES})
  target_link_libraries(${name} PRIVATE keyway::sdk ${P_LIBRARIES} Threads::Threads ${CMAKE_DL_LIBS})
  # In C a function of a table names even the parameters that it has no use for.
  target_compile_options(${name} PRIVATE -Wall -Wextra -Wno-missing-field-initializers
    $<$<COMPILE_LANGUAGE:C>:-Wno-unused-parameter> "$<$<CONFIG:>:-O2;-g>")
  get_target_property(script keyway::sdk INTERFACE_KEYWAY_VERSION_SCRIPT)
  target_link_options(${name} PRIVATE "LINKER:--version-script=${script}" LINKER:-z,defs LINKER:--build-id)
  set_target_properties(${name} PROPERTIES PREFIX "" LINK_DEPENDS "${script}"
    C_STANDARD 11 CXX_STANDARD 20 CXX_STANDARD_REQUIRED ON C_VISIBILITY_PRESET hidden CXX_VISIBILITY_PRESET hidden)
endfunction()
