# SPDX-License-Identifier: Apache-2.0
find_package(OpenSSL REQUIRED)
keyway_plugin(NAME encryption SOURCES plugin.cc directory.cc encrypted_log.cc encrypted_store.cc key_file.cc
  LIBS OpenSSL::Crypto)
