# SPDX-License-Identifier: Apache-2.0
# Everything that shortens the build: unity batches, optimization levels, precompiled headers and ccache.

set(KEYWAY_OPTIMIZED $<CONFIG:Release,RelWithDebInfo>)

# A batch parses its headers and instantiates their templates once. Its files see each other's anonymous namespaces, so
# the names in those must be unique in a library.
set(CMAKE_UNITY_BUILD ${KEYWAY_UNITY})
set(CMAKE_UNITY_BUILD_BATCH_SIZE 24)
set(CMAKE_UNITY_BUILD_RELOCATABLE ON)  # A batch names its files by relative paths, so clones can share its object.

# By default, gcc spends about 6 % of its time on collecting garbage. Now it starts to collect at 1 GiB.
add_compile_options($<$<COMPILE_LANG_AND_ID:CXX,GNU>:--param=ggc-min-heapsize=524288>)

find_program(KEYWAY_CCACHE ccache)
if(KEYWAY_CCACHE)
  # ccache does not cache a file that uses a precompiled header without the sloppiness. The other settings keep the path
  # of the source tree out of the objects and their keys, so that all clones on a machine share one cache.
  set(launcher env CCACHE_SLOPPINESS=pch_defines,time_macros,locale CCACHE_BASEDIR=${CMAKE_SOURCE_DIR} CCACHE_NOHASHDIR=1)
  if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
    # ccache cannot tell the compiler from the name c++. It would then tie each precompiled header, and so every object,
    # to the modification times of one clone.
    list(APPEND launcher CCACHE_COMPILERTYPE=gcc)
  endif()
  set(CMAKE_CXX_COMPILER_LAUNCHER ${launcher} ${KEYWAY_CCACHE})
  set(CMAKE_C_COMPILER_LAUNCHER ${CMAKE_CXX_COMPILER_LAUNCHER})
  file(RELATIVE_PATH source_from_build ${CMAKE_BINARY_DIR} ${CMAKE_SOURCE_DIR})
  add_compile_options(-fmacro-prefix-map=${CMAKE_SOURCE_DIR}/= -fmacro-prefix-map=${source_from_build}=)
  add_compile_options("$<$<COMPILE_LANG_AND_ID:CXX,Clang>:SHELL:-Xclang -fno-pch-timestamp>")
endif()

# The default is -O2. Every target with a loop over a store's records keeps it, and so does the main() of such a program,
# because the linker takes the first copy of an inline function.

# keyway_optimize_lightly(TARGET...): uses -O1, for background work and optional features.
function(keyway_optimize_lightly)
  foreach(target ${ARGN})
    target_compile_options(${target} PRIVATE $<${KEYWAY_OPTIMIZED}:-O1>)
    set_target_properties(${target} PROPERTIES KEYWAY_HEADERS keyway_headers_light)
  endforeach()
endfunction()

# keyway_compile_quickly(TARGET...): for tests, and code that runs at the start or once a second. gcc compiles
# faster with -Og than with -O0. clang does not, but _FORTIFY_SOURCE needs some optimization.
function(keyway_compile_quickly)
  set(options -Og $<$<CXX_COMPILER_ID:GNU>:-Wno-maybe-uninitialized>)
  if(KEYWAY_INSTRUMENTED AND CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
    set(options -O0)
  endif()
  foreach(target ${ARGN})
    target_compile_options(${target} PRIVATE "$<${KEYWAY_OPTIMIZED}:${options}>")
    set_target_properties(${target} PROPERTIES KEYWAY_HEADERS keyway_headers_quick)
  endforeach()
endfunction()

set(KEYWAY_COMMON_HEADERS <algorithm> <array> <atomic> <charconv> <chrono> <cmath> <condition_variable> <cstring> <deque>
  <functional> <map> <memory> <mutex> <optional> <set> <span> <sstream> <string> <thread> <unordered_map> <variant> <vector>)
set(KEYWAY_ABSEIL_HEADERS <absl/container/btree_map.h> <absl/container/btree_set.h> <absl/container/flat_hash_map.h>
  <absl/container/inlined_vector.h> <absl/functional/function_ref.h> <absl/status/statusor.h> <absl/strings/str_cat.h>)

# keyway_header_set(NAME HEADER...): precompiles headers for other targets, which must have the same compile options.
function(keyway_header_set NAME)
  file(CONFIGURE OUTPUT ${CMAKE_BINARY_DIR}/empty.cc CONTENT "")
  add_library(${NAME} OBJECT EXCLUDE_FROM_ALL ${CMAKE_BINARY_DIR}/empty.cc)
  target_link_libraries(${NAME} PRIVATE keyway_options Threads::Threads)
  target_precompile_headers(${NAME} PRIVATE ${ARGN})
endfunction()

# keyway_share_headers(DIRECTORY...): gives each C++ library in and below these directories the precompiled headers of its
# optimization level, unless it has its own. Call it after the last add_subdirectory().
function(keyway_share_headers)
  foreach(directory ${ARGN})
    get_directory_property(subdirectories DIRECTORY ${directory} SUBDIRECTORIES)
    keyway_share_headers(${subdirectories})
    get_directory_property(targets DIRECTORY ${directory} BUILDSYSTEM_TARGETS)
    foreach(target ${targets})
      foreach(property TYPE SOURCES PRECOMPILE_HEADERS PRECOMPILE_HEADERS_REUSE_FROM KEYWAY_HEADERS)
        get_target_property(${property} ${target} ${property})
      endforeach()
      if(NOT KEYWAY_HEADERS)
        set(KEYWAY_HEADERS keyway_headers_full)
      endif()
      if(TYPE MATCHES "STATIC|OBJECT" AND SOURCES MATCHES "\\.cc" AND NOT PRECOMPILE_HEADERS
          AND NOT PRECOMPILE_HEADERS_REUSE_FROM)
        set_property(TARGET ${target} APPEND PROPERTY LINK_LIBRARIES keyway_options Threads::Threads absl::config)
        target_precompile_headers(${target} REUSE_FROM ${KEYWAY_HEADERS})
      endif()
    endforeach()
  endforeach()
endfunction()

foreach(level full light quick)
  keyway_header_set(keyway_headers_${level} ${KEYWAY_COMMON_HEADERS} ${KEYWAY_ABSEIL_HEADERS})
  target_link_libraries(keyway_headers_${level} PRIVATE absl::config)
endforeach()
keyway_optimize_lightly(keyway_headers_light)
keyway_compile_quickly(keyway_headers_quick)
