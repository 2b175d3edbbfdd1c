# SPDX-License-Identifier: Apache-2.0
find_package(OpenSSL REQUIRED)
find_library(KEYWAY_CARES_LIBRARY cares REQUIRED)

keyway_plugin(NAME transport-tcp
  SOURCES plugin.cc transport.cc io.cc dialer.cc inbound.cc outbox.cc loop.cc stream.cc
          tls.cc wire.cc cluster_token.cc compression.cc connection_probe.cc
  LIBS keyway_transport keyway_tls_socket OpenSSL::SSL OpenSSL::Crypto ${KEYWAY_CARES_LIBRARY} ${KEYWAY_ZSTD_LIBRARY})

keyway_test(NAME transport_tcp_test TIMED tls_test.cc transport_test.cc ../../tests/abi/transport_test.cc
  SOURCES compression_test.cc outbox_test.cc pulse_test.cc wire_test.cc tls_test.cc transport_test.cc ../../tests/abi/transport_test.cc
          http_proxy_test.cc
  LIBS transport-tcp_static)

if(KEYWAY_TESTS)
  target_compile_definitions(transport_tcp_test PRIVATE
    KEYWAY_TRANSPORT_ENTRY=kw_plugin_entry_transport_tcp)
  target_include_directories(transport_tcp_test PRIVATE ${CMAKE_SOURCE_DIR})
endif()
