# SPDX-License-Identifier: Apache-2.0
# The install component `server`: programs, plugins, manual, examples, alert rules and dashboard. sdk/cmake defines the
# component `sdk`.
# The programs find the plugins and each other relative to their own path, so the layout is fixed and relocatable.

foreach(program keywayd keywayctl keyway-etcd)
  if(TARGET ${program})
    install(PROGRAMS $<TARGET_FILE:${program}> DESTINATION bin COMPONENT server)
  endif()
endforeach()
get_property(plugins GLOBAL PROPERTY KEYWAY_PLUGINS)
foreach(plugin IN LISTS plugins)
  install(FILES $<TARGET_FILE:${plugin}> DESTINATION lib/keyway/plugins COMPONENT server)
endforeach()

# `keywayctl dist build` runs these scripts, and copies the licences and the service files into its packages.
install(DIRECTORY packaging/dist DESTINATION share/keyway COMPONENT server USE_SOURCE_PERMISSIONS
  FILES_MATCHING PATTERN "*.py" PATTERN "*.toml" PATTERN "*.c" PATTERN __pycache__ EXCLUDE)
install(FILES packaging/keyway.toml DESTINATION share/keyway COMPONENT server)
install(DIRECTORY ${CMAKE_BINARY_DIR}/share/keyway/licenses DESTINATION share/keyway COMPONENT server OPTIONAL)
install(FILES packaging/debian/keyway.service packaging/debian/keyway.postinst packaging/debian/keyway.postrm
  DESTINATION share/keyway/debian COMPONENT server)

# Helm reads only files inside a chart, so the chart holds the one copy of the alert rules and the dashboard.
install(DIRECTORY packaging/helm/keyway/monitoring DESTINATION share/keyway COMPONENT server)

install(DIRECTORY docs/ packaging/examples DESTINATION share/doc/keyway COMPONENT server USE_SOURCE_PERMISSIONS)

# The manual names this directory, which is where the package keyway-dev has the examples.
install(DIRECTORY sdk/examples DESTINATION share/doc/keyway-dev COMPONENT examples USE_SOURCE_PERMISSIONS
  PATTERN build EXCLUDE PATTERN target EXCLUDE)
