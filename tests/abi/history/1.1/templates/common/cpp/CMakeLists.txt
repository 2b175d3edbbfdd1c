cmake_minimum_required(VERSION 3.18)
project(@ID@ CXX)
find_package(keyway REQUIRED)

# LIBRARIES behind the sources: what else it links.
keyway_add_plugin(@NAME@ SOURCES @NAME@.cc)
