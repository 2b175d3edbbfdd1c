// SPDX-License-Identifier: Apache-2.0
#include "checkpoint.h"

#include <cstddef>
#include <cstring>
#include <deque>
#include <initializer_list>
#include <memory>
#include <utility>

namespace keyway::log_segmented {
namespace {

constexpr uint64_t kCheckpointVersion = 1;

void PutWords(std::initializer_list<uint64_t> words, std::vector<uint8_t>* out) {
  const size_t at = out->size();
  out->resize(at + (words.size() * sizeof(uint64_t)));
  std::memcpy(out->data() + at, words.begin(), words.size() * sizeof(uint64_t));
}

class WordReader {
 public:
  explicit WordReader(std::span<const uint8_t> bytes) : bytes_(bytes) {}

  // Returns 0 beyond the end.
  uint64_t Next() {
    uint64_t word = 0;
    is_ok_ = is_ok_ && bytes_.size() >= sizeof word;
    if (!is_ok_) return 0;
    std::memcpy(&word, bytes_.data(), sizeof word);
    bytes_ = bytes_.subspan(sizeof word);
    return word;
  }
  bool ok() const { return is_ok_; }
  bool empty() const { return bytes_.empty(); }

 private:
  std::span<const uint8_t> bytes_;
  bool is_ok_ = true;
};

// Returns null if the segment of that number is another one.
SegmentRef FindSegment(std::span<const SegmentRef> segments, uint64_t number, uint64_t id) {
  const uint64_t oldest = segments.front()->header.number;
  if (number < oldest) {
    auto dropped = std::make_shared<Segment>();
    dropped->header = {id, number, kSegmentBytesMax};
    return dropped;
  }
  const bool is_there = number - oldest < segments.size() && segments[number - oldest]->header.id == id;
  return is_there ? segments[number - oldest] : nullptr;
}

// `previous` is the first index of the previous extent, and is updated.
bool ReadSpan(WordReader* reader, std::span<const SegmentRef> segments, uint64_t* previous,
              LogIndex::Span* span) {
  const uint64_t number = reader->Next();
  span->segment = FindSegment(segments, number, reader->Next());
  if (span->segment == nullptr) return false;
  const uint64_t file_bytes = span->segment->header.file_bytes;
  for (uint64_t left = reader->Next(); left != 0; --left) {
    const uint64_t first = reader->Next();
    const uint64_t term = reader->Next();
    const uint64_t offset = reader->Next();
    const uint64_t bytes = reader->Next();
    if (!reader->ok() || first <= *previous || offset > file_bytes || bytes > file_bytes - offset)
      return false;
    span->extents.push_back({first, term, static_cast<uint32_t>(offset), static_cast<uint32_t>(bytes)});
    *previous = first;
  }
  return !span->extents.empty();
}

}  // namespace

std::vector<uint8_t> EncodeCheckpoint(const SegmentHeader& segment, Chain chain, const LogIndex& index) {
  std::vector<uint8_t> out;
  PutWords({kCheckpointVersion, segment.number, segment.id, chain.crc, chain.sequence}, &out);
  PutWords({index.first(), index.last(), index.base_term()}, &out);
  for (const LogIndex::Span& span : index.spans()) {
    PutWords({span.segment->header.number, span.segment->header.id, span.extents.size()}, &out);
    for (const LogIndex::Extent& extent : span.extents) {
      PutWords({extent.first, extent.term, extent.offset, extent.bytes}, &out);
    }
  }
  return out;
}

std::optional<Checkpoint> DecodeCheckpoint(std::span<const uint8_t> bytes,
                                           std::span<const SegmentRef> segments) {
  WordReader reader(bytes);
  if (segments.empty() || reader.Next() != kCheckpointVersion) return std::nullopt;
  Checkpoint checkpoint;
  checkpoint.segment.number = reader.Next();
  checkpoint.segment.id = reader.Next();
  checkpoint.chain.crc = static_cast<uint32_t>(reader.Next());
  checkpoint.chain.sequence = reader.Next();
  const SegmentRef covered = FindSegment(segments, checkpoint.segment.number, checkpoint.segment.id);
  if (covered == nullptr || covered->file == nullptr || covered == segments.back()) return std::nullopt;

  const uint64_t first = reader.Next();
  const uint64_t last = reader.Next();
  const uint64_t base_term = reader.Next();
  std::deque<LogIndex::Span> spans;
  uint64_t previous = 0;
  while (!reader.empty()) {
    if (!ReadSpan(&reader, segments, &previous, &spans.emplace_back())) return std::nullopt;
  }
  const bool is_covered = spans.empty() ? first == last + 1 : spans.front().extents.front().first <= first;
  if (!reader.ok() || first == 0 || first > last + 1 || previous > last || !is_covered) return std::nullopt;
  checkpoint.index = LogIndex(first, last, base_term, std::move(spans));
  return checkpoint;
}

}  // namespace keyway::log_segmented
