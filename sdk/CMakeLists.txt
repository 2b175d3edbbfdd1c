# SPDX-License-Identifier: Apache-2.0
add_subdirectory(abi)
add_subdirectory(cmake)
add_subdirectory(cpp)
keyway_component(etcd NAME keyway-etcd NEEDS openssl pkgconfig yaml cares)
add_subdirectory(rust)
keyway_component(validator NAME keyway-plugin-test NEEDS gtest cli11 json)
keyway_component(ctl NAME keywayctl NEEDS openssl curl expat json protobuf protoc pkgconfig nghttp2 cli11 cares)
