# SPDX-License-Identifier: Apache-2.0
find_package(CURL REQUIRED)  # Only the headers are used: the SDK loads the library at run time.
find_package(OpenSSL REQUIRED)
find_package(EXPAT REQUIRED)
find_package(nlohmann_json REQUIRED)

add_library(keyway_backup STATIC name.cc bucket.cc place.cc place_status.cc s3/xml.cc s3/profiles.cc s3/settings.cc s3/reply.cc
  s3/credential_source.cc s3/credentials.cc s3/client.cc s3/object_list.cc)
target_include_directories(keyway_backup PUBLIC ${CMAKE_CURRENT_SOURCE_DIR}/.. ${CURL_INCLUDE_DIRS})
target_link_libraries(keyway_backup PUBLIC keyway_options keyway_etcd_file keyway_layout keyway_status ${CMAKE_DL_LIBS} OpenSSL::Crypto
  absl::cord absl::status absl::statusor absl::strings
  PRIVATE keyway_release ${KEYWAY_ZSTD_LIBRARY} EXPAT::EXPAT nlohmann_json::nlohmann_json)

target_sources(keyway_backup PRIVATE encrypted_file.cc continuous/catalog.cc continuous/chain_walk.cc continuous/names.cc
  continuous/segment_reader.cc continuous/segment_writer.cc continuous/block_compression.cc continuous/branches.cc)

keyway_test(NAME backup_test SOURCES backup_test.cc encrypted_file_test.cc continuous/continuous_test.cc s3/s3_test.cc
  continuous/block_compression_test.cc s3/signature_test.cc LIBS keyway_backup GTest::gmock)
