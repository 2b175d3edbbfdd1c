# SPDX-License-Identifier: Apache-2.0
find_package(PkgConfig REQUIRED)
find_package(OpenSSL REQUIRED)
pkg_check_modules(KEYWAY_LOADGEN_NGHTTP2 REQUIRED IMPORTED_TARGET libnghttp2)

add_executable(keyway_loadgen loadgen/main.cc loadgen/connection.cc loadgen/unary_load.cc
  loadgen/watch_load.cc)
set_target_properties(keyway_loadgen PROPERTIES OUTPUT_NAME keyway-loadgen)
target_link_libraries(keyway_loadgen PRIVATE keyway_options keyway_text PkgConfig::KEYWAY_LOADGEN_NGHTTP2
  OpenSSL::SSL OpenSSL::Crypto)

add_executable(keyway_kubeload loadgen/connection.cc kubeload/api_server.cc kubeload/client.cc
  kubeload/commands.cc kubeload/fill.cc kubeload/lister.cc kubeload/main.cc kubeload/objects.cc kubeload/timeline.cc
  kubeload/traffic.cc kubeload/watcher.cc kubeload/writer.cc)
set_target_properties(keyway_kubeload PROPERTIES OUTPUT_NAME keyway-kubeload)
target_link_libraries(keyway_kubeload PRIVATE keyway_options PkgConfig::KEYWAY_LOADGEN_NGHTTP2
  OpenSSL::SSL OpenSSL::Crypto)
keyway_slow_targets(keyway_kubeload)
