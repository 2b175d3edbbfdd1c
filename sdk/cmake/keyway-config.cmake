# SPDX-License-Identifier: Apache-2.0
# What find_package(keyway) gives: the target keyway::sdk (headers in C and C++) and keyway_add_plugin().
get_filename_component(KEYWAY_SDK "${CMAKE_CURRENT_LIST_DIR}/../../.." REALPATH)

include("${CMAKE_CURRENT_LIST_DIR}/keyway-plugin.cmake")
keyway_define_sdk("${KEYWAY_SDK}/share/keyway/plugin.version" "${KEYWAY_SDK}/include")
