// SPDX-License-Identifier: Apache-2.0
//
// The output queue of a stream.
#include "http2/body.h"

#include <algorithm>

#include "keyway/slice.hpp"

namespace keyway::api_etcd {

uint8_t* Body::Extend(size_t count) {
  pending_bytes_ += count;
  return TailFor(count)->Extend(count);
}

// Long messages have pieces of their own: one buffer that grows would be copied, be half empty, and stay.
Buffer* Body::TailFor(size_t count) {
  const auto has_room = [count](const Buffer& buffer) { return buffer.size() + count <= kPieceBytes; };
  if ((chunks_ == nullptr || chunks_->empty()) && has_room(flat_)) return &flat_;
  if (chunks_ == nullptr) chunks_ = new std::deque<Chunk>();
  const bool is_after_records =
      !chunks_->empty() && (chunks_->back().records != nullptr || chunks_->back().reply != nullptr);
  if (!is_after_records && !chunks_->empty() && has_room(chunks_->back().bytes))
    return &chunks_->back().bytes;
  Buffer* const added = &chunks_->emplace_back().bytes;
  if (!is_after_records) added->Reserve(std::max(count, kPieceBytes));  // More will come: a piece is full.
  return added;
}

void Body::AppendRecords(uint32_t field, const kw_slice* records, size_t count, size_t total_bytes) {
  if (count == 0) return;
  if (chunks_ == nullptr) chunks_ = new std::deque<Chunk>();
  Chunk& chunk = chunks_->emplace_back();
  chunk.records = records;
  chunk.record_count = count;
  chunk.field = field;
  pending_bytes_ += total_bytes;
}

void Body::AppendHeld(uint32_t field, kw_slice record, HeldRecords* holder) {
  holder->Hold(record);
  if (chunks_ == nullptr) chunks_ = new std::deque<Chunk>();
  Chunk& chunk = chunks_->emplace_back();
  chunk.held = record;
  chunk.maybe_holder = holder;
  chunk.records = &chunk.held;
  chunk.record_count = 1;
  chunk.field = field;
  const size_t bytes = BytesFieldBytes(field, record.len);
  pending_bytes_ += bytes;
  shared_bytes_ += bytes;
}

void Body::Drop(const Chunk& chunk) {
  if (chunk.reply != nullptr) chunk.reply->release(chunk.reply);
  if (chunk.maybe_holder != nullptr) chunk.maybe_holder->Release(chunk.held);
}

void Body::Hold(kw_reply* reply) {
  if (chunks_ == nullptr) chunks_ = new std::deque<Chunk>();
  chunks_->emplace_back().reply = reply;
}

bool Body::Finished(const Chunk& chunk) {
  return chunk.bytes.empty() && chunk.record_index == chunk.record_count;
}

size_t Body::CopyRecords(Chunk& chunk, uint8_t* out, size_t count) {
  size_t copied = 0;
  while (copied < count && chunk.record_index < chunk.record_count) {
    const kw_slice record = chunk.records[chunk.record_index];
    uint8_t head[16];
    const size_t head_bytes = static_cast<size_t>(PutBytesHead(head, chunk.field, record.len) - head);
    if (chunk.record_offset < head_bytes) {
      const size_t part = std::min(head_bytes - chunk.record_offset, count - copied);
      std::memcpy(out + copied, head + chunk.record_offset, part);
      chunk.record_offset += part;
      copied += part;
      if (chunk.record_offset < head_bytes) break;
    }
    const size_t done = chunk.record_offset - head_bytes;
    const size_t part = std::min(record.len - done, count - copied);
    if (part != 0) std::memcpy(out + copied, record.ptr + done, part);
    chunk.record_offset += part;
    copied += part;
    if (done + part == record.len) {
      ++chunk.record_index;
      chunk.record_offset = 0;
    }
  }
  return copied;
}

void Body::DropFinished() {
  while (!chunks_->empty() && Finished(chunks_->front())) {
    Drop(chunks_->front());
    chunks_->pop_front();
  }
}

void Body::CopyOut(uint8_t* out, size_t count) {
  pending_bytes_ -= count;
  consumed_bytes_ += count;
  if (!flat_.empty()) {
    const size_t part = std::min(count, flat_.size());
    std::memcpy(out, flat_.data(), part);
    flat_.Consume(part);
    if (flat_.empty()) flat_.Reset(kBufferKeptBytes);
    out += part;
    count -= part;
  }
  if (chunks_ == nullptr || !flat_.empty()) return;
  while (count != 0) {
    DropFinished();
    Chunk& chunk = chunks_->front();
    size_t part = 0;
    if (chunk.records != nullptr) {
      part = CopyRecords(chunk, out, count);
      if (chunk.maybe_holder != nullptr) shared_bytes_ -= part;
    } else {
      part = std::min(count, chunk.bytes.size());
      std::memcpy(out, chunk.bytes.data(), part);
      chunk.bytes.Consume(part);
    }
    out += part;
    count -= part;
  }
  DropFinished();
}

std::string_view Body::PeekFront() const {
  if (!flat_.empty()) return View(flat_.slice());
  return View(std::ranges::find_if_not(*chunks_, Finished)->bytes.slice());
}

size_t Body::MeasureMessage(std::string_view front) const {
  if (framing_ == Framing::kNone) return pending_bytes_;
  if (framing_ == Framing::kLines) return std::min(front.find('\n'), front.size() - 1) + 1;
  const auto* const prefix = reinterpret_cast<const uint8_t*>(front.data());
  return kPrefixBytes + (size_t{prefix[1]} << 24 | size_t{prefix[2]} << 16 | size_t{prefix[3]} << 8 | prefix[4]);
}

size_t Body::CountSendableBytes(size_t bytes_max) const {
  if (pending_bytes_ <= bytes_max) return pending_bytes_;
  if (message_bytes_left_ != 0) return std::min(message_bytes_left_, bytes_max);
  const std::string_view front = PeekFront();
  size_t bytes = 0;
  while (bytes < front.size()) {
    const size_t next_bytes = MeasureMessage(front.substr(bytes));
    if (bytes + next_bytes > bytes_max) break;
    bytes += next_bytes;
  }
  return bytes == 0 ? bytes_max : bytes;
}

size_t Body::BeginFrame(size_t count) {
  if (message_bytes_left_ == 0) message_bytes_left_ = MeasureMessage(PeekFront());
  const size_t bytes = std::min(count, message_bytes_left_);
  message_bytes_left_ -= bytes;
  return bytes;
}

void Body::Clear(size_t keep_bytes) {
  flat_.Reset(keep_bytes);
  if (chunks_ != nullptr) {
    for (const Chunk& chunk : *chunks_) Drop(chunk);
    delete chunks_;
    chunks_ = nullptr;
  }
  pending_bytes_ = shared_bytes_ = message_bytes_left_ = 0;
  consumed_bytes_ = 0;
}

}  // namespace keyway::api_etcd
