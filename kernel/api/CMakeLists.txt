# SPDX-License-Identifier: Apache-2.0
add_library(keyway_api STATIC kernel.cc)
target_link_libraries(keyway_api PUBLIC keyway_service)
