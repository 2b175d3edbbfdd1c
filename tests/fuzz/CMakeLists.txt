# SPDX-License-Identifier: Apache-2.0
# Each fuzz target compiles only its parser's files, with the checksum replaced by include/keyway/crc32c.h.

add_library(fuzz_target STATIC EXCLUDE_FROM_ALL target.cc)
target_include_directories(fuzz_target PUBLIC include ${CMAKE_SOURCE_DIR})
target_link_libraries(fuzz_target PUBLIC keyway_options keyway_etcd_file keyway_layout keyway_release)
add_custom_target(fuzzers)

# keyway_fuzzer(NAME SOURCES path-from-the-root... [LIBS library...]): the program fuzz-NAME, made from NAME.cc.
function(keyway_fuzzer name)
  cmake_parse_arguments(F "" "" "SOURCES;LIBS" ${ARGN})
  list(TRANSFORM F_SOURCES PREPEND ${CMAKE_SOURCE_DIR}/)
  # Without KEYWAY_FUZZ the target only provides the compile commands that clang-tidy needs.
  add_executable(fuzz-${name} EXCLUDE_FROM_ALL ${name}.cc ${F_SOURCES})
  set_target_properties(fuzz-${name} PROPERTIES UNITY_BUILD OFF RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)
  target_link_libraries(fuzz-${name} PRIVATE fuzz_target ${F_LIBS})
  if(KEYWAY_FUZZ)
    # The linker drops the rest of each file, so its other dependencies need not be linked.
    target_compile_options(fuzz-${name} PRIVATE -fsanitize=fuzzer -ffunction-sections -fdata-sections)
    target_link_options(fuzz-${name} PRIVATE -fsanitize=fuzzer -Wl,--gc-sections -Wl,-z,start-stop-gc)
    add_dependencies(fuzzers fuzz-${name})
  endif()
endfunction()

keyway_fuzzer(http1 SOURCES plugins/api-etcd/http1/http1.cc LIBS keyway_etcd_messages keyway_etcd_descriptors)
keyway_fuzzer(websocket SOURCES plugins/api-etcd/http1/websocket.cc LIBS OpenSSL::Crypto)
keyway_fuzzer(protobuf SOURCES lib/etcd_codec/codec/decode.cc LIBS keyway_etcd_messages)
keyway_fuzzer(peer_frames SOURCES plugins/transport-tcp/wire.cc plugins/transport-tcp/compression.cc
  plugins/transport-grpc/wire.cc kernel/raft/wire.cc
  kernel/replica/peers/peer_wire.cc kernel/member/member_coding.cc kernel/state/proposal.cc kernel/base/bytes.cc kernel/base/reply.cc
  kernel/mvcc/txn_check.cc kernel/state/history.cc kernel/state/rules.cc LIBS absl::inlined_vector absl::flat_hash_map absl::btree
  ${KEYWAY_ZSTD_LIBRARY})
keyway_fuzzer(log_segments SOURCES plugins/log-segmented/recovery.cc plugins/log-segmented/salvage.cc
  plugins/log-segmented/segment_format.cc plugins/log-segmented/segment_pool.cc
  plugins/log-segmented/checkpoint.cc plugins/log-segmented/kept.cc)
keyway_fuzzer(bbolt)
keyway_fuzzer(backup_segment SOURCES lib/backup/continuous/names.cc lib/backup/continuous/segment_reader.cc
  lib/backup/continuous/block_compression.cc LIBS OpenSSL::Crypto ${KEYWAY_ZSTD_LIBRARY})
target_include_directories(fuzz-backup_segment PRIVATE ${CMAKE_SOURCE_DIR}/lib
  $<TARGET_PROPERTY:keyway_backup,INTERFACE_INCLUDE_DIRECTORIES>)
foreach(name http1 websocket protobuf)
  target_include_directories(fuzz-${name} PRIVATE ${CMAKE_SOURCE_DIR}/plugins/api-etcd ${CMAKE_SOURCE_DIR}/lib/etcd_codec)
endforeach()
