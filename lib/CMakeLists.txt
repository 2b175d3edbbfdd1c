# SPDX-License-Identifier: Apache-2.0
add_subdirectory(etcd_file)
keyway_component(backup NAME "The backup library" NEEDS openssl curl expat json)
add_subdirectory(console)
add_subdirectory(go_syntax)
add_subdirectory(release)
keyway_component(proto NAME "The etcd message library" NEEDS protobuf protoc)
keyway_component(doctor NAME "The diagnosis library" NEEDS protobuf protoc json)
