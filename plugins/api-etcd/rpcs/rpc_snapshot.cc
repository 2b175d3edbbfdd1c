// SPDX-License-Identifier: Apache-2.0
#include "rpcs/rpc_snapshot.h"

#include <openssl/evp.h>

#include <algorithm>
#include <utility>

#include "codec/encode.h"
#include "http2/http2_session.h"
#include "keyway/backup_encoder.hpp"
#include "sockets/io_thread.h"
#include "rpcs/rpc_unary.h"

namespace keyway::api_etcd {

// etcd's request has no fields, and it ignores these: records of earlier revisions are left out; the client's name for the
// snapshot; how many bytes of that it has, more than there are once it is done. The answer to who gives a
// name begins with an empty blob.
constexpr uint32_t kFromRevisionField = 1000, kNameField = 1001, kFromByteField = 1002;
constexpr uint64_t kWatchNs = 1'000'000'000;

// Only the job that is under way uses it.
struct SnapshotHandler::Encoding {
  explicit Encoding(BackupEncoder::Options options) : encoder(std::move(options)) {
    EVP_DigestInit_ex(digest.get(), EVP_sha256(), nullptr);
  }
  BackupEncoder encoder;
  const std::unique_ptr<EVP_MD_CTX, decltype(&EVP_MD_CTX_free)> digest{EVP_MD_CTX_new(), &EVP_MD_CTX_free};
};

// Encodes one chunk, or the next part of the file's tail.
struct SnapshotHandler::Job final : WorkerJob {
  void Encode() {
    is_ok = maybe_chunk == nullptr || encoding->encoder.Add(*maybe_chunk);
    maybe_chunk.reset();
    if (!is_ok) return;
    file_bytes = encoding->encoder.bytes().value_or(0);
    pages = encoding->encoder.TakeOutput();
    EVP_DigestUpdate(encoding->digest.get(), pages.data(), pages.size());
    if (!encoding->encoder.is_complete()) return;
    digest.resize(static_cast<size_t>(EVP_MD_size(EVP_sha256())));
    EVP_DigestFinal_ex(encoding->digest.get(), reinterpret_cast<unsigned char*>(digest.data()), nullptr);
  }

  SnapshotHandler* maybe_owner = nullptr;  // It is null once the stream has ended.
  std::shared_ptr<Encoding> encoding;
  std::shared_ptr<kw_reply> maybe_chunk;
  bool is_ok = false;
  uint64_t file_bytes = 0;  // It is 0 until the size is known.
  std::string pages;
  std::string digest;  // It is empty until the file is complete.
};

void SnapshotHandler::Start(kw_slice message) {
  WireReader reader(message);
  uint64_t from_byte = 0;
  while (reader.Next()) {
    if (reader.field() == kFromRevisionField) reader.Number(&from_revision_);
    if (reader.field() == kNameField) reader.Number(&name_);
    if (reader.field() == kFromByteField) reader.Number(&from_byte);
  }
  if (!reader.ok()) return stream_->Refuse(MalformedRequest());
  version_ = stream_->io()->server().options.StorageVersion();
  encoding_ = std::make_shared<Encoding>(BackupEncoder::Options{
      .etcd_version = version_, .from_revision = static_cast<int64_t>(from_revision_), .has_proof = from_revision_ != 0});
  if (from_byte != 0) return GoOn(from_byte);
  AskFor(KW_SNAPSHOT_SIZED);
}

void SnapshotHandler::GoOn(uint64_t from_byte) {
  LeftSnapshots::Snapshot left;
  const uint64_t name = std::exchange(name_, 0);
  switch (stream_->io()->server().left_snapshots.Take(name, stream_->io()->now_ns(), &left)) {
    case LeftSnapshots::Found::kNot:
      return stream_->Refuse(
          {KW_NOT_FOUND, "cannot resume the snapshot: this member no longer has it. Restart the download."});
    case LeftSnapshots::Found::kInStream:
      return stream_->Refuse(
          {KW_UNAVAILABLE,
           "cannot resume the snapshot yet: another connection is still reading it. Try again."});
    case LeftSnapshots::Found::kHere:
      break;
  }
  if (from_byte > left.file_bytes) {
    stream_->io()->server().left_snapshots.End(name);
    return stream_->FinishOk();
  }
  name_ = name;
  first_chunk_ = std::move(left.chunk);
  had_bytes_ = from_byte;
  Announce(left.file_bytes);
  AskFor(KW_SNAPSHOT_FROM_START);
}

void SnapshotHandler::Watch() {
  if (stream_->io()->server().left_snapshots.IsWanted(name_)) {
    Stop();
    return stream_->Finish({KW_ABORTED, "the snapshot download was resumed on another connection"});
  }
  watch_timer_.handler = this;
  watch_timer_.fire = [](TimerWheel::Timer* timer) { static_cast<Timer*>(timer)->handler->Watch(); };
  stream_->io()->timers().Set(&watch_timer_, stream_->io()->now_ns() + kWatchNs);
}

void SnapshotHandler::Leave() {
  const uint64_t name = std::exchange(name_, 0);
  if (name == 0 || file_bytes_ == 0) return;
  IoThread* const io = stream_->io();
  io->server().left_snapshots.Leave(name, {std::move(first_chunk_), file_bytes_}, io->now_ns());
}

void SnapshotHandler::Stop() {
  ChunkedReply::Stop();
  stream_->io()->timers().Clear(&watch_timer_);
  AbandonJob();
  Leave();
  first_chunk_.reset();
  next_chunk_.reset();
}

void SnapshotHandler::AbandonJob() {
  if (maybe_job_ != nullptr) std::exchange(maybe_job_, nullptr)->maybe_owner = nullptr;
}

void SnapshotHandler::Ask() {
  has_room_ = true;
  MaybeEncode();
}

void SnapshotHandler::AskFor(uint64_t flags) {
  Call* const call = stream_->io()->NewCall(&stream_->session()->account(), this, Rpc::kSnapshot);
  kw_snapshot_request* const request = call->Init(&call->snapshot, KW_REQ_SNAPSHOT, stream_->deadline_ns());
  request->req.flags = KW_REQ_SERIALIZABLE;
  request->id = first_chunk_ == nullptr ? from_revision_ : first_chunk_->snapshot->id;
  request->snapshot_flags = flags;
  Submit(call);
}

void SnapshotHandler::OnCallDone(Call* call) {
  if (call->code == KW_ABORTED && name_ != 0) {  // The kernel has given it up.
    stream_->io()->server().left_snapshots.End(std::exchange(name_, 0));
  }
  const bool has_chunk = call->reply != nullptr && call->reply->snapshot != nullptr;
  if (call->code != KW_OK || !has_chunk) AbandonJob();
  if (!Accept(*call)) return;
  if (!has_chunk) {
    return stream_->Finish({KW_INTERNAL, "internal error: the kernel's reply contains no snapshot"});
  }
  next_chunk_.reset(std::exchange(call->reply, nullptr), [](kw_reply* reply) { reply->release(reply); });
  if (first_chunk_ == nullptr) first_chunk_ = next_chunk_;
  has_last_chunk_ = next_chunk_->snapshot->is_last != 0;
  MaybeEncode();
}

void SnapshotHandler::MaybeEncode() {
  if (!has_room_ || (next_chunk_ == nullptr && !has_last_chunk_)) return;
  has_room_ = false;
  maybe_job_ = new Job;
  maybe_job_->io = stream_->io();
  maybe_job_->maybe_owner = this;
  maybe_job_->encoding = encoding_;
  maybe_job_->maybe_chunk = std::move(next_chunk_);
  maybe_job_->work = [](WorkerJob* job) { static_cast<Job*>(job)->Encode(); };
  maybe_job_->run = [](Posted* posted, IoThread* io) {
    const std::unique_ptr<Job> job(static_cast<Job*>(posted));
    io->RemoveOutstanding();
    if (job->maybe_owner != nullptr) job->maybe_owner->OnEncoded(*job);
  };
  stream_->io()->server().workers.backup.Add(maybe_job_);
  if (!has_last_chunk_) AskFor(0);
}

void SnapshotHandler::OnEncoded(const Job& job) {
  maybe_job_ = nullptr;
  if (!job.is_ok || (file_bytes_ != 0 && job.file_bytes != 0 && job.file_bytes != file_bytes_)) {
    if (name_ != 0) stream_->io()->server().left_snapshots.End(std::exchange(name_, 0));
    Stop();
    return stream_->Finish(
        {KW_INTERNAL, job.is_ok ? "the snapshot changed while it was resumed. Restart the download."
                                : BackupEncoder::kOverflowText});
  }
  if (file_bytes_ == 0 && job.file_bytes != 0) Announce(job.file_bytes);
  SendPages(job.pages);
  if (job.digest.empty()) return SendAndGoOn();
  SendFilePart(partial_blob_);
  SendBlob(job.digest);
  stream_->FinishOk();
}

void SnapshotHandler::Announce(uint64_t file_bytes) {
  file_bytes_ = remaining_bytes_ = file_bytes;
  if (name_ == 0) return;
  stream_->io()->server().left_snapshots.Begin(name_);
  SendBlob({});
  stream_->Send();
  Watch();
}

void SnapshotHandler::SendPages(std::string_view pages) {
  while (partial_blob_.size() + pages.size() >= kBlobBytes) {
    const std::string_view part = pages.substr(0, kBlobBytes - partial_blob_.size());
    pages.remove_prefix(part.size());
    SendFilePart(partial_blob_.empty() ? part : partial_blob_.append(part));
    partial_blob_.clear();
  }
  partial_blob_.append(pages);
}

void SnapshotHandler::SendFilePart(std::string_view blob) {
  remaining_bytes_ -= blob.size();
  const size_t had = std::min<uint64_t>(had_bytes_, blob.size());
  had_bytes_ -= had;
  if (had != blob.size()) SendBlob(blob.substr(had));
}

void SnapshotHandler::SendBlob(std::string_view blob) {
  const size_t bytes = NumberFieldBytes(2, remaining_bytes_) + BytesFieldBytes(3, blob.size()) +
                       BytesFieldBytes(4, version_.size());
  FlatSink sink(stream_->BeginMessage(bytes));
  sink.Number(2, remaining_bytes_);
  sink.Head(3, blob.size());
  sink.Raw(Slice(blob));
  sink.Head(4, version_.size());
  sink.Raw(Slice(version_));
  stream_->EndMessage();
}

}  // namespace keyway::api_etcd
