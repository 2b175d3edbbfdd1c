# SPDX-License-Identifier: Apache-2.0
# Compile options and the functions that define programs and plugins.

set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)
set(CMAKE_C_STANDARD 23)
set(CMAKE_C_STANDARD_REQUIRED ON)
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
set(CMAKE_CXX_VISIBILITY_PRESET hidden)
set(CMAKE_VISIBILITY_INLINES_HIDDEN ON)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)
set(KEYWAY_PLUGIN_DIR ${CMAKE_BINARY_DIR}/lib/keyway/plugins)

if(NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE RelWithDebInfo)
endif()
# With the code that the sanitizers and the coverage counters add, -O2 takes very long.
set(optimization -O2)
if(KEYWAY_SANITIZE OR KEYWAY_COVERAGE)
  set(KEYWAY_INSTRUMENTED ON)
  set(optimization -O1)
endif()
set(CMAKE_CXX_FLAGS_RELWITHDEBINFO "${optimization} -g1 -DNDEBUG")
set(CMAKE_C_FLAGS_RELWITHDEBINFO "${optimization} -g1 -DNDEBUG")

add_link_options(-Wl,--build-id)  # It matches a crash trace or a profile with its symbol file.

# The hardening applies to every target. tests/arch/hardening_test.py checks the shipped files.
add_compile_definitions(_GLIBCXX_ASSERTIONS)
add_compile_options(-fstack-protector-strong -fstack-clash-protection)
add_link_options(-Wl,-z,relro -Wl,-z,now -Wl,-z,noexecstack)
if(CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64")
  add_compile_options(-fcf-protection=full)
elseif(CMAKE_SYSTEM_PROCESSOR STREQUAL "aarch64")
  add_compile_options(-mbranch-protection=standard)
endif()
if(NOT KEYWAY_INSTRUMENTED)  # The sanitizers do not intercept the fortified functions.
  add_compile_options("$<$<NOT:$<CONFIG:Debug>>:-U_FORTIFY_SOURCE;-D_FORTIFY_SOURCE=2>")
endif()

include(${CMAKE_SOURCE_DIR}/sdk/cmake/keyway-plugin.cmake)
add_compile_definitions(${KEYWAY_REQUIRED_DEFINITIONS})

if(KEYWAY_COVERAGE)
  # Relocated counters live in a mapped file, so they survive the `kill -9` with which many tests end a node.
  add_compile_options(-fprofile-instr-generate -fcoverage-mapping "SHELL:-mllvm -runtime-counter-relocation" -g0)
  add_link_options(-fprofile-instr-generate)
endif()

add_library(keyway_options INTERFACE)
target_compile_options(keyway_options INTERFACE -Wall -Wextra -Wno-missing-field-initializers
  $<$<BOOL:${KEYWAY_WERROR}>:-Werror>)
# Debian's Abseil includes <ciso646>, which has a #warning since C++20.
target_compile_options(keyway_options INTERFACE $<$<COMPILE_LANGUAGE:CXX>:-Wno-cpp>)
if(KEYWAY_SANITIZE STREQUAL "address")
  target_compile_options(keyway_options INTERFACE -fsanitize=address,undefined -fno-sanitize-recover=undefined
    # With these gcc takes no function's address for a constant, and tables of functions are checked at compile time.
    -fno-sanitize=null,nonnull-attribute,returns-nonnull-attribute
    -fno-omit-frame-pointer
    $<$<CXX_COMPILER_ID:GNU>:-Wno-maybe-uninitialized>)  # gcc has false alarms in instrumented code.
  target_link_options(keyway_options INTERFACE -fsanitize=address,undefined)
  # The sources test the macro that gcc defines.
  target_compile_definitions(keyway_options INTERFACE $<$<CXX_COMPILER_ID:Clang>:__SANITIZE_ADDRESS__=1>)
elseif(KEYWAY_SANITIZE STREQUAL "thread")
  target_compile_options(keyway_options INTERFACE -fsanitize=thread -Wno-tsan)
  target_link_options(keyway_options INTERFACE -fsanitize=thread)
endif()

# For programs: a distribution has its libraries beside them. The old tag (DT_RPATH) holds for what these libraries and
# the plugins need in turn, too, so that they are taken as their makers built them.
# The Debian packages can be installed separately, so each has the compiler's runtime libraries in ../runtime/PROGRAM.
function(keyway_relocatable NAME)
  target_link_options(${NAME} PRIVATE -Wl,--disable-new-dtags)
  set_target_properties(${NAME} PROPERTIES BUILD_RPATH "$ORIGIN/../lib;$ORIGIN/../runtime/${NAME}")
endfunction()

# For programs that do. A sanitizer calls the crypt_r() that it finds at the start: that of a plugin comes too late.
function(keyway_loads_plugins NAME)
  if(KEYWAY_SANITIZE)
    target_link_options(${NAME} PRIVATE -Wl,--no-as-needed,-lcrypt,--as-needed)
  endif()
endfunction()

# The C ABI headers: all that a plugin and the kernel share.
add_library(keyway_sdk INTERFACE)
target_include_directories(keyway_sdk INTERFACE ${CMAKE_SOURCE_DIR}/sdk/include ${CMAKE_SOURCE_DIR}/sdk/cpp)

# keyway_plugin(NAME storage-lmdb [LIGHT] SOURCES ... [COLD_SOURCES ...] LIBS ...): the loadable plugin, and `NAME_static`
# for static linking and for tests (entry: kw_plugin_entry_<name with underscores>). Both use the objects of
# `NAME_objects`. LIGHT selects keyway_optimize_lightly(), and COLD_SOURCES get keyway_compile_quickly().
function(keyway_plugin)
  cmake_parse_arguments(P "LIGHT" "NAME" "SOURCES;COLD_SOURCES;LIBS" ${ARGN})
  string(REPLACE "-" "_" identifier ${P_NAME})
  add_library(${P_NAME}_objects OBJECT ${P_SOURCES})
  set(parts ${P_NAME}_objects)
  if(P_LIGHT)
    keyway_optimize_lightly(${P_NAME}_objects)
  endif()
  if(P_COLD_SOURCES)
    add_library(${P_NAME}_cold OBJECT ${P_COLD_SOURCES})
    keyway_compile_quickly(${P_NAME}_cold)
    list(APPEND parts ${P_NAME}_cold)  # The linker keeps the first copy of an inline function, which is the optimized one.
  endif()
  set(objects)
  foreach(part ${parts})
    target_compile_definitions(${part} PRIVATE KW_STATIC_PLUGINS)
    target_link_libraries(${part} PRIVATE keyway_options keyway_sdk ${P_LIBS} Threads::Threads)
    list(APPEND objects $<TARGET_OBJECTS:${part}>)
  endforeach()
  file(CONFIGURE OUTPUT exported_entry.cc CONTENT [[
#include "keyway/abi.h"
extern "C" const kw_entry* kw_plugin_entry_@identifier@(void);
KW_PLUGIN_ENTRY(@identifier@) { return kw_plugin_entry_@identifier@(); }
]] @ONLY)
  add_library(${P_NAME} MODULE ${CMAKE_CURRENT_BINARY_DIR}/exported_entry.cc ${objects})
  target_link_libraries(${P_NAME} PRIVATE keyway_options keyway_sdk ${P_LIBS} Threads::Threads)
  set(script ${CMAKE_SOURCE_DIR}/cmake/plugin.version)
  target_link_options(${P_NAME} PRIVATE -Wl,--version-script=${script} $<$<STREQUAL:${KEYWAY_SANITIZE},>:-Wl,-z,defs>)
  set_target_properties(${P_NAME} PROPERTIES PREFIX "" LIBRARY_OUTPUT_DIRECTORY ${KEYWAY_PLUGIN_DIR}
    LINK_DEPENDS ${script})
  set_property(GLOBAL APPEND PROPERTY KEYWAY_PLUGINS ${P_NAME})
  add_library(${P_NAME}_static STATIC EXCLUDE_FROM_ALL ${objects})
  target_link_libraries(${P_NAME}_static PUBLIC keyway_options keyway_sdk ${P_LIBS} Threads::Threads)
  keyway_close_plugin(${P_NAME} kw_plugin_entry_${identifier})
  if(TARGET keywayd-static AND P_NAME IN_LIST KEYWAY_STATIC_PLUGINS)
    add_dependencies(keywayd-static ${P_NAME}_closed)
    target_link_libraries(keywayd-static PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/${P_NAME}_closed.a ${P_LIBS})
  endif()
endfunction()

# NAME_closed.a, for a program that has the plugin in it. Of its names only the entry stays visible, as in a library: the
# kernel and the helpers for plugins have classes of the same name.
function(keyway_close_plugin NAME ENTRY)
  set(archive ${CMAKE_CURRENT_BINARY_DIR}/${NAME}_closed.a)
  # Those that are unique in a process (STB_GNU_UNIQUE, `u`) would stay visible if they were not weak. Only they: of a
  # library whose names are all weak the linker thinks that nobody needs it.
  add_custom_command(OUTPUT ${archive} DEPENDS ${NAME}_static VERBATIM
    COMMAND ${CMAKE_LINKER} -r --force-group-allocation --whole-archive $<TARGET_FILE:${NAME}_static> -o ${NAME}.o
    COMMAND sh -c "'${CMAKE_NM}' ${NAME}.o | sed -n 's/.* u //p' >${NAME}.unique"
    COMMAND ${CMAKE_OBJCOPY} --weaken-symbols=${NAME}.unique ${NAME}.o
    COMMAND ${CMAKE_OBJCOPY} --keep-global-symbol=${ENTRY} ${NAME}.o
    COMMAND ${CMAKE_AR} rcs ${archive} ${NAME}.o)
  add_custom_target(${NAME}_closed DEPENDS ${archive})
endfunction()
