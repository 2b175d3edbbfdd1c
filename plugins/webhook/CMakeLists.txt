# SPDX-License-Identifier: Apache-2.0
find_package(CURL REQUIRED)  # Only the headers are used: the SDK loads the library at run time.
find_package(OpenSSL REQUIRED)
find_package(nlohmann_json REQUIRED)
keyway_plugin(NAME webhook LIGHT SOURCES plugin.cc admission.cc admission_json.cc decider.cc decision_cache.cc login.cc options.cc
  service_client.cc token.cc LIBS OpenSSL::Crypto nlohmann_json::nlohmann_json ${CMAKE_DL_LIBS})

keyway_test(NAME webhook_test SOURCES admission_test.cc token_test.cc LIBS webhook_static)
