# SPDX-License-Identifier: Apache-2.0
set(web ${CMAKE_SOURCE_DIR}/plugins/console/web)
file(GLOB_RECURSE files CONFIGURE_DEPENDS ${web}/*.html ${web}/*.css ${web}/*.js ${web}/*.svg ${web}/*.json)
set(embeds "")
set(rows "")
set(index 0)
foreach(file ${files})
  file(RELATIVE_PATH path ${web} ${file})
  string(APPEND embeds "KW_EMBED(keyway_console_asset_${index}, \"${file}\")\n")
  string(APPEND rows "      KW_ASSET(keyway_console_asset_${index}, \"${path}\")\n")
  math(EXPR index "${index} + 1")
endforeach()
configure_file(assets.cc.in assets.cc @ONLY)
set_source_files_properties(${CMAKE_CURRENT_BINARY_DIR}/assets.cc PROPERTIES
  OBJECT_DEPENDS "${files}" SKIP_UNITY_BUILD_INCLUSION ON)

add_library(keyway_console STATIC site.cc sso.cc ${CMAKE_CURRENT_BINARY_DIR}/assets.cc)
target_include_directories(keyway_console PUBLIC ${CMAKE_CURRENT_SOURCE_DIR}/..)
target_compile_definitions(keyway_console PRIVATE KEYWAY_CONSOLE_VERSION="${PROJECT_VERSION}")
target_link_libraries(keyway_console PUBLIC keyway_options keyway_sdk)
# A compiler cache does not notice that a file included by the assembler has changed.
set_target_properties(keyway_console PROPERTIES CXX_COMPILER_LAUNCHER "" DISABLE_PRECOMPILE_HEADERS ON)
keyway_compile_quickly(keyway_console)
