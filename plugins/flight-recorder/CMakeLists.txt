# SPDX-License-Identifier: Apache-2.0
keyway_plugin(NAME flight-recorder LIGHT SOURCES plugin.cc events.cc record_file.cc recorder.cc series.cc timeline.cc
  LIBS keyway_etcd_messages keyway_limits keyway_release keyway_text OpenSSL::Crypto)

keyway_test(NAME flight_recorder_test SOURCES recorder_test.cc LIBS flight-recorder_static)
if(TARGET flight_recorder_test)
  target_compile_definitions(flight_recorder_test PRIVATE KEYWAY_FIXTURES="${CMAKE_CURRENT_SOURCE_DIR}/fixtures")
endif()
