# SPDX-License-Identifier: Apache-2.0
cmake_minimum_required(VERSION 3.25)
project(admission-json CXX)
find_package(keyway REQUIRED)
find_package(nlohmann_json REQUIRED)
keyway_add_plugin(admission-json SOURCES plugin.cc)
target_link_libraries(admission-json PRIVATE nlohmann_json::nlohmann_json)
