// SPDX-License-Identifier: Apache-2.0
//
// The rope of blocks behind a lane, and the order in which lanes reach the socket.
#include "outbox.h"

#include <sys/epoll.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "keyway/crc32c.h"

namespace keyway::transport_tcp {
namespace {

kw_slice TakeFront(kw_slice* from, size_t bytes_max) {
  const kw_slice front = {from->ptr, std::min(from->len, bytes_max)};
  *from = {from->ptr + front.len, from->len - front.len};
  return front;
}

}  // namespace

// One link of a rope. Uniform, so that they are used again and malloc never maps pages for them.
struct Outbox::Block {
  static constexpr size_t kBytes = (64u << 10) - 64;
  Block* next = nullptr;
  uint32_t begin = 0;  // Sent up to here.
  uint32_t end = 0;    // Filled up to here.
  char bytes[kBytes];
};

Outbox::Outbox(size_t control_bytes_max, size_t bulk_bytes_max, Tally* sent_bytes,
               Tally* uncompressed_bytes, const std::atomic<bool>* is_zstd_enabled)
    : sent_bytes_(sent_bytes), uncompressed_bytes_(uncompressed_bytes), is_zstd_enabled_(is_zstd_enabled) {
  lanes_[KW_LANE_CONTROL].bytes_max = control_bytes_max;
  lanes_[KW_LANE_BULK].bytes_max = bulk_bytes_max;
}

Outbox::~Outbox() {
  DropAll();
  while (spare_ != nullptr) {
    Block* next = spare_->next;
    delete spare_;
    spare_ = next;
  }
}

void Outbox::Open(int epoll_fd, void* tag, Stream* stream) {
  std::scoped_lock lock(socket_mutex_, queue_mutex_);
  epoll_fd_ = epoll_fd;
  tag_ = tag;
  stream_ = stream;
  armed_ = false;
  broken_ = false;
}

size_t Outbox::Close() {
  std::scoped_lock lock(socket_mutex_, queue_mutex_);
  const size_t dropped = lanes_[0].frames.size() + lanes_[1].frames.size();
  stream_ = nullptr;
  epoll_fd_ = -1;
  compressor_.reset();
  DropAll();
  return dropped;
}

void Outbox::AllowZstd() {
  std::scoped_lock lock(socket_mutex_, queue_mutex_);
  if (!compressor_.has_value()) compressor_.emplace();
}

void Outbox::DropAll() {
  for (Lane& lane : lanes_) {
    while (lane.first != nullptr) {
      Block* next = lane.first->next;
      GiveBlock(lane.first);
      lane.first = next;
    }
    lane.last = nullptr;
    lane.bytes = 0;
    lane.front_sent = 0;
    lane.frames.clear();
  }
}

Outbox::Block* Outbox::TakeBlock() {
  if (spare_ == nullptr) return new Block;
  Block* block = spare_;
  spare_ = block->next;
  --spare_count_;
  block->next = nullptr;
  block->begin = block->end = 0;
  return block;
}

void Outbox::GiveBlock(Block* block) {
  if (spare_count_ >= kSpareBlocksMax) {
    delete block;
    return;
  }
  block->next = spare_;
  spare_ = block;
  ++spare_count_;
}

// Appends bytes to the rope; the caller accounts for them.
void Outbox::Put(Lane* lane, const void* bytes, size_t size) {
  const char* from = static_cast<const char*>(bytes);
  while (size > 0) {
    if (lane->last->end == Block::kBytes) {
      Block* block = TakeBlock();
      lane->last->next = block;
      lane->last = block;
    }
    const size_t part = std::min(size, Block::kBytes - lane->last->end);
    std::memcpy(lane->last->bytes + lane->last->end, from, part);
    lane->last->end += static_cast<uint32_t>(part);
    from += part;
    size -= part;
  }
}

void Outbox::PutMessage(Lane* lane, const char* header, bool is_sealed, kw_slice head, kw_slice body) {
  if (lane->last == nullptr) {
    lane->first = lane->last = TakeBlock();
  } else if (Block::kBytes - lane->last->end < kHeaderBytes) {  // A header lies in one block.
    Block* block = TakeBlock();
    lane->last->next = block;
    lane->last = block;
  }
  const size_t bytes = kHeaderBytes + head.len + body.len;
  lane->frames.push_back({lane->last, lane->last->end, static_cast<uint32_t>(bytes), is_sealed});
  Put(lane, header, kHeaderBytes);
  Put(lane, head.ptr, head.len);
  Put(lane, body.ptr, body.len);
  lane->bytes += bytes;
}

Outbox::Taken Outbox::Append(Kind kind, uint32_t lane_index, kw_slice head, kw_slice body) {
  const auto write_header = [lane_index](Kind of, size_t payload, char* out) {
    WriteHeader({kVersion, of, static_cast<uint8_t>(lane_index), static_cast<uint32_t>(payload)}, out);
  };
  size_t left = head.len + body.len;
  char header[kHeaderBytes];
  const bool is_sealed = left <= kCoreSealBytesMax;
  if (is_sealed) {
    write_header(kind, left, header);
    uint32_t checksum = kw_crc32c(0, header, 12);
    checksum = kw_crc32c(checksum, head.ptr, head.len);
    SetChecksum(header, kw_crc32c(checksum, body.ptr, body.len));
  }

  std::lock_guard lock(queue_mutex_);
  Lane& lane = lanes_[lane_index];
  if (stream_ == nullptr || broken_) return Taken::kClosed;
  // A frame counts for at most half of the buffer, so that a steady flow of small frames cannot starve a large one.
  if (lane.bytes + std::min(kHeaderBytes + left, lane.bytes_max / 2) > lane.bytes_max) return Taken::kFull;
  for (; left > kPartBytes; left -= kPartBytes) {
    write_header(Kind::kPart, kPartBytes, header);
    const kw_slice first = TakeFront(&head, kPartBytes);
    PutMessage(&lane, header, false, first, TakeFront(&body, kPartBytes - first.len));
  }
  if (!is_sealed) write_header(kind, left, header);
  PutMessage(&lane, header, is_sealed, head, body);
  return Taken::kYes;
}

// Fills in the checksum of a frame that lies in its rope.
void Outbox::Seal(Frame* frame) {
  char* header = frame->block->bytes + frame->offset;
  uint32_t checksum = kw_crc32c(0, header, 12);
  const Block* block = frame->block;
  size_t at = frame->offset + kHeaderBytes;
  size_t left = frame->bytes - kHeaderBytes;
  while (left > 0) {
    // Only the block with the frame's end may still be growing; its part is complete.
    const size_t part = std::min(left, Block::kBytes - at);
    checksum = kw_crc32c(checksum, block->bytes + at, part);
    left -= part;
    if (left > 0) {
      block = block->next;
      at = 0;
    }
  }
  SetChecksum(header, checksum);
  frame->sealed = true;
}

// Plans up to `bytes` of the lane, from its front.
void Outbox::PlanLane(Lane* lane, size_t bytes, Plan* plan, size_t* left) {
  bytes = std::min(bytes, *left);
  if (bytes == 0) return;
  // Bytes of the rope before this call's are in the plan already: only the rest of a started frame is
  // ever planned ahead of the others, and then the lane comes a second time.
  size_t skip = 0;
  for (size_t i = 0; i < plan->span_count; ++i) {
    if (plan->spans[i].lane == lane) skip += plan->spans[i].bytes;
  }
  size_t planned = 0;
  for (Block* block = lane->first; block != nullptr && planned < bytes; block = block->next) {
    const size_t held = block->end - block->begin;
    if (skip >= held) {
      skip -= held;
      continue;
    }
    if (plan->piece_count == static_cast<int>(kPiecesMax)) break;
    const size_t part = std::min(held - skip, bytes - planned);
    plan->pieces[static_cast<size_t>(plan->piece_count++)] = {block->bytes + block->begin + skip, part};
    planned += part;
    skip = 0;
  }
  *left -= planned;
  if (planned > 0) plan->spans[plan->span_count++] = {lane, planned};
}

// Decides whether the next write is compressed, and returns the most bytes that it may take from the lanes.
size_t Outbox::PlanBatch(Plan* plan) const {
  if (!UsesZstdLocked() || !compressor_->ShouldCompress(lanes_[0].bytes + lanes_[1].bytes)) return kWriteBytesMax;
  for (const Lane& lane : lanes_) {
    // A message that has begun uncompressed ends so, and nothing follows it in the same write.
    if (lane.front_sent > 0) return lane.frames.front().bytes - lane.front_sent;
  }
  for (const Lane& lane : lanes_) {
    for (const Frame& frame : lane.frames) {
      if (plan->batch_bytes + frame.bytes > kBatchBytesMax) return plan->batch_bytes;
      plan->batch_bytes += frame.bytes;
    }
  }
  return plan->batch_bytes;
}

// The rest of a started bulk frame, then all control frames, then bulk frames.
void Outbox::MakePlan(Plan* plan) {
  Lane& control = lanes_[KW_LANE_CONTROL];
  Lane& bulk = lanes_[KW_LANE_BULK];
  size_t left = PlanBatch(plan);
  if (bulk.front_sent > 0) {
    const size_t rest = bulk.frames.front().bytes - bulk.front_sent;
    PlanLane(&bulk, rest, plan, &left);
    if (left == 0 || plan->spans[0].bytes < rest) return;
  }
  const size_t waiting = control.bytes;
  const size_t before = left;
  PlanLane(&control, waiting, plan, &left);
  if (before - left == waiting) PlanLane(&bulk, bulk.bytes, plan, &left);
}

// Writes the rest of the last compressed message, and returns as WriteSome() does.
int Outbox::WriteCompressed() {
  const iovec piece = {const_cast<char*>(compressor_->unsent().data()), compressor_->unsent().size()};
  const ssize_t sent = stream_->Write(&piece, 1);
  if (sent < 0) return static_cast<int>(sent);
  sent_bytes_->Add(static_cast<uint64_t>(sent));
  compressor_->MarkSent(static_cast<size_t>(sent));
  std::lock_guard lock(queue_mutex_);
  return WaitsLocked() || !compressor_->unsent().empty() || stream_->has_pending() ? 1 : 0;
}

int Outbox::WriteSome() {
  Plan plan;
  Stream* stream;
  {
    std::unique_lock lock(queue_mutex_);
    if (stream_ == nullptr || broken_) return 0;
    if (compressor_.has_value() && !compressor_->unsent().empty()) {
      lock.unlock();
      return WriteCompressed();
    }
    stream = stream_;
    MakePlan(&plan);
    // Every frame that the plan touches has to be complete. They are the front ones of each lane.
    for (Lane& lane : lanes_) {
      size_t planned = 0;
      for (size_t i = 0; i < plan.span_count; ++i) {
        if (plan.spans[i].lane == &lane) planned += plan.spans[i].bytes;
      }
      planned += lane.front_sent;
      for (Frame& frame : lane.frames) {
        if (planned == 0) break;
        if (!frame.sealed) plan.unsealed[plan.unsealed_count++] = &frame;
        planned -= std::min<size_t>(planned, frame.bytes);
      }
    }
  }
  // Unsealed frames are larger than 16 KiB and a plan holds 256 KiB: never more than the array holds.
  for (size_t i = 0; i < plan.unsealed_count; ++i) Seal(plan.unsealed[i]);
  if (plan.batch_bytes != 0 && compressor_->Compress({plan.pieces.data(), static_cast<size_t>(plan.piece_count)})) {
    uncompressed_bytes_->Add(plan.batch_bytes);
    {
      std::lock_guard lock(queue_mutex_);
      Consume(plan, plan.batch_bytes);
    }
    return WriteCompressed();
  }
  const ssize_t sent = stream->Write(plan.pieces.data(), plan.piece_count);
  if (sent < 0) return static_cast<int>(sent);
  sent_bytes_->Add(static_cast<uint64_t>(sent));
  uncompressed_bytes_->Add(static_cast<uint64_t>(sent));
  if (compressor_.has_value()) compressor_->CountSkipped(static_cast<size_t>(sent));
  std::lock_guard lock(queue_mutex_);
  Consume(plan, static_cast<size_t>(sent));
  return WaitsLocked() || stream->has_pending() ? 1 : 0;
}

void Outbox::Consume(const Plan& plan, size_t bytes) {
  for (size_t i = 0; i < plan.span_count && bytes > 0; ++i) {
    const size_t part = std::min(bytes, plan.spans[i].bytes);
    ConsumeLane(plan.spans[i].lane, part);
    bytes -= part;
  }
}

void Outbox::ConsumeLane(Lane* lane, size_t bytes) {
  lane->bytes -= bytes;
  lane->front_sent += bytes;
  while (!lane->frames.empty() && lane->front_sent >= lane->frames.front().bytes) {
    lane->front_sent -= lane->frames.front().bytes;
    lane->frames.pop_front();
  }
  while (bytes > 0) {
    Block* block = lane->first;
    const size_t part = std::min<size_t>(bytes, block->end - block->begin);
    block->begin += static_cast<uint32_t>(part);
    bytes -= part;
    if (block->begin < block->end) break;
    if (block == lane->last) {
      block->begin = block->end = 0;
      break;
    }
    lane->first = block->next;
    GiveBlock(block);
  }
}

// Needs queue_mutex_. EPOLLOUT is level-triggered: asking for it is what wakes the I/O thread.
void Outbox::Arm(bool want_write) {
  if (armed_ == want_write || stream_ == nullptr) return;
  armed_ = want_write;
  epoll_event event = {};
  event.events = EPOLLIN | EPOLLRDHUP | (want_write ? EPOLLOUT : 0u);
  event.data.ptr = tag_;
  epoll_ctl(epoll_fd_, EPOLL_CTL_MOD, stream_->fd(), &event);
}

void Outbox::FlushFromCore() {
  while (true) {
    {
      std::lock_guard lock(queue_mutex_);
      if (stream_ == nullptr || broken_ || armed_ || !WaitsLocked()) return;
      if (lanes_[0].bytes + lanes_[1].bytes > (UsesZstdLocked() ? kCoreZstdBytesMax : kCoreBytesMax)) {
        Arm(true);
        return;
      }
    }
    if (!socket_mutex_.try_lock()) return;  // The I/O thread looks at the queue after its unlock.
    const int result = WriteSome();
    if (result != 0) {
      std::lock_guard lock(queue_mutex_);
      if (result < 0 && result != -EAGAIN && stream_ != nullptr) {
        broken_ = true;
        shutdown(stream_->fd(), SHUT_RDWR);  // Epoll tells the I/O thread, which closes.
      } else {
        Arm(true);
      }
    }
    socket_mutex_.unlock();
  }
}

int Outbox::FlushFromIo() {
  while (true) {
    int result;
    {
      std::lock_guard socket_lock(socket_mutex_);
      int writes = 0;
      do {
        result = WriteSome();
      } while (result > 0 && ++writes < kWritesMax);
      std::lock_guard lock(queue_mutex_);
      if (result < 0 && result != -EAGAIN) {
        broken_ = true;
        return result;
      }
      Arm(result != 0);  // Full, or the turn of other connections.
    }
    std::lock_guard lock(queue_mutex_);
    if (armed_ || stream_ == nullptr || broken_ || !WaitsLocked()) return 0;
  }
}

ssize_t Outbox::Read(char* to, size_t size) {
  ssize_t got;
  {
    std::lock_guard lock(socket_mutex_);
    if (stream_ == nullptr) return -ENOTCONN;
    got = stream_->Read(to, size);
    if (got <= 0 && got != -EAGAIN) {
      std::lock_guard queue_lock(queue_mutex_);
      broken_ = true;
      return got;
    }
  }
  bool waits;
  {
    std::lock_guard lock(queue_mutex_);
    waits = WaitsLocked() && !armed_;
  }
  if (waits) FlushFromIo();
  return got;
}

}  // namespace keyway::transport_tcp
