# SPDX-License-Identifier: Apache-2.0
add_library(keyway_presentation STATIC key_search.cc node_presenter.cc report_json.cc)
target_link_libraries(keyway_presentation PUBLIC keyway_base keyway_text absl::strings)
keyway_test(NAME presentation_test SOURCES presentation_test.cc LIBS keyway_presentation)
