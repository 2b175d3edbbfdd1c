# SPDX-License-Identifier: Apache-2.0
# GoogleTest is linked statically: the program runs where it is not installed.
find_package(GTest REQUIRED)
find_package(CLI11 REQUIRED)
find_package(nlohmann_json REQUIRED)
find_package(OpenSSL REQUIRED)

# The order of the tests is that of the files, which a single unity batch keeps.
add_executable(keyway-plugin-test main.cc runner.cc subject.cc life.cc live.cc kv_store.cc
  kv_store_crash.cc kv_store_damage.cc
  log_store.cc transport.cc authenticator.cc login.cc admission.cc observer.cc
  node.cc cluster.cc test_cluster.cc node_process.cc shortest.cc
  crash.cc io_hooks.cc signal_masks.cc simulated_disk.cc options_file.cc plugin_options.cc node_certificates.cc)
set_target_properties(keyway-plugin-test PROPERTIES UNITY_BUILD_BATCH_SIZE 0)
# These files replace functions of the C library, and have no test.
set_source_files_properties(io_hooks.cc signal_masks.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
# This file declares keyway::testing, which would hide the namespace of GoogleTest.
set_source_files_properties(node_certificates.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
keyway_compile_quickly(keyway-plugin-test)
# These files measure a plugin's speed, so their own overhead must stay small.
add_library(keyway_plugin_bench OBJECT bench.cc bench_clients.cc)
# These files compare millions of results in a run.
add_library(keyway_plugin_workload OBJECT kv_store_history.cc kv_store_view.cc kv_store_workload.cc kv_store_faults.cc)
foreach(part keyway_plugin_bench keyway_plugin_workload)
  target_include_directories(${part} PRIVATE ${CMAKE_SOURCE_DIR})
  target_link_libraries(${part} PRIVATE keyway_options keyway_sdk GTest::gtest nlohmann_json::nlohmann_json)
  keyway_optimize_lightly(${part})
  target_link_libraries(keyway-plugin-test PRIVATE ${part})
endforeach()
target_include_directories(keyway-plugin-test PRIVATE ${CMAKE_SOURCE_DIR})
target_link_libraries(keyway-plugin-test PRIVATE keyway_options keyway_sdk GTest::gtest CLI11::CLI11
  nlohmann_json::nlohmann_json OpenSSL::Crypto Threads::Threads ${CMAKE_DL_LIBS})
keyway_loads_plugins(keyway-plugin-test)
keyway_relocatable(keyway-plugin-test)
# What plugins call of this program instead of the C library: io_hooks.cc and signal_masks.cc.
foreach(function fsync fdatasync msync sync syncfs write writev pwrite pwrite64 pwritev pwritev64 read pread pread64
    pwritev2 pwritev64v2 ftruncate ftruncate64 truncate truncate64 fallocate fallocate64 posix_fallocate posix_fallocate64
    rename renameat renameat2 unlink unlinkat remove pthread_create pthread_sigmask sigprocmask)
  target_link_options(keyway-plugin-test PRIVATE -Wl,--export-dynamic-symbol=${function})
endforeach()
