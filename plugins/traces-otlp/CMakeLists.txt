# SPDX-License-Identifier: Apache-2.0
find_package(CURL REQUIRED)  # Only the headers are used: the SDK loads the library at run time.
find_package(OpenSSL REQUIRED)
find_package(ZLIB REQUIRED)
find_package(nlohmann_json REQUIRED)

keyway_plugin(NAME traces-otlp LIGHT SOURCES plugin.cc collector.cc settings.cc spans.cc
  LIBS ${CMAKE_DL_LIBS} OpenSSL::Crypto ZLIB::ZLIB nlohmann_json::nlohmann_json)

keyway_test(NAME traces_otlp_test SOURCES traces_test.cc settings_test.cc LIBS traces-otlp_static)
