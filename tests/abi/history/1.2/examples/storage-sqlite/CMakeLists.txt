# SPDX-License-Identifier: Apache-2.0
cmake_minimum_required(VERSION 3.25)
project(storage-sqlite CXX)
find_package(keyway REQUIRED)
find_package(SQLite3 REQUIRED)
keyway_add_plugin(storage-sqlite SOURCES engine.cc LIBRARIES SQLite::SQLite3)
