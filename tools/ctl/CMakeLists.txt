# SPDX-License-Identifier: Apache-2.0
find_package(PkgConfig REQUIRED)
pkg_check_modules(KW_NGHTTP2 REQUIRED IMPORTED_TARGET libnghttp2)
find_package(OpenSSL REQUIRED)
find_package(nlohmann_json REQUIRED)
find_library(KEYWAY_CARES_LIBRARY cares REQUIRED)
find_library(KEYWAY_EVENT_CORE_LIBRARY event_core REQUIRED)

add_library(keyway_ctl STATIC
  cli/command.cc cli/command_help.cc cli/completion.cc cli/context.cc cli/endpoint_address.cc cli/etcd_names.cc
  cli/flag_values.cc cli/member_id.cc cli/password.cc cli/path_warnings.cc cli/process.cc
  client/client.cc client/discovery.cc client/http_get.cc client/lease_keeper.cc client/retry.cc client/rpc.cc
  client/session.cc client/socket.cc client/tcp_dial.cc client/watcher.cc
  cluster/auth.cc cluster/cluster_history.cc
  cluster/cluster_version.cc cluster/endpoint.cc cluster/maintenance.cc cluster/member.cc
  cluster/affected_clients.cc cluster/checked_change.cc
  cluster/member_prune.cc cluster/quota.cc cluster/rate_limits.cc cluster/settings.cc
  diagnose/bundle.cc diagnose/check.cc diagnose/doctor.cc diagnose/survey.cc diagnose/events.cc diagnose/top.cc diagnose/usage.cc
  keys/browse.cc keys/kv.cc keys/lease.cc keys/lock.cc keys/mirror.cc keys/past_revision.cc keys/txn.cc
  keys/txn_text.cc keys/watch.cc
  migrate/assessment.cc migrate/check.cc migrate/cluster.cc migrate/cutover.cc migrate/cutover_plan.cc migrate/end.cc
  migrate/history.cc migrate/initial_copy.cc migrate/lease_lock.cc migrate/leases.cc migrate/metrics.cc
  migrate/migrate.cc migrate/migrate_source.cc migrate/replicator.cc migrate/session.cc
  migrate/state.cc migrate/status.cc migrate/subcommands.cc migrate/takeover.cc migrate/trial.cc migrate/users.cc
  migrate/cutover_lock.cc migrate/lost_writes.cc migrate/verify.cc
  offline/defrag.cc offline/export.cc offline/keywayd.cc offline/master_keys.cc offline/backup_contents.cc offline/backup_sender.cc
  offline/recover.cc offline/restore.cc offline/restore_report.cc offline/store.cc
  offline/prefix_restore.cc offline/restore_place.cc
  output/fields.cc output/json.cc output/output.cc output/progress.cc output/quoting.cc output/result.cc
  plugin/demo.cc plugin/dist.cc plugin/elf_file.cc plugin/local_node.cc plugin/plugin.cc plugin/plugin_check.cc
  plugin/plugin_build.cc plugin/test_server.cc
  plugin/packaging_script.cc plugin/plugin_package.cc
  plugin/plugin_dev.cc plugin/plugin_new.cc plugin/plugin_try.cc
  rewind/change_list.cc rewind/change_writer.cc rewind/key_pages.cc rewind/plan.cc rewind/rewind_command.cc
  rewind/batches.cc rewind/change_watch.cc rewind/preview.cc rewind/selection.cc
  rewind/earlier_state.cc
  changes/backup_versions.cc changes/diff_command.cc changes/history_command.cc changes/key_versions.cc
  changes/kubernetes_fields.cc changes/line_diff.cc changes/secrets.cc changes/value_fields.cc changes/value_view.cc
  restore/backup_source.cc restore/preflight.cc restore/restore_command.cc restore/restore_plan.cc restore/restore_run.cc
  restore/undo.cc
  setup/certificate_list.cc setup/certificates.cc setup/cluster_directory.cc setup/cluster_files.cc
  setup/cluster_state.cc setup/setup_commands.cc setup/ca_rotation.cc setup/cluster_init.cc setup/install_commands.cc
  setup/linked_clusters.cc setup/replace_host.cc setup/root_login.cc prefix/copy_check.cc
  site/catch_up.cc site/cluster_recover.cc site/failover.cc site/member_survey.cc site/rejoin.cc site/site_commands.cc site/sites.cc site/switchover.cc
  snapshot/backup_output.cc snapshot/snapshot.cc snapshot/snapshot_encryption.cc snapshot/snapshot_folder.cc
  web/console.cc web/console_calls.cc web/console_connection.cc web/console_server.cc offline/backup_destination.cc
  ${CMAKE_SOURCE_DIR}/sdk/validator/plugin_options.cc
  prefix/closed_prefixes.cc prefix/prefix_commands.cc prefix/prefix_keys.cc prefix/refused_clients.cc
  prefix/rule_propagation.cc offline/restore_quota.cc offline/restore_revisions.cc)
file(READ setup/install.sh install_script)
file(READ setup/shared.toml shared_settings)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS setup/install.sh setup/shared.toml)
configure_file(setup/templates.h.in setup/templates.h @ONLY)
target_include_directories(keyway_ctl PRIVATE ${CMAKE_CURRENT_BINARY_DIR})
target_link_libraries(keyway_ctl PUBLIC keyway_backup_read keyway_common keyway_console keyway_doctor keyway_layout ${KEYWAY_EVENT_LIBRARY}
                      ${KEYWAY_EVENT_CORE_LIBRARY})
target_link_libraries(keyway_ctl PUBLIC absl::statusor absl::strings)
target_include_directories(keyway_ctl PUBLIC ${CMAKE_CURRENT_SOURCE_DIR} ${CMAKE_SOURCE_DIR})
set_source_files_properties(plugin/plugin_try.cc PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
target_link_libraries(keyway_ctl PUBLIC keyway_options keyway_release keyway_sdk keyway_backup keyway_go_syntax keyway_etcd_messages keyway_etcd_descriptors
                      protobuf::libprotobuf PkgConfig::KW_NGHTTP2 nlohmann_json::nlohmann_json OpenSSL::SSL
                      OpenSSL::Crypto Threads::Threads ${KEYWAY_CARES_LIBRARY}
                      ${CMAKE_DL_LIBS})
# Nearly every file needs these, and they take longer to parse than the rest to compile.
target_precompile_headers(keyway_ctl PRIVATE ${KEYWAY_COMMON_HEADERS} <nlohmann/json.hpp> <etcd/rpc.pb.h>)
set_target_properties(keyway_ctl PROPERTIES UNITY_BUILD_BATCH_SIZE 40)

add_executable(keywayctl main.cc)
target_link_libraries(keywayctl PRIVATE keyway_ctl keyway_build_info)
target_compile_options(keywayctl PRIVATE -fPIC)  # As in the precompiled header.
target_precompile_headers(keywayctl REUSE_FROM keyway_ctl)
keyway_relocatable(keywayctl)
# Where `dist build` finds what it runs, as when it is installed.
file(MAKE_DIRECTORY ${CMAKE_BINARY_DIR}/share/keyway)
file(CREATE_LINK ${CMAKE_SOURCE_DIR}/packaging/dist ${CMAKE_BINARY_DIR}/share/keyway/dist SYMBOLIC)
# And the licences of what the programs have from headers, which no library of the result tells of.
set(licenses ${CMAKE_BINARY_DIR}/share/keyway/licenses)
file(REMOVE_RECURSE ${licenses})
configure_file(${CMAKE_SOURCE_DIR}/LICENSE ${licenses}/keyway COPYONLY)
# Clang uses GCC's runtime libraries too, and their directory names the version.
if(CMAKE_CXX_IMPLICIT_LINK_DIRECTORIES MATCHES "/gcc/[^/;]+/([0-9.]+)")
  configure_file(${CMAKE_SOURCE_DIR}/packaging/gcc-runtime-license.txt ${licenses}/gcc_${CMAKE_MATCH_1} COPYONLY)
endif()
foreach(package libcli11-dev libtomlplusplus-dev nlohmann-json3-dev)
  if(EXISTS /usr/share/doc/${package}/copyright)
    execute_process(COMMAND dpkg-query --show "--showformat=\${Version}" ${package} OUTPUT_VARIABLE version)
    configure_file(/usr/share/doc/${package}/copyright ${licenses}/${package}_${version} COPYONLY)
  endif()
endforeach()

keyway_test(NAME ctl_test SOURCES ctl_test.cc cli/flag_values_test.cc client/retry_test.cc
  changes/changes_test.cc
  migrate/migrate_test.cc offline/restore_revisions_test.cc output/progress_test.cc LIBS keyway_ctl)
if(TARGET ctl_test)
  target_compile_definitions(ctl_test PRIVATE KEYWAY_SECRET_CASES="${CMAKE_CURRENT_SOURCE_DIR}/changes/secret_cases.json")
endif()
