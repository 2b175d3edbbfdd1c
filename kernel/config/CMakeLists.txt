# SPDX-License-Identifier: Apache-2.0
add_library(keyway_config STATIC bounds.cc deployment.cc document.cc schema.cc config.cc)
target_sources(keyway_config PRIVATE stacks.cc)
target_link_libraries(keyway_config PUBLIC keyway_base)
keyway_compile_quickly(keyway_config)
keyway_test(NAME config_test SOURCES config_test.cc LIBS keyway_config)
