# SPDX-License-Identifier: Apache-2.0
find_package(OpenSSL REQUIRED)
add_library(keyway_tls_socket STATIC tls_socket.cc)
target_include_directories(keyway_tls_socket PUBLIC ${CMAKE_CURRENT_SOURCE_DIR}/..)
target_link_libraries(keyway_tls_socket PUBLIC keyway_options OpenSSL::SSL OpenSSL::Crypto)
keyway_test(NAME tls_socket_test SOURCES tls_socket_test.cc LIBS keyway_tls_socket keyway_sdk)
