# SPDX-License-Identifier: Apache-2.0
add_subdirectory(cmake)
add_subdirectory(cpp)
add_subdirectory(rust)
keyway_component(validator NAME keyway-plugin-test NEEDS gtest cli11 json openssl)
