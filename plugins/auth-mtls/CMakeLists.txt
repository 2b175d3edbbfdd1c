# SPDX-License-Identifier: Apache-2.0
find_package(OpenSSL REQUIRED)
keyway_plugin(NAME auth-mtls LIGHT
  SOURCES plugin.cc authenticator.cc verifier.cc material.cc options.cc system_roots.cc
  LIBS OpenSSL::SSL OpenSSL::Crypto)

keyway_test(NAME auth_mtls_test SOURCES auth_mtls_test.cc LIBS auth-mtls_static)
