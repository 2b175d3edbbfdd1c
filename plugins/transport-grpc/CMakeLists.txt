# SPDX-License-Identifier: Apache-2.0
find_package(OpenSSL REQUIRED)
find_library(KEYWAY_GRPCPP_LIBRARY grpc++ REQUIRED)
find_library(KEYWAY_GRPC_LIBRARY grpc REQUIRED)
find_library(KEYWAY_GPR_LIBRARY gpr REQUIRED)

# By path, not by gRPC's CMake package: that one would bring protobuf, which nothing here needs.
keyway_plugin(NAME transport-grpc
  SOURCES plugin.cc transport.cc grpc_runtime.cc io.cc dialer.cc inbound.cc server.cc stream.cc outbox.cc
          tls.cc url.cc wire.cc
  LIBS ${KEYWAY_GRPCPP_LIBRARY} ${KEYWAY_GRPC_LIBRARY} ${KEYWAY_GPR_LIBRARY} absl::synchronization
       OpenSSL::Crypto)

keyway_test(NAME transport_grpc_unit_test SOURCES wire_test.cc outbox_test.cc LIBS transport-grpc_static)
keyway_test(NAME transport_grpc_abi_test TIMED SOURCES ${CMAKE_SOURCE_DIR}/tests/abi/transport_test.cc
  LIBS transport-grpc_static)
keyway_test(NAME transport_grpc_test SOURCES transport_test.cc tls_test.cc LIBS transport-grpc_static)
if(KEYWAY_TESTS)
  target_compile_definitions(transport_grpc_abi_test PRIVATE
    KEYWAY_TRANSPORT_ENTRY=kw_plugin_entry_transport_grpc)
  foreach(name transport_grpc_test transport_grpc_abi_test)
    target_include_directories(${name} PRIVATE ${CMAKE_SOURCE_DIR})
  endforeach()
endif()
