# SPDX-License-Identifier: Apache-2.0
find_package(ZLIB REQUIRED)
keyway_plugin(NAME metrics-prometheus LIGHT SOURCES plugin.cc render.cc process.cc LIBS keyway_http_server ZLIB::ZLIB)

keyway_test(NAME metrics_prometheus_test SOURCES metrics_test.cc LIBS metrics-prometheus_static)
