# SPDX-License-Identifier: Apache-2.0
find_package(OpenSSL REQUIRED)
find_package(PkgConfig REQUIRED)
find_package(ZLIB REQUIRED)
find_package(nlohmann_json REQUIRED)
pkg_check_modules(KW_YAML REQUIRED IMPORTED_TARGET yaml-0.1)
find_library(KEYWAY_CARES_LIBRARY cares REQUIRED)

add_library(keyway_etcd_flags STATIC flags.cc table.cc toml.cc config.cc tls.cc discovery.cc self_signed.cc
            flag_values.cc yaml_tree.cc config_file.cc members.cc data_dir.cc subprocess.cc discovery_service.cc)
target_sources(keyway_etcd_flags PRIVATE base_file.cc log_files.cc restart_check.cc)
target_link_libraries(keyway_etcd_flags PUBLIC keyway_common keyway_layout ZLIB::ZLIB nlohmann_json::nlohmann_json)
target_include_directories(keyway_etcd_flags PUBLIC ${CMAKE_CURRENT_SOURCE_DIR})
target_link_libraries(keyway_etcd_flags PUBLIC keyway_options keyway_release keyway_sdk keyway_go_syntax PkgConfig::KW_YAML OpenSSL::SSL OpenSSL::Crypto
                      ${KEYWAY_CARES_LIBRARY})

add_library(keyway_etcd_adoption STATIC adoption/adoption.cc adoption/adoption_files.cc adoption/attempt.cc
            adoption/check.cc adoption/decision.cc adoption/etcd_cluster.cc adoption/etcd_copy.cc adoption/exchange.cc
            adoption/member_flags.cc adoption/obstacles.cc adoption/probe_server.cc adoption/running_members.cc
            adoption/peer_certificates.cc adoption/v2_store.cc)
target_link_libraries(keyway_etcd_adoption PUBLIC keyway_etcd_flags keyway_etcd_file keyway_http_server keyway_tls_socket absl::time)
# These use the SDK's network classes, some of which have the same names as the kernel's.
set_source_files_properties(adoption/peer_certificates.cc adoption/probe_server.cc adoption/running_members.cc
  PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)

# Not called etcd itself, so that it can be installed beside the real one.
add_executable(keyway-etcd main.cc container.cc)
target_link_libraries(keyway-etcd PRIVATE keyway_etcd_adoption keyway_build_info)
keyway_loads_plugins(keyway-etcd)
keyway_relocatable(keyway-etcd)
add_custom_command(TARGET keyway-etcd POST_BUILD
  COMMAND ${CMAKE_COMMAND} -E create_symlink keyway-etcd $<TARGET_FILE_DIR:keyway-etcd>/etcd)

keyway_compile_quickly(keyway_etcd_flags)
keyway_test(NAME etcd_flags_test SOURCES etcd_flags_test.cc settings_test.cc base_file_test.cc log_files_test.cc
            LIBS keyway_etcd_flags)
keyway_test(NAME adoption_test SOURCES adoption/decision_test.cc adoption/etcd_copy_test.cc adoption/files_test.cc
            adoption/v2_store_test.cc LIBS keyway_etcd_adoption)
