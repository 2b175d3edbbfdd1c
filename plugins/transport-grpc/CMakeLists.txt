# SPDX-License-Identifier: Apache-2.0
find_package(OpenSSL REQUIRED)
find_library(KEYWAY_GRPCPP_LIBRARY grpc++ REQUIRED)
find_library(KEYWAY_GRPC_LIBRARY grpc REQUIRED)
find_library(KEYWAY_GPR_LIBRARY gpr REQUIRED)
find_library(KEYWAY_CARES_LIBRARY cares REQUIRED)

# The headers of newer versions of gRPC call these parts of Abseil, and gRPC writes its messages to Abseil's log.
set(abseil absl::synchronization)
if(TARGET absl::absl_check)
  list(APPEND abseil absl::absl_check absl::cord absl::log_globals absl::log_initialize absl::log_sink_registry
    absl::status)
endif()

# By path, not by gRPC's CMake package: that one would bring protobuf, which nothing here needs.
keyway_plugin(NAME transport-grpc
  SOURCES plugin.cc transport.cc grpc_runtime.cc io.cc dialer.cc inbound.cc server.cc stream.cc outbox.cc
          tls.cc url.cc wire.cc
  LIBS keyway_transport ${KEYWAY_GRPCPP_LIBRARY} ${KEYWAY_GRPC_LIBRARY} ${KEYWAY_GPR_LIBRARY} ${abseil} OpenSSL::SSL
    OpenSSL::Crypto ${KEYWAY_CARES_LIBRARY})

# Newer versions of gRPC have replaced the calls that give a client its certificate.
set(header ${KEYWAY_GRPCPP_INCLUDE_DIR}/grpc/credentials.h)
if(EXISTS ${header})
  file(STRINGS ${header} declarations REGEX grpc_tls_credentials_options_set_identity_certificate_provider)
  if(declarations)
    target_compile_definitions(transport-grpc_objects PRIVATE KEYWAY_GRPC_HAS_IDENTITY_PROVIDER)
  endif()
endif()

keyway_test(NAME transport_grpc_test TIMED tls_test.cc transport_test.cc ../../tests/abi/transport_test.cc
  SOURCES outbox_test.cc wire_test.cc tls_test.cc transport_test.cc ../../tests/abi/transport_test.cc
  LIBS transport-grpc_static)
if(KEYWAY_TESTS)
  target_compile_definitions(transport_grpc_test PRIVATE
    KEYWAY_TRANSPORT_ENTRY=kw_plugin_entry_transport_grpc)
  target_include_directories(transport_grpc_test PRIVATE ${CMAKE_SOURCE_DIR})
endif()
