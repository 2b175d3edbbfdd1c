// SPDX-License-Identifier: Apache-2.0
//
// What a stream still has to send: encoded bytes, and for big replies the records of the kernel
// themselves, which are copied only once, straight into the connection's output when flow control
// lets them go.
#pragma once

#include <cstdint>
#include <deque>
#include <string_view>

#include "sockets/buffer.h"
#include "calls/held_records.h"
#include "keyway/kernel.h"
#include "sockets/pool.h"
#include "codec/wire.h"

namespace keyway::api_etcd {

// Before each message: whether it is compressed, and its length.
inline constexpr size_t kPrefixBytes = 5;

// Belongs to one I/O thread.
class Body {
 public:
  // How the bytes divide into messages. A message's gRPC prefix, or its whole line, must come from one Extend().
  enum class Framing : uint8_t { kGrpc, kLines, kNone };

  Body() = default;
  // Takes its memory from the pool of its thread, and gives it back.
  explicit Body(Pool* pool) : maybe_pool_(pool), flat_(pool->TakeBuffer()) {}
  ~Body() {
    Clear(kBufferKeptBytes);
    if (maybe_pool_ != nullptr) maybe_pool_->GiveBuffer(std::move(flat_));
  }
  Body(const Body&) = delete;
  Body& operator=(const Body&) = delete;

  size_t pending_bytes() const { return pending_bytes_; }
  // Of them, those in records that AppendHeld() was given.
  size_t shared_bytes() const { return shared_bytes_; }
  uint64_t appended_bytes() const { return consumed_bytes_ + pending_bytes_; }
  uint64_t consumed_bytes() const { return consumed_bytes_; }

  // `count` bytes at the end, which the caller fills before the next call.
  uint8_t* Extend(size_t count);
  // Each record as a field `field` of wire type bytes. They must live until Hold()'s release.
  void AppendRecords(uint32_t field, const kw_slice* records, size_t count, size_t total_bytes);
  // One record of an event, as such a field. It is held until it is copied out.
  void AppendHeld(uint32_t field, kw_slice record, HeldRecords* holder);
  // Releases `reply` once all that was appended before is copied out, or with Clear().
  void Hold(kw_reply* reply);
  // Copies the next `count` bytes (<= pending_bytes()) to `out`.
  void CopyOut(uint8_t* out, size_t count);
  void Clear(size_t keep_bytes);

  void set_framing(Framing framing) { framing_ = framing; }
  // Returns how many bytes to send next, at most `bytes_max`. They are whole messages, or a part of one that does not fit.
  size_t CountSendableBytes(size_t bytes_max) const;
  // Returns how many of the next `count` bytes belong to one message. The caller must copy those out next.
  size_t BeginFrame(size_t count);

 private:
  struct Chunk {
    Buffer bytes;
    const kw_slice* records = nullptr;
    size_t record_count = 0;
    size_t record_index = 0;
    size_t record_offset = 0;  // within the head and the bytes of the current record
    uint32_t field = 0;
    kw_reply* reply = nullptr;
    kw_slice held = {};  // What `records` points to, if somebody holds it.
    HeldRecords* maybe_holder = nullptr;
  };
  static void Drop(const Chunk& chunk);
  static bool Finished(const Chunk& chunk);
  static size_t CopyRecords(Chunk& chunk, uint8_t* out, size_t count);
  void DropFinished();
  // Returns the first contiguous bytes. They must not lie within a message.
  std::string_view PeekFront() const;
  size_t MeasureMessage(std::string_view front) const;
  Buffer* TailFor(size_t count);

  static constexpr size_t kBufferKeptBytes = 4096;
  static constexpr size_t kPieceBytes = 64 << 10;

  Pool* const maybe_pool_ = nullptr;
  Buffer flat_;  // what comes before chunks_
  std::deque<Chunk>* chunks_ = nullptr;
  size_t pending_bytes_ = 0;
  size_t shared_bytes_ = 0;
  uint64_t consumed_bytes_ = 0;
  size_t message_bytes_left_ = 0;  // The rest of a message that has been sent in part.
  Framing framing_ = Framing::kGrpc;
};

}  // namespace keyway::api_etcd
