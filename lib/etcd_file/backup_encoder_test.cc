// SPDX-License-Identifier: Apache-2.0
#include "keyway/backup_encoder.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "keyway/bbolt/reader.hpp"

namespace keyway {
namespace {

class BackupEncoderTest : public testing::Test {
 protected:
  static constexpr size_t kChunkRecords = 50;

  void MakeRecords(size_t count, size_t bytes) {
    value_ = std::string("\x0a\x01k") + std::string(bytes, 'v');
    records_.clear();
    for (size_t i = 0; i < count; ++i) {
      records_.push_back({.revision = static_cast<int64_t>(i) + 2, .record = Slice(value_)});
    }
    snapshot_.revision = static_cast<int64_t>(count) + 1;
    snapshot_.record_count_max = count;
    snapshot_.record_bytes_max = count * value_.size();
  }

  // Returns the file, or nothing if the encoder refuses a chunk. The first chunk has only a lease.
  std::optional<std::string> Encode(BackupEncoder::Options options = {.etcd_version = "3.7.0"}) {
    BackupEncoder encoder(std::move(options));
    const kw_snapshot_lease lease = {.id = 7, .granted_ttl_s = 60};
    kw_snapshot chunk = snapshot_;
    chunk.leases = &lease;
    chunk.lease_count = 1;
    kw_reply reply = {};
    reply.snapshot = &chunk;
    EXPECT_TRUE(encoder.Add(reply));
    EXPECT_FALSE(encoder.bytes().has_value());
    std::string file;
    for (size_t first = 0; chunk.is_last == 0; first += kChunkRecords) {
      chunk = snapshot_;
      chunk.records = records_.data() + first;
      chunk.record_count = std::min(kChunkRecords, records_.size() - first);
      chunk.is_last = first + kChunkRecords >= records_.size() ? 1 : 0;
      if (!encoder.Add(reply)) return std::nullopt;
      file += encoder.TakeOutput();
      EXPECT_GE(file.size(), 2 * bbolt::kPageBytes);  // The file begins with the first record.
    }
    while (!encoder.is_complete()) {
      const std::string pages = encoder.TakeOutput();
      EXPECT_LE(pages.size(), size_t{2} << 20);
      file += pages;
    }
    EXPECT_EQ(encoder.bytes(), file.size());
    return file;
  }

  static std::vector<std::string> ReadValues(const std::string& file, std::string_view bucket,
                                             std::string_view only_key = "") {
    bbolt::Reader reader;
    std::string error;
    std::vector<std::string> values;
    const auto visit = [&](std::string_view key, std::string_view value) {
      if (only_key.empty() || key == only_key) values.emplace_back(value);
      return true;
    };
    EXPECT_TRUE(reader.Open(file, &error) && reader.Scan(bucket, &error, visit)) << error;
    return values;
  }

  std::string value_;
  std::vector<kw_snapshot_record> records_;
  kw_snapshot snapshot_ = {.size = sizeof(kw_snapshot)};
};

TEST_F(BackupEncoderTest, AnExactBoundIsEnoughForAnyRecordsAndWastesLittle) {
  for (const auto& [count, bytes] : std::vector<std::pair<size_t, size_t>>{
           {0, 0}, {1, 0}, {60'000, 0}, {3000, 10'000}, {700, 4060}, {130, 262'144}, {3, 1'500'000}}) {
    MakeRecords(count, bytes);

    const std::string file = Encode().value_or("");

    EXPECT_EQ(ReadValues(file, "key"), std::vector(count, value_)) << count << " of " << bytes;
    EXPECT_EQ(ReadValues(file, "lease").size(), 1U);
    EXPECT_LE(file.size(), (count * (value_.size() + 34) * 102 / 100) + (20 * bbolt::kPageBytes));
  }
}

TEST_F(BackupEncoderTest, ALooseBoundIsPaddedInSmallSteps) {
  MakeRecords(10, 100);
  snapshot_.record_bytes_max = 20'000'000;

  const std::string file = Encode().value_or("");

  EXPECT_GT(file.size(), 20'000'000U);
  EXPECT_EQ(ReadValues(file, "key").size(), 10U);
}

TEST_F(BackupEncoderTest, RecordsBeyondTheBoundAreRefused) {
  MakeRecords(100, 100);
  --snapshot_.record_bytes_max;
  EXPECT_FALSE(Encode().has_value());

  MakeRecords(100, 100);
  --snapshot_.record_count_max;
  EXPECT_FALSE(Encode().has_value());
}

TEST_F(BackupEncoderTest, AnIncrementHasItsOwnRecordsAndTheFingerprintOfItsBase) {
  const auto read_proof = [](const std::string& file) {
    return BackupProof::Decode(ReadValues(file, "meta", BackupProof::kKey).at(0)).value_or(BackupProof());
  };
  MakeRecords(69, 100);
  const BackupProof base = read_proof(Encode({.etcd_version = "3.7.0", .has_proof = true}).value_or(""));
  MakeRecords(120, 100);
  const BackupProof full = read_proof(Encode({.etcd_version = "3.7.0", .has_proof = true}).value_or(""));
  snapshot_.record_count_max = 52;
  snapshot_.record_bytes_max = 52 * value_.size();

  const std::string file =
      Encode({.etcd_version = "3.7.0", .from_revision = 70, .has_proof = true}).value_or("");

  EXPECT_EQ(ReadValues(file, "key").size(), 52U);
  EXPECT_EQ(base.base.revision, 0);
  EXPECT_TRUE(read_proof(file).base.Matches(base.end));
  EXPECT_TRUE(read_proof(file).end.Matches(full.end));
  EXPECT_FALSE(base.end.Matches(full.end));
}

}  // namespace
}  // namespace keyway
