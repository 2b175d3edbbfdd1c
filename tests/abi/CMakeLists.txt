# SPDX-License-Identifier: Apache-2.0
add_subdirectory(promise)

# What an interface of the ABI promises, of every plugin that provides it: sdk/validator, on the files that are shipped.
# keyway_validate(NAME PLUGIN [SLOW] [OPTION=VALUE ...] [--FLAG=VALUE ...])
function(keyway_validate name plugin)
  if(NOT TARGET ${plugin})
    return()
  endif()
  cmake_parse_arguments(V SLOW "" "" ${ARGN})
  set(tier)
  if(V_SLOW)
    set(tier CONFIGURATIONS Slow)
  endif()
  set(words --seed=1) # The default seed differs in each run.
  foreach(option ${V_UNPARSED_ARGUMENTS})
    if(NOT option MATCHES "^--")
      list(APPEND words --option)
    endif()
    list(APPEND words ${option})
  endforeach()
  set(command keyway-plugin-test $<TARGET_FILE:${plugin}> ${words}
    --time-limit $<IF:$<BOOL:${KEYWAY_INSTRUMENTED}>,480,120> --plugins ${KEYWAY_PLUGIN_DIR})
  set(long KvStoreScale.* KvStorePowerCut.NeverSplits* KvStorePowerCut.KeepsSyncedWrites* KvStoreDamage.*)
  set(environment "LSAN_OPTIONS=suppressions=${CMAKE_SOURCE_DIR}/tests/sanitizers/lsan.supp")
  if(plugin STREQUAL "log-segmented") # It uses direct I/O only on a disk.
    list(APPEND environment ${KEYWAY_TEST_ON_DISK})
  endif()
  list(TRANSFORM long PREPEND --skip= OUTPUT_VARIABLE without_long)
  keyway_add_test(NAME validator_${name} ${tier} COMMAND ${command} ${without_long})
  # The longest of these take half a minute, so a COST makes ctest start them first.
  set_tests_properties(validator_${name} PROPERTIES TIMEOUT 600 COST 30 ENVIRONMENT "${environment}")
  # The long tests of an engine are a slow test of their own. CI runs them for the default engine.
  if(plugin MATCHES "^(storage-|encryption)")
    list(TRANSFORM long PREPEND --only= OUTPUT_VARIABLE only_long)
    keyway_add_test(NAME validator_${name}_long CONFIGURATIONS Slow COMMAND ${command} ${only_long})
    set_tests_properties(validator_${name}_long PROPERTIES TIMEOUT 900 COST 30 ENVIRONMENT "${environment}")
    if(NOT name STREQUAL "lmdb")
      set_tests_properties(validator_${name}_long PROPERTIES LABELS release)
    endif()
  endif()
endfunction()
keyway_validate(lmdb storage-lmdb map_size=1MiB) # The least that can be asked for.
# Small files, so that they grow, fill and are replaced.
keyway_validate(rocksdb storage-rocksdb write_buffer=1MiB)
keyway_validate(rocksdb_wal storage-rocksdb SLOW write_buffer=1MiB wal=true)
keyway_validate(log log-segmented segment_bytes=64KiB)
keyway_validate(encryption encryption --inner=log-segmented --inner-option=segment_bytes=64KiB)
foreach(plugin transport-tcp auth-password metrics-prometheus audit-file traces-otlp backup console rate-limit flight-recorder)
  keyway_validate(${plugin} ${plugin})
endforeach()
keyway_validate(auth-oidc auth-oidc issuer=https://issuer.invalid audiences=keyway group_roles=dev=developers
  jwks_file=${CMAKE_CURRENT_SOURCE_DIR}/jwks.json)
keyway_validate(webhook webhook socket=/nonexistent/webhook.sock)
keyway_validate(transport-grpc transport-grpc)
keyway_validate(api-etcd api-etcd listen=http://127.0.0.1:0)
set(pki ${CMAKE_CURRENT_BINARY_DIR})
keyway_add_test(NAME validator_certificate COMMAND openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost
  -addext subjectAltName=IP:127.0.0.1 -keyout ${pki}/key.pem -out ${pki}/cert.pem)
set_tests_properties(validator_certificate PROPERTIES FIXTURES_SETUP certificate)
keyway_validate(auth-mtls auth-mtls cert_file=${pki}/cert.pem key_file=${pki}/key.pem ca_file=${pki}/cert.pem)
set_tests_properties(validator_auth-mtls PROPERTIES FIXTURES_REQUIRED certificate)

if(TARGET storage-rocksdb)
  keyway_test(NAME abi_engines_test SOURCES engines_test.cc LIBS storage-lmdb_static storage-rocksdb_static)
  target_include_directories(abi_engines_test PRIVATE ${CMAKE_SOURCE_DIR})
endif()

keyway_test(NAME free_port_test SOURCES free_port_test.cc)
