// SPDX-License-Identifier: Apache-2.0
//
// Maintenance.Snapshot: the state of this member as a file that etcd itself opens, with its SHA-256 behind it.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "rpcs/rpc_stream.h"
#include "sockets/timer_wheel.h"

namespace keyway::api_etcd {

// Reads the kernel's snapshot once. While a worker thread encodes and hashes one chunk, the kernel reads the next. The
// kernel also paces the backup. If the connection is lost, a client that gave the snapshot a name can resume it: the file
// is encoded again, and the bytes that the client has are not sent.
class SnapshotHandler final : public ChunkedReply {
 public:
  explicit SnapshotHandler(Stream* stream) : ChunkedReply(stream, 256 << 10) {}
  ~SnapshotHandler() override { SnapshotHandler::Stop(); }
  void Stop() override;
  void OnCallDone(Call* call) override;

 private:
  static constexpr size_t kBlobBytes = 32 << 10;  // As etcd.

  struct Timer : TimerWheel::Timer {
    SnapshotHandler* handler = nullptr;
  };
  struct Encoding;
  struct Job;

  void Start(kw_slice request) override;
  // The stream has room for more.
  void Ask() override;
  void AskFor(uint64_t flags);
  // What another stream has sent a part of.
  void GoOn(uint64_t from_byte);
  // Looks from time to time whether another stream waits for this one's snapshot.
  void Watch();
  void Leave();
  void MaybeEncode();
  void AbandonJob();
  void OnEncoded(const Job& job);
  void Announce(uint64_t file_bytes);
  // Sends whole blobs, and keeps the rest.
  void SendPages(std::string_view pages);
  void SendFilePart(std::string_view blob);
  void SendBlob(std::string_view blob);

  uint64_t from_revision_ = 0;  // As asked for.
  std::string version_;         // Of the storage.
  std::shared_ptr<Encoding> encoding_;
  Job* maybe_job_ = nullptr;               // The worker has it.
  std::shared_ptr<kw_reply> first_chunk_;  // It keeps the snapshot open.
  std::shared_ptr<kw_reply> next_chunk_;   // It waits for the worker.
  std::string partial_blob_;
  bool has_room_ = true, has_last_chunk_ = false;
  uint64_t file_bytes_ = 0, remaining_bytes_ = 0;  // Both are 0 until the size is known.
  Timer watch_timer_;
  uint64_t name_ = 0;       // By which the client can go on with it; 0: it cannot.
  uint64_t had_bytes_ = 0;  // So many more are not sent: the client has them.
};

}  // namespace keyway::api_etcd
