# SPDX-License-Identifier: Apache-2.0
find_package(CURL REQUIRED)  # Only the headers are used: the SDK loads the library at run time.
find_package(OpenSSL REQUIRED)
find_package(nlohmann_json REQUIRED)
keyway_plugin(NAME auth-oidc LIGHT SOURCES plugin.cc authenticator.cc claims.cc issuer_client.cc key_source.cc options.cc
  LIBS OpenSSL::Crypto nlohmann_json::nlohmann_json ${CMAKE_DL_LIBS})
