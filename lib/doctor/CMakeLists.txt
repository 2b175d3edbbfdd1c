# SPDX-License-Identifier: Apache-2.0
find_package(nlohmann_json REQUIRED)

add_library(keyway_doctor STATIC
  availability.cc backups.cc capacity.cc clients.cc configuration.cc diagnosis.cc doctor.cc format.cc history.cc
  restarts.cc security.cc settings.cc setup.cc sites.cc threads.cc tracker.cc inputs.cc outcomes.cc differences.cc report_parser.cc
  closed_prefixes.cc plugins.cc)
target_include_directories(keyway_doctor PUBLIC ${CMAKE_CURRENT_SOURCE_DIR}/..)
target_link_libraries(keyway_doctor PUBLIC keyway_limits keyway_options keyway_release keyway_sdk keyway_etcd_messages
                      nlohmann_json::nlohmann_json)
keyway_compile_quickly(keyway_doctor)
keyway_test(NAME doctor_test SOURCES closed_prefixes_test.cc doctor_test.cc plugins_test.cc promises_test.cc report_parser_test.cc restarts_test.cc setup_test.cc sites_test.cc threads_test.cc tracker_test.cc LIBS keyway_doctor)
