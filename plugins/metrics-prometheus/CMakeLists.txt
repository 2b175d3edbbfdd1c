# SPDX-License-Identifier: Apache-2.0
find_package(ZLIB REQUIRED)
find_library(KEYWAY_CARES_LIBRARY cares REQUIRED)
keyway_plugin(NAME metrics-prometheus LIGHT SOURCES plugin.cc render.cc process.cc http_listener.cc
  LIBS ZLIB::ZLIB ${KEYWAY_CARES_LIBRARY})

keyway_test(NAME metrics_prometheus_test SOURCES metrics_test.cc LIBS metrics-prometheus_static)
