# SPDX-License-Identifier: Apache-2.0
# The messages, compiled once. The lite runtime keeps no registry of descriptors, so each library of a process may
# bring the same names.
file(GLOB protos CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/etcd/*.proto)
set(out ${CMAKE_CURRENT_BINARY_DIR})
set(sources)
foreach(proto ${protos})
  get_filename_component(name ${proto} NAME_WE)
  add_custom_command(
    OUTPUT ${out}/etcd/${name}.pb.cc ${out}/etcd/${name}.pb.h
    COMMAND protobuf::protoc -I${CMAKE_CURRENT_SOURCE_DIR} --cpp_out=${out} ${proto}
    DEPENDS ${protos} VERBATIM)
  list(APPEND sources ${out}/etcd/${name}.pb.cc ${out}/etcd/${name}.pb.h)
endforeach()
add_custom_target(keyway_etcd_headers DEPENDS ${sources})  # For clang-tidy.
add_library(keyway_etcd_messages STATIC EXCLUDE_FROM_ALL ${sources})
target_include_directories(keyway_etcd_messages SYSTEM PUBLIC ${out})
target_link_libraries(keyway_etcd_messages PUBLIC protobuf::libprotobuf-lite)
target_compile_options(keyway_etcd_messages PRIVATE -w)  # Its warnings depend on the version of protoc.

# What the files say, for those who translate or describe messages while they run: an array of bytes.
add_custom_command(
  OUTPUT ${out}/etcd.descriptors
  COMMAND protobuf::protoc -I${CMAKE_CURRENT_SOURCE_DIR} --include_imports
          --descriptor_set_out=${out}/etcd.descriptors ${protos}
  DEPENDS ${protos} VERBATIM)
set_source_files_properties(descriptors.cc PROPERTIES
  COMPILE_DEFINITIONS KEYWAY_ETCD_DESCRIPTORS="${out}/etcd.descriptors" OBJECT_DEPENDS ${out}/etcd.descriptors)
add_library(keyway_etcd_descriptors STATIC EXCLUDE_FROM_ALL descriptors.cc)
target_include_directories(keyway_etcd_descriptors PUBLIC ${CMAKE_CURRENT_SOURCE_DIR})
target_link_libraries(keyway_etcd_descriptors PUBLIC protobuf::libprotobuf)
# A compiler cache does not notice that a file included by the assembler has changed.
set_target_properties(keyway_etcd_descriptors PROPERTIES CXX_COMPILER_LAUNCHER "" DISABLE_PRECOMPILE_HEADERS ON)
