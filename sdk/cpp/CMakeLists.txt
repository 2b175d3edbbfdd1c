# SPDX-License-Identifier: Apache-2.0
keyway_test(NAME sdk_cpp_test SOURCES journal_test.cc url_test.cc handover_test.cc helpers_test.cc
  api_test.cc text_file_test.cc plugin_in_c.c LIBS keyway_sdk)
set_source_files_properties(plugin_in_c.c PROPERTIES COMPILE_OPTIONS -pedantic)
find_package(nlohmann_json QUIET)
if(nlohmann_json_FOUND)
  keyway_test(NAME sdk_quantity_test SOURCES quantity_test.cc LIBS keyway_sdk nlohmann_json::nlohmann_json)
  set_source_files_properties(quantity_test.cc PROPERTIES
    COMPILE_DEFINITIONS KEYWAY_QUANTITY_VECTORS="${CMAKE_CURRENT_SOURCE_DIR}/quantity_vectors.json")
endif()
find_package(OpenSSL QUIET)
if(OpenSSL_FOUND)
  keyway_test(NAME sdk_tool_helpers_test SOURCES base64_test.cc certificate_test.cc expect_host_test.cc spawn_test.cc
    tls_test.cc LIBS keyway_sdk OpenSSL::SSL OpenSSL::Crypto)
endif()
if(KEYWAY_CARES_LIBRARY)
  keyway_test(NAME sdk_resolve_test SOURCES resolve_test.cc LIBS keyway_sdk ${KEYWAY_CARES_LIBRARY})
endif()
