# SPDX-License-Identifier: Apache-2.0
add_library(keyway_engine STATIC engine.cc format1.cc kept_meta.cc read_ahead.cc records.cc salvage.cc scan.cc
  store_writer.cc stray_records.cc)
target_link_libraries(keyway_engine PUBLIC keyway_state)
keyway_test(NAME engine_test SOURCES engine_test.cc records_test.cc salvage_test.cc scan_test.cc
  store_writer_test.cc LIBS keyway_engine)
