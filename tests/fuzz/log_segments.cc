// SPDX-License-Identifier: Apache-2.0
//
// Fuzzes recovery and salvage of the segmented log. The input holds the records of up to two segments, separated by
// kSeparator. The target adds the segment headers.
#include <algorithm>

#include "plugins/log-segmented/recovery.h"
#include "plugins/log-segmented/salvage.h"
#include "plugins/log-segmented/testing/memory_file_system.h"
#include "target.h"

namespace keyway::fuzz {
namespace {

namespace wal = log_segmented;

constexpr std::string_view kSeparator = "NEXTFILE";
constexpr char kDirectory[] = "/log";

wal::SegmentHeader MakeHeader(uint64_t number) {
  return {0x1234567890abcdef + number, number, wal::kSegmentBytesMin};
}

void PutSegment(wal::MemoryFileSystem* disk, uint64_t number, std::string_view records) {
  std::vector<uint8_t> bytes(wal::kSegmentBytesMin);
  wal::EncodeHeader(MakeHeader(number), std::span(bytes).first<wal::kHeaderBytes>());
  std::ranges::copy(records.substr(0, bytes.size() - wal::kHeaderBytes), bytes.begin() + wal::kHeaderBytes);
  disk->Put(std::string(kDirectory) + "/" + wal::SegmentName(number), std::move(bytes));
}

bool RecoverLog(wal::MemoryFileSystem* disk, wal::RecoveredLog* log) {
  return wal::Recover(*disk, kDirectory, wal::kSegmentBytesMin, wal::RandomSegmentId, Logger(), log).ok();
}

// Returns one flush with the entry `index`, which continues `*chain` at `offset` of the segment `number`.
std::string MakeFlush(uint64_t number, uint64_t offset, uint64_t index, wal::Chain* chain) {
  wal::FlushEncoder flush(MakeHeader(number), offset, *chain);
  const uint64_t previous_term = index > 1 ? 1 : 0;
  if (offset == wal::kHeaderBytes) flush.AddBase(wal::RecordType::kBase, index - 1, previous_term);
  flush.AddEntry({index, 1, 1, 0, {reinterpret_cast<const uint8_t*>("data"), 4}}, previous_term);
  flush.Close({.hard_state = {1, 1, index}, .oldest_segment = 1, .last = index, .last_term = 1});
  *chain = flush.chain();
  return {flush.bytes().begin(), flush.bytes().end()};
}

}  // namespace

void FuzzInput(std::string_view input) {
  wal::SegmentHeader header;
  (void)wal::DecodeHeader({reinterpret_cast<const uint8_t*>(input.data()), input.size()}, &header);

  wal::MemoryFileSystem disk;
  const size_t split = input.find(kSeparator);
  PutSegment(&disk, 1, input.substr(0, split));
  if (split != std::string_view::npos) PutSegment(&disk, 2, input.substr(split + kSeparator.size()));

  const std::string first_path = disk.Paths().front();
  const std::vector<uint8_t> before = disk.Bytes(first_path);
  wal::RecoveredLog log;
  if (RecoverLog(&disk, &log)) {
    Require(log.bounds.first <= log.bounds.last + 1, "the bounds of a log are in order");
    return;
  }
  Require(disk.Bytes(first_path) == before, "a failed recovery changes nothing");
  wal::Salvage salvage;
  (void)wal::FindSalvage(disk, kDirectory, 0, 0, &salvage);
}

std::vector<std::string> MakeSeeds() {
  wal::Chain chain;
  std::string records = MakeFlush(1, wal::kHeaderBytes, 1, &chain);
  records += MakeFlush(1, wal::kHeaderBytes + records.size(), 2, &chain);
  records += MakeFlush(1, wal::kHeaderBytes + records.size(), 3, &chain);
  return {records, records + std::string(kSeparator) + MakeFlush(2, wal::kHeaderBytes, 4, &chain)};
}

}  // namespace keyway::fuzz
