# SPDX-License-Identifier: Apache-2.0
find_package(OpenSSL REQUIRED)
find_package(nlohmann_json REQUIRED)
find_library(KEYWAY_CRYPT_LIBRARY crypt REQUIRED)
keyway_plugin(NAME auth-password
  SOURCES plugin.cc authenticator.cc options.cc password.cc signed_tokens.cc jwt.cc jwt_keys.cc
  LIBS OpenSSL::Crypto ${KEYWAY_CRYPT_LIBRARY} nlohmann_json::nlohmann_json)

keyway_test(NAME auth_password_test TIMED auth_password_test.cc SOURCES auth_password_test.cc LIBS auth-password_static)
