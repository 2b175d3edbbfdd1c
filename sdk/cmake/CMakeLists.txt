# SPDX-License-Identifier: Apache-2.0
# The component `sdk`: all that a plugin is built with, and tried with. It may lie anywhere.
#   cmake --install build --component sdk --prefix PREFIX
include(CMakePackageConfigHelpers)
set(sdk ${PROJECT_SOURCE_DIR}/sdk)

install(DIRECTORY ${sdk}/include/keyway ${sdk}/cpp/keyway DESTINATION include COMPONENT sdk
  FILES_MATCHING PATTERN "*.h" PATTERN "*.hpp")

write_basic_package_version_file(keyway-config-version.cmake COMPATIBILITY SameMajorVersion ARCH_INDEPENDENT)
install(FILES keyway-config.cmake keyway-plugin.cmake ${CMAKE_CURRENT_BINARY_DIR}/keyway-config-version.cmake
  DESTINATION lib/cmake/keyway COMPONENT sdk)
list(TRANSFORM KEYWAY_REQUIRED_DEFINITIONS PREPEND -D OUTPUT_VARIABLE required_flags)
list(JOIN required_flags " " required_flags)
configure_file(keyway.pc.in keyway.pc @ONLY)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/keyway.pc DESTINATION lib/pkgconfig COMPONENT sdk)

install(FILES ${PROJECT_SOURCE_DIR}/cmake/plugin.version ${sdk}/RULES.md DESTINATION share/keyway COMPONENT sdk)
install(DIRECTORY ${sdk}/templates DESTINATION share/keyway COMPONENT sdk PATTERN templates/README.md EXCLUDE)
install(DIRECTORY ${sdk}/rust/keyway DESTINATION share/keyway/rust COMPONENT sdk OPTIONAL
  PATTERN target EXCLUDE PATTERN Cargo.lock EXCLUDE)

# What `keywayctl plugin test` runs, if it is built; all else needs no compiler.
install(PROGRAMS ${CMAKE_RUNTIME_OUTPUT_DIRECTORY}/keyway-plugin-test DESTINATION bin COMPONENT sdk OPTIONAL)

# The build tree has the layout of an installation, so that `keywayctl plugin new` works from there, too.
add_custom_target(sdk ALL COMMENT "The SDK, to ${CMAKE_BINARY_DIR}"
  COMMAND ${CMAKE_COMMAND} --install ${CMAKE_BINARY_DIR} --component sdk --prefix ${CMAKE_BINARY_DIR} > sdk.log)
