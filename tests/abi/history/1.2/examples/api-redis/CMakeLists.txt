# SPDX-License-Identifier: Apache-2.0
cmake_minimum_required(VERSION 3.25)
project(api-redis CXX)
find_package(keyway REQUIRED)
keyway_add_plugin(api-redis SOURCES plugin.cc)
