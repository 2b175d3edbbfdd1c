// SPDX-License-Identifier: Apache-2.0
//
// Fuzzes the reader of bbolt files, the format of etcd's database and of Keyway's backups.
#include <cstring>
#include <optional>

#include "keyway/bbolt/reader.hpp"
#include "keyway/bbolt/writer.hpp"
#include "target.h"

namespace keyway::fuzz {
namespace {

// Corrects the checksum of the meta page at `offset`, so that a mutated meta page is still read.
void SealMetaPage(size_t offset, std::vector<char>* file) {
  if (file->size() < offset + bbolt::kHeadBytes + bbolt::kMetaBytes) return;
  char* meta = file->data() + offset + bbolt::kHeadBytes;
  constexpr size_t kCoveredBytes = bbolt::kMetaBytes - sizeof(uint64_t);
  const uint64_t checksum = bbolt::Fnv1a({meta, kCoveredBytes});
  std::memcpy(meta + kCoveredBytes, &checksum, sizeof checksum);
}

bbolt::Layout FillBuckets(bbolt::Writer* writer, int key_count) {
  writer->Begin("key");
  for (int i = 0; i < key_count; ++i) writer->Add(std::to_string(1000 + i), std::string(600, 'v'));
  writer->Begin("meta");
  return writer->Finish();
}

}  // namespace

void FuzzInput(std::string_view input) {
  std::vector<char> bytes(input.begin(), input.end());
  SealMetaPage(0, &bytes);
  SealMetaPage(bbolt::kPageBytes, &bytes);
  const std::string_view file(bytes.data(), bytes.size());

  bbolt::Reader reader;
  std::string error;
  if (!reader.Open(file, &error)) return Require(!error.empty(), "a refusal has a reason");
  for (const std::string& bucket : reader.Buckets()) {
    std::optional<std::string_view> previous;
    const bool is_whole = reader.Scan(bucket, &error, [&](std::string_view key, std::string_view value) {
      Require(IsInside(key, file) && IsInside(value, file), "an item is in the file");
      Require(!previous || *previous < key, "keys ascend");
      previous = key;
      return true;
    });
    Require(is_whole || !error.empty(), "a refusal has a reason");
  }
}

std::vector<std::string> MakeSeeds() {
  std::vector<std::string> seeds;
  for (const int key_count : {1, 9}) {
    bbolt::Writer measure;
    bbolt::Writer writer(FillBuckets(&measure, key_count));
    FillBuckets(&writer, key_count);
    seeds.push_back(writer.output());
  }
  return seeds;
}

}  // namespace keyway::fuzz
