# SPDX-License-Identifier: Apache-2.0
# keyway-sim with the mutants built in. The kernel and the log are compiled a second time, from a scratch copy that has
# the patches applied. The simulator and all headers are the same. These programs are never installed.
find_package(Python3 COMPONENTS Interpreter)
if(KEYWAY_INSTRUMENTED OR NOT Python3_FOUND)
  return()
endif()

set(originals)
foreach(target keyway_base keyway_raft keyway_mvcc keyway_watch keyway_lease keyway_member keyway_auth keyway_state keyway_engine
    keyway_replica keyway_service keyway_core keyway_policy log-segmented_objects)
  get_target_property(files ${target} SOURCES)
  get_target_property(folder ${target} SOURCE_DIR)
  file(RELATIVE_PATH folder ${CMAKE_SOURCE_DIR} ${folder})
  list(TRANSFORM files PREPEND ${folder}/)
  list(APPEND originals ${files})
endforeach()

# This step runs in every build of the mutants, but writes only the copies that have changed.
set(scratch ${CMAKE_CURRENT_BINARY_DIR}/patched)
list(TRANSFORM originals PREPEND ${scratch}/ OUTPUT_VARIABLE sources)
add_custom_target(keyway_mutants_sources BYPRODUCTS ${sources} COMMENT "Applying the mutants' patches" VERBATIM
  COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/apply_patches.py ${scratch} ${originals})

# The plugin and the kernel have names in common that no other program sees together. The plugin also includes its
# headers without their folder.
list(FILTER originals INCLUDE REGEX "^plugins/")
list(TRANSFORM originals PREPEND ${scratch}/ OUTPUT_VARIABLE plugin_sources)
set_source_files_properties(${plugin_sources} PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON
  INCLUDE_DIRECTORIES ${CMAKE_SOURCE_DIR}/plugins/log-segmented)

add_library(keyway_mutants OBJECT ${sources})
add_dependencies(keyway_mutants keyway_mutants_sources)
target_compile_options(keyway_mutants PRIVATE "SHELL:-include tests/mutants/kernel/mutant.h")
target_compile_definitions(keyway_mutants PUBLIC KEYWAY_MUTANTS PRIVATE KW_STATIC_PLUGINS)
target_link_libraries(keyway_mutants PRIVATE keyway_sim)
set_target_properties(keyway_mutants PROPERTIES UNITY_BUILD_BATCH_SIZE 10)  # Its batches span several libraries.

# What is compiled there comes before what the libraries have of the same name.
add_executable(keyway-sim-mutants ${CMAKE_SOURCE_DIR}/tests/sim/world/main.cc)
target_link_libraries(keyway-sim-mutants PRIVATE keyway_mutants keyway_sim)

set(world ${CMAKE_SOURCE_DIR}/tests/sim/world)
add_executable(mutants_defects_test defects.cc ${world}/compaction_test.cc
  ${world}/damaged_snapshot_test.cc ${world}/auto_state_test.cc ${world}/membership_test.cc ${world}/old_copy_test.cc
  ${world}/site_test.cc ${world}/users_test.cc ${world}/slowness_test.cc ${world}/stranger_test.cc ${world}/two_clusters_test.cc
  ${world}/failover_test.cc ${world}/round_trips_test.cc ${world}/closed_prefix_test.cc
  ${CMAKE_SOURCE_DIR}/kernel/service/early_digest_test.cc
  ${CMAKE_SOURCE_DIR}/kernel/raft/raft_explorer_test.cc ${CMAKE_SOURCE_DIR}/kernel/raft/raft_shortcuts_test.cc
  ${CMAKE_SOURCE_DIR}/kernel/replica/membership/joining_test.cc ${CMAKE_SOURCE_DIR}/kernel/engine/store_writer_test.cc
  ${CMAKE_SOURCE_DIR}/kernel/lease/lease_table_test.cc ${CMAKE_SOURCE_DIR}/kernel/raft/raft_replication_test.cc
  ${CMAKE_SOURCE_DIR}/kernel/raft/raft_read_test.cc ${CMAKE_SOURCE_DIR}/kernel/raft/testing/cluster_harness.cc
  ${CMAKE_SOURCE_DIR}/kernel/raft/testing/raft_invariants.cc ${CMAKE_SOURCE_DIR}/kernel/raft/raft_test.cc
  ${CMAKE_SOURCE_DIR}/kernel/raft/raft_walk_test.cc
  ${CMAKE_SOURCE_DIR}/plugins/log-segmented/recovery_test.cc)
set_source_files_properties(${CMAKE_SOURCE_DIR}/plugins/log-segmented/recovery_test.cc PROPERTIES
  SKIP_UNITY_BUILD_INCLUSION ON INCLUDE_DIRECTORIES ${CMAKE_SOURCE_DIR}/plugins/log-segmented)
target_link_libraries(mutants_defects_test PRIVATE keyway_mutants keyway_sim keyway_raft_explorer GTest::gtest)
set_target_properties(keyway_mutants keyway-sim-mutants mutants_defects_test PROPERTIES EXCLUDE_FROM_ALL ON)
add_dependencies(release-tests keyway-sim-mutants mutants_defects_test)
keyway_compile_quickly(mutants_defects_test)
keyway_add_test(NAME mutants_defects CONFIGURATIONS Slow COMMAND mutants_defects_test)
set_tests_properties(mutants_defects PROPERTIES LABELS "sim;release" TIMEOUT 1200)
set_target_properties(keyway-sim-mutants mutants_defects_test
  PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/tests)

keyway_add_test(NAME mutants_table COMMAND Python3::Interpreter -B ${CMAKE_CURRENT_SOURCE_DIR}/table_test.py)
keyway_add_test(NAME mutants_patches COMMAND Python3::Interpreter -B ${CMAKE_CURRENT_SOURCE_DIR}/apply_patches_test.py)
keyway_add_test(NAME mutants_quick CONFIGURATIONS Slow
  COMMAND Python3::Interpreter ${CMAKE_CURRENT_SOURCE_DIR}/run.py --quick --binary $<TARGET_FILE:keyway-sim-mutants>)
# While no mutant is active, the patched copy must behave like the product.
keyway_add_test(NAME mutants_off_equals_product CONFIGURATIONS Slow COMMAND bash -c
  "run() { \"$1\" --seeds 1..20 --verbose | grep -o '^seed.* hash [0-9a-f]*'; }; a=$(run \"$1\"); b=$(run \"$2\"); test -n \"$a\" -a \"$a\" = \"$b\""
  bash $<TARGET_FILE:keyway-sim> $<TARGET_FILE:keyway-sim-mutants>)
set_tests_properties(mutants_quick mutants_off_equals_product PROPERTIES LABELS "sim;release" TIMEOUT 600)
