# SPDX-License-Identifier: Apache-2.0
# The lower bound is for projects that take only the SDK. Keyway's own build requires more below.
cmake_minimum_required(VERSION 3.25...4.4)
project(keyway VERSION 0.8.0 LANGUAGES C CXX)

# A project that adds Keyway with FetchContent or add_subdirectory() gets the SDK alone, which needs no library.
if(NOT PROJECT_IS_TOP_LEVEL)
  include(sdk/cmake/keyway-plugin.cmake)
  keyway_define_sdk("${PROJECT_SOURCE_DIR}/cmake/plugin.version"
    "${PROJECT_SOURCE_DIR}/sdk/include" "${PROJECT_SOURCE_DIR}/sdk/cpp")
  return()
endif()

cmake_minimum_required(VERSION 4.4)
if((CMAKE_CXX_COMPILER_ID STREQUAL "GNU" AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS 16) OR
    (CMAKE_CXX_COMPILER_ID STREQUAL "Clang" AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS 22))
  message(FATAL_ERROR "Keyway needs GCC 16 or Clang 22, but ${CMAKE_CXX_COMPILER} has version "
    "${CMAKE_CXX_COMPILER_VERSION}. Run `make clean`, and set CC and CXX to a newer compiler.")
endif()

option(KEYWAY_TESTS "Build the tests" ON)
option(KEYWAY_WERROR "Treat compiler warnings as errors" OFF)
option(KEYWAY_REQUIRE_ALL "Fail if a library is missing, instead of leaving out the components that use it" OFF)
option(KEYWAY_FUZZ "Build the libFuzzer targets; needs clang and KEYWAY_SANITIZE=address" OFF)
option(KEYWAY_COVERAGE "Count the lines and branches that run; needs clang" OFF)
option(KEYWAY_UNITY "Compile several files of a library together, which halves the build time" ON)
set(KEYWAY_STATIC_PLUGINS check-host storage-lmdb log-segmented transport-tcp auth-password api-etcd
  metrics-prometheus console rate-limit flight-recorder
  CACHE STRING "The plugins that are linked into keywayd-static")
set(KEYWAY_SANITIZE "" CACHE STRING "The sanitizer: empty, address (includes undefined) or thread")
set(KEYWAY_DEFAULT_PLUGINS check-host storage-lmdb log-segmented transport-tcp auth-password api-etcd
  metrics-prometheus console rate-limit flight-recorder)

list(APPEND CMAKE_MODULE_PATH ${CMAKE_CURRENT_SOURCE_DIR}/cmake)
include(KeywayDependencies)
include(KeywayTargets)
include(KeywayBuildTime)
include(KeywayTests)

add_subdirectory(sdk)
add_subdirectory(lib)
add_subdirectory(kernel)
add_subdirectory(host)
add_subdirectory(tools)
add_subdirectory(plugins)
if(KEYWAY_TESTS)
  keyway_component(tests NAME "The integration test suite"
    NEEDS openssl zlib protobuf protoc curl expat zstd json cli11 yaml pkgconfig nghttp2 cares crypt lmdb event)
endif()
keyway_share_headers(lib kernel host tools plugins)
include(KeywayInstall)
keyway_report_left_out()

# `node` is what `make run` needs, and `product` is everything that is shipped. `all` adds the quick tests.
add_custom_target(node)
add_custom_target(product)
get_property(plugins GLOBAL PROPERTY KEYWAY_PLUGINS)
foreach(target keywayd keyway-etcd keywayctl keyway-plugin-test sdk ${plugins})
  if(TARGET ${target})
    add_dependencies(product ${target})
  endif()
endforeach()
if(TARGET keywayctl)
  add_dependencies(node keywayctl)
endif()
foreach(target keywayd ${KEYWAY_DEFAULT_PLUGINS})
  if(TARGET ${target})
    add_dependencies(node ${target})
  else()
    add_custom_command(TARGET node POST_BUILD VERBATIM
      COMMAND ${CMAKE_COMMAND} -E echo "A default node needs the plugin ${target}. Install its libraries:"
      COMMAND ${CMAKE_COMMAND} -E cat ${CMAKE_BINARY_DIR}/left-out.txt
      COMMAND ${CMAKE_COMMAND} -E false)
  endif()
endforeach()
