# SPDX-License-Identifier: Apache-2.0
add_library(keywayd_objects OBJECT main.cc signals.cc)
target_link_libraries(keywayd_objects PUBLIC keyway_host keyway_build_info)

# keyway_daemon(NAME PLUGINS...): the program, with these plugins in it; it loads the others.
function(keyway_daemon NAME)
  set(declarations)
  set(registrations)
  foreach(plugin IN LISTS ARGN)
    string(REPLACE "-" "_" entry kw_plugin_entry_${plugin})
    string(APPEND declarations "extern \"C\" const kw_entry* ${entry}();\n")
    string(APPEND registrations "  RegisterStaticPlugin(${entry}());\n")
  endforeach()
  configure_file(static_plugins.cc.in ${NAME}_plugins.cc @ONLY)
  add_executable(${NAME} ${CMAKE_CURRENT_BINARY_DIR}/${NAME}_plugins.cc)
  # The linker keeps the first copy of an inline function, so the fully optimized objects come first.
  foreach(library raft mvcc watch lease state engine replica service core admission)
    target_sources(${NAME} PRIVATE $<TARGET_OBJECTS:keyway_${library}>)
  endforeach()
  target_link_libraries(${NAME} PRIVATE keywayd_objects)
  keyway_relocatable(${NAME})
  target_link_options(${NAME} PRIVATE -Wl,--as-needed)
  keyway_loads_plugins(${NAME})
endfunction()
keyway_daemon(keywayd)
keyway_find_missing(missing openssl zlib protobuf protoc json pkgconfig nghttp2 cares crypt lmdb zstd)
if(NOT missing)
  keyway_daemon(keywayd-static ${KEYWAY_STATIC_PLUGINS})
endif()

if(KEYWAY_TESTS AND NOT KEYWAY_SANITIZE)
  # The kernel links nothing but libc, libstdc++ and Abseil.
  keyway_add_test(NAME keywayd_needed COMMAND ${CMAKE_COMMAND} -DFILE=$<TARGET_FILE:keywayd>
    -P ${CMAKE_CURRENT_SOURCE_DIR}/check_needed.cmake)
endif()

if(KEYWAY_TESTS)
  # The examples are configurations that this program takes. One needs certificates, so it is tried in a copy.
  set(examples ${CMAKE_CURRENT_BINARY_DIR}/examples)
  keyway_add_test(NAME example_certificates COMMAND sh -c
    "rm -rf '${examples}' && mkdir -p '${examples}' && cp -R '${CMAKE_SOURCE_DIR}/packaging/examples/.' '${examples}' && '${examples}/mtls/make-certs.sh' '${examples}/mtls/certs'")
  set_tests_properties(example_certificates PROPERTIES FIXTURES_SETUP examples)
  foreach(example single-node three-nodes/a three-nodes/b three-nodes/c
          single-node-rocksdb mixed-engines/a mixed-engines/b mixed-engines/c
          three-nodes-grpc/a three-nodes-grpc/b three-nodes-grpc/c mtls/a mtls/b mtls/c)
    if(example MATCHES "grpc" AND KEYWAY_SANITIZE STREQUAL "thread")
      continue() # tests/sanitizers/README.md
    endif()
    set(needs)
    if(example MATCHES "grpc")
      set(needs grpcpp)
    elseif(example MATCHES "rocksdb|mixed")
      set(needs rocksdb)
    endif()
    keyway_find_missing(missing_engine ${needs})
    if(missing OR missing_engine)
      continue()
    endif()
    string(REPLACE "/" "_" name ${example})
    keyway_add_test(NAME example_${name} COMMAND keywayd --check-config --config ${examples}/${example}.toml)
    get_filename_component(folder ${examples}/${example} DIRECTORY)
    set_tests_properties(example_${name} PROPERTIES FIXTURES_REQUIRED examples WORKING_DIRECTORY ${folder})
  endforeach()
endif()

find_package(Python3 COMPONENTS Interpreter)
if(KEYWAY_TESTS AND Python3_FOUND)
  keyway_add_test(NAME keywayd_test
    COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/keywayd_test.py $<TARGET_FILE:keywayd>)
  set_tests_properties(keywayd_test PROPERTIES TIMEOUT 1200)
  keyway_add_test(NAME keywayd_test_timed CONFIGURATIONS Timed
    COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/keywayd_test.py $<TARGET_FILE:keywayd> -k sigterm)
  set_tests_properties(keywayd_test_timed PROPERTIES ENVIRONMENT KEYWAY_TIMED=1 LABELS timed)
endif()
