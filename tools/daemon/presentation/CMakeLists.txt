# SPDX-License-Identifier: Apache-2.0
add_library(keyway_presentation STATIC inventory_json.cc key_search.cc node_presenter.cc report_json.cc)
target_link_libraries(keyway_presentation PUBLIC keyway_config keyway_text absl::statusor absl::strings)
keyway_test(NAME presentation_test SOURCES inventory_json_test.cc presentation_test.cc LIBS keyway_presentation)
