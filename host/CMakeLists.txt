# SPDX-License-Identifier: Apache-2.0
# The libraries are listed from the lowest layer to the highest.

# keyway_host_library(NAME [LIGHT|COLD] FOLDER SOURCES ... LIBS ...): one folder of host/. LIGHT selects
# keyway_optimize_lightly(), and COLD selects keyway_compile_quickly().
function(keyway_host_library NAME)
  cmake_parse_arguments(L "LIGHT;COLD" "FOLDER" "SOURCES;LIBS" ${ARGN})
  list(TRANSFORM L_SOURCES PREPEND ${L_FOLDER}/)
  add_library(${NAME} STATIC ${L_SOURCES})
  target_link_libraries(${NAME} PUBLIC ${L_LIBS})
  if(L_LIGHT)
    keyway_optimize_lightly(${NAME})
  elseif(L_COLD)
    keyway_compile_quickly(${NAME})
  endif()
endfunction()

keyway_host_library(keyway_config COLD FOLDER config
  SOURCES bounds.cc deployment.cc document.cc schema.cc config.cc stacks.cc LIBS keyway_base)
keyway_test(NAME config_test SOURCES config/config_test.cc LIBS keyway_config)
keyway_host_library(keyway_tracing FOLDER plugins SOURCES traced_callbacks.cc traced_plugin.cc
  LIBS keyway_loader keyway_supervision)
keyway_host_library(keyway_authentication LIGHT FOLDER auth
  SOURCES authenticator_chain.cc authenticator_runner.cc caller_groups.cc identity_mapping.cc login_session.cc
          refusal_log.cc
  LIBS keyway_config keyway_loader keyway_release keyway_sdk keyway_supervision)
keyway_host_library(keyway_plugin_host LIGHT FOLDER plugins
  SOURCES dist_lock.cc host_services.cc option_faults.cc plugin_set.cc plugin_stack.cc fault_record.cc
  LIBS keyway_authentication keyway_config keyway_loader keyway_sdk keyway_tracing)
target_compile_definitions(keyway_plugin_host PRIVATE KEYWAY_VERSION="${PROJECT_VERSION}")
target_link_libraries(keyway_plugin_host PRIVATE keyway_layout)
keyway_host_library(keyway_system LIGHT FOLDER system
  SOURCES file_lines.cc log_outputs.cc real_clock.cc service_manager.cc stderr_logger.cc
  LIBS keyway_base keyway_text absl::cord absl::status)
# keywayctl links this library, so it must not depend on the rest of the kernel.
keyway_host_library(keyway_common FOLDER common
  SOURCES base_config.cc channel.cc config_file.cc directory_lock.cc distribution.cc etcd_layout.cc file_status.cc
          generated_cluster.cc installation.cc machine_defaults.cc member_summary.cc start_undo.cc
  LIBS keyway_layout keyway_plugin_host keyway_process keyway_release keyway_resources keyway_status keyway_system)
keyway_host_library(keyway_offline FOLDER offline
  SOURCES bulk_load.cc etcd_replay.cc imported_index.cc loss_counter.cc offline_recovery.cc state_import.cc offline.cc
  LIBS keyway_core keyway_etcd_codec keyway_etcd_file keyway_status)
keyway_host_library(keyway_times LIGHT FOLDER times SOURCES time_file.cc time_keeper.cc time_map.cc
  LIBS keyway_base keyway_layout)
keyway_host_library(keyway_data FOLDER data
  SOURCES backup_reader.cc data_owner.cc data_plugins.cc derived_config.cc directory_files.cc directory_swap.cc
          engine_config.cc export.cc force_new_cluster.cc master_keys.cc member_directory.cc pending_moves.cc recover.cc
          restore.cc rewrite.cc store_size.cc
  LIBS keyway_common keyway_layout keyway_offline keyway_plugin_host keyway_system keyway_times)
keyway_host_library(keyway_start COLD FOLDER start
  SOURCES client_urls.cc config_checks.cc core_options.cc readiness.cc silent_members.cc
          path_options.cc start_policy.cc warnings.cc
  LIBS keyway_common keyway_data)
keyway_host_library(keyway_policy FOLDER policy
  SOURCES auto_compaction.cc autopilot.cc browse.cc change_warnings.cc history_scan.cc key_search.cc lock_delay.cc policy_host.cc
          restore_requests.cc witnesses.cc
          copy_guard.cc quota_usage.cc rule_requests.cc slow_leader.cc space_guard.cc transfer_backoff.cc
  LIBS keyway_api keyway_limits keyway_sdk keyway_text)
keyway_host_library(keyway_live_options COLD FOLDER live
  SOURCES edited_options.cc issuer_settings.cc live_config.cc option_table.cc overlay.cc plugin_updates.cc
          settings_json.cc
  LIBS keyway_start)
keyway_host_library(keyway_admission FOLDER admission
  SOURCES delay_queues.cc gate.cc holders.cc key_accesses.cc policy_gate.cc ranking.cc request_cost.cc stand_in_requests.cc
          policy_watches.cc
  LIBS keyway_base keyway_limits keyway_plugin_host absl::btree)
keyway_host_library(keyway_memory LIGHT FOLDER memory SOURCES heap.cc memory_guard.cc memory_policy.cc
  LIBS keyway_base keyway_resources keyway_system)
keyway_host_library(keyway_telemetry FOLDER telemetry
  SOURCES disk_metrics.cc observers.cc quota_metrics.cc request_reporter.cc site_lag.cc thread_metrics.cc
          client_tracker.cc closed_prefix_clients.cc vitals.cc directory_probe.cc
  LIBS keyway_admission keyway_api keyway_limits keyway_live_options)
keyway_host_library(keyway_restart COLD FOLDER restart SOURCES restart_faults.cc restart_monitor.cc restart_probe.cc
  start_setup.cc LIBS keyway_start)
keyway_host_library(keyway_reports COLD FOLDER reports
  SOURCES closed_prefixes_json.cc inventory_json.cc member_reports.cc node_presenter.cc report_json.cc
  LIBS keyway_admission keyway_telemetry keyway_times)
# This library replaces operator new and pthread_create(), so only keywayd and its test may link it.
keyway_host_library(keyway_last_words LIGHT FOLDER system
  SOURCES last_words.cc libc_hooks.cc library_copies.cc plugin_libraries.cc plugin_watchdog.cc stack_trace.cc
  LIBS keyway_layout keyway_plugin_host keyway_process keyway_status)
# Each folder of plugins/ is named after its plugin. The list has the form ",a,b,".
file(GLOB bundled_plugins RELATIVE ${CMAKE_SOURCE_DIR}/plugins ${CMAKE_SOURCE_DIR}/plugins/*/CMakeLists.txt)
string(REGEX REPLACE "/CMakeLists.txt;?" "," bundled_plugins "${bundled_plugins}")
target_compile_definitions(keyway_last_words PRIVATE KEYWAY_BUNDLED_PLUGINS=",${bundled_plugins}")
keyway_host_library(keyway_host LIGHT FOLDER node
  SOURCES daemon.cc kernel_table.cc node_host.cc offline_work.cc running_node.cc
  LIBS keyway_core keyway_last_words keyway_memory keyway_policy keyway_reports keyway_restart)

keyway_test(NAME plugin_host_test
  SOURCES auth/authenticator_chain_test.cc plugins/dist_lock_test.cc plugins/option_faults_test.cc
          plugins/plugin_set_test.cc
  LIBS keyway_plugin_host keyway_fixtures check-host_static)
keyway_test(NAME offline_test
  SOURCES offline/etcd_replay_test.cc offline/offline_recovery_test.cc offline/state_import_test.cc offline/store_format_test.cc
  LIBS keyway_offline)
keyway_test(NAME data_test SOURCES common/channel_test.cc data/member_directory_test.cc data/store_size_test.cc
  LIBS keyway_data)
keyway_test(NAME host_test
  SOURCES admission/delay_queues_test.cc admission/key_accesses_test.cc
          admission/ranking_test.cc memory/memory_policy_test.cc live/live_options_test.cc
          live/plugin_updates_test.cc policy/auto_compaction_test.cc policy/autopilot_test.cc policy/key_search_test.cc
          policy/change_warnings_test.cc policy/slow_leader_test.cc policy/space_guard_test.cc
          reports/closed_prefixes_json_test.cc
          reports/inventory_json_test.cc reports/presentation_test.cc reports/member_reports_test.cc system/daemon_test.cc system/log_outputs_test.cc
          telemetry/site_lag_test.cc telemetry/trails_test.cc telemetry/vitals_test.cc times/times_test.cc
          telemetry/directory_probe_test.cc restart/restart_schedule_test.cc node/wakeup_probe_test.cc
          live/edited_options_test.cc restart/start_setup_test.cc
          ../kernel/api/kernel_test.cc policy/closed_prefixes_test.cc
  LIBS keyway_memory keyway_policy keyway_reports keyway_restart)
# These tests use a fake member, and link none of the kernel's replicated logic.
keyway_test(NAME gates_test
  SOURCES admission/gate_test.cc admission/policy_gate_test.cc memory/memory_guard_test.cc
  LIBS keyway_admission keyway_memory)
keyway_test(NAME last_words_test SOURCES system/last_words_test.cc LIBS keyway_last_words)
