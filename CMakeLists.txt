# SPDX-License-Identifier: Apache-2.0
cmake_minimum_required(VERSION 3.25)
project(keyway VERSION 0.2.0 LANGUAGES C CXX)

option(KEYWAY_TESTS "build the tests" ON)
option(KEYWAY_WERROR "warnings are errors" ON)
option(KEYWAY_UNITY "compile several files of a library together: half the time" ON)
set(KEYWAY_STATIC_PLUGINS check-host storage-lmdb log-segmented transport-tcp auth-password api-etcd
  metrics-prometheus
  CACHE STRING "the plugins that are linked into keywayd-static")
set(KEYWAY_SANITIZE "" CACHE STRING "empty, address (with undefined) or thread")

list(APPEND CMAKE_MODULE_PATH ${CMAKE_CURRENT_SOURCE_DIR}/cmake)
include(KeywayTargets)

find_package(Threads REQUIRED)
find_package(absl REQUIRED)
if(KEYWAY_TESTS)
  enable_testing()
  find_package(GTest REQUIRED)
  include(GoogleTest)
endif()

add_subdirectory(sdk)
add_subdirectory(kernel)
add_subdirectory(plugins)
if(KEYWAY_TESTS)
  add_subdirectory(tests)
endif()

# What a node of the default plugins needs, and what the project ships. `all` has the tests as well.
add_custom_target(node DEPENDS keywayd check-host storage-lmdb log-segmented transport-tcp api-etcd
  metrics-prometheus)
get_property(plugins GLOBAL PROPERTY KEYWAY_PLUGINS)
add_custom_target(product DEPENDS node keyway-etcd keywayctl keyway-plugin-test sdk ${plugins})
