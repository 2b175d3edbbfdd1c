# SPDX-License-Identifier: Apache-2.0
cmake_minimum_required(VERSION 3.25)
project(storage-memory C)
find_package(keyway REQUIRED)
keyway_add_plugin(storage-memory SOURCES memory.c)
