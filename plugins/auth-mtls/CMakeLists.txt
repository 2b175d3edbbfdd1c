# SPDX-License-Identifier: Apache-2.0
find_package(OpenSSL REQUIRED)
keyway_plugin(NAME auth-mtls LIGHT
  SOURCES plugin.cc authenticator.cc verifier.cc expiry.cc material.cc options.cc
  LIBS keyway_tls_socket OpenSSL::SSL OpenSSL::Crypto)

keyway_test(NAME auth_mtls_test SOURCES auth_mtls_test.cc LIBS auth-mtls_static)
