# SPDX-License-Identifier: Apache-2.0
find_package(PkgConfig REQUIRED)
pkg_check_modules(KW_NGHTTP2 REQUIRED IMPORTED_TARGET libnghttp2)
find_package(OpenSSL REQUIRED)
find_package(ZLIB REQUIRED)
find_package(nlohmann_json REQUIRED)
find_library(KEYWAY_CARES_LIBRARY cares REQUIRED)

include_directories(${CMAKE_CURRENT_SOURCE_DIR})
keyway_plugin(NAME api-etcd
  SOURCES
  etcd_version.cc server_metrics.cc
  calls/account.cc calls/identity_question.cc calls/methods.cc calls/refusals.cc calls/token.cc calls/token_monitor.cc
  calls/redirect_pacer.cc calls/watch_stream.cc
  codec/encode.cc codec/errors.cc
  gateway/gateway.cc gateway/gateway_metadata.cc gateway/json_messages.cc gateway/json_request.cc
  gateway/json_scalars.cc gateway/json_transcoder.cc gateway/local_client.cc gateway/translation.cc calls/worker_thread.cc
  http1/http1.cc http1/http_routes.cc http1/websocket.cc
  http2/body.cc http2/gzip.cc http2/header_values.cc http2/http2_session.cc http2/request_head.cc
  http2/short_replies.cc http2/stream.cc http2/stream_availability.cc http2/stream_reply.cc
  rpcs/large_range.cc rpcs/lock_election.cc rpcs/recipe.cc rpcs/rpc_cold.cc rpcs/rpc_snapshot.cc rpcs/rpc_stream.cc
  rpcs/rpc_browse.cc rpcs/rpc_unary.cc
  sockets/client_connections.cc sockets/connection.cc sockets/io_thread.cc sockets/poller.cc sockets/tls.cc
  COLD_SOURCES
  finding_monitor.cc options.cc plugin.cc http1/host_names.cc http1/http_mounts.cc
  rpcs/reflection.cc rpcs/rpc_auth.cc rpcs/rpc_failover.cc rpcs/rpc_inspect.cc rpcs/rpc_limits.cc
  rpcs/rpc_quotas.cc rpcs/rpc_records.cc rpcs/rpc_settings.cc rpcs/rpc_times.cc rpcs/rpc_top.cc rpcs/rpc_upgrade.cc
  rpcs/rpc_prefixes.cc rpcs/rpc_restore.cc sockets/endpoints.cc sockets/listener.cc
  rpcs/rpc_session.cc
  LIBS keyway_limits keyway_release keyway_text keyway_tls_socket keyway_doctor keyway_etcd_codec keyway_etcd_file keyway_etcd_messages keyway_etcd_descriptors protobuf::libprotobuf PkgConfig::KW_NGHTTP2
       OpenSSL::SSL OpenSSL::Crypto ZLIB::ZLIB ${KEYWAY_CARES_LIBRARY} absl::btree absl::hash
       nlohmann_json::nlohmann_json)

if(KEYWAY_TESTS)
  add_library(api-etcd-testing STATIC EXCLUDE_FROM_ALL tests/fake_kernel.cc tests/fake_users.cc
              tests/fake_watches.cc
              tests/api_fixture.cc)
  target_include_directories(api-etcd-testing PUBLIC ${CMAKE_CURRENT_SOURCE_DIR}
                             ${CMAKE_CURRENT_SOURCE_DIR}/tests)
  target_include_directories(api-etcd-testing PRIVATE ${CMAKE_SOURCE_DIR})
  target_link_libraries(api-etcd-testing PUBLIC api-etcd_static GTest::gtest)
  keyway_test_code(api-etcd-testing)
  keyway_test(NAME api_etcd_test
    TIMED sockets/poller_test.cc tests/abuse_test.cc tests/budget_test.cc tests/greedy_test.cc tests/grpc_test.cc tests/tls_test.cc
    SOURCES sockets/client_load_test.cc sockets/placement_test.cc sockets/poller_test.cc calls/share_test.cc codec/wire_test.cc tests/abuse_test.cc
      tests/auth_test.cc tests/budget_test.cc tests/etcd_wire_test.cc tests/gateway_test.cc tests/greedy_test.cc
      tests/grpc_test.cc tests/http_test.cc tests/recipe_test.cc tests/reflection_test.cc tests/short_replies_test.cc
      calls/redirect_pacer_test.cc tests/availability_test.cc tests/early_response_test.cc tests/framing_test.cc
      tests/json_transcoder_test.cc tests/keepalive_test.cc tests/memory_test.cc tests/tls_test.cc tests/watch_test.cc
    LIBS api-etcd-testing ${CMAKE_DL_LIBS})
  add_executable(api_etcd_bench_server tests/bench_server.cc)
  target_link_libraries(api_etcd_bench_server PRIVATE api-etcd-testing)
  keyway_slow_targets(api_etcd_bench_server)
  set_target_properties(api_etcd_bench_server PROPERTIES
                        RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)
endif()
