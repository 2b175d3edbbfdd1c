// SPDX-License-Identifier: Apache-2.0
#include "backup/continuous/segment_writer.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <utility>

#include "keyway/formats.h"
#include "keyway/replay_gates.h"
#include "keyway/slice.hpp"
#include "layout/disk_files.h"

namespace keyway::continuous {

SegmentWriter::SegmentWriter(std::string path, const kw_keys* maybe_keys)
    : path_(std::move(path)), file_(::open(path_.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600)) {
  if (file_ < 0) error_ = path_ + ": " + std::strerror(errno);
  if (maybe_keys == nullptr) return;
  const cipher::Key data_key = cipher::MakeRandomKey();
  wrapped_key_ = cipher::WrapKey(*maybe_keys, kSegmentKeyPurpose, data_key);
  sealer_.emplace(data_key);
}

SegmentWriter::~SegmentWriter() {
  if (file_ >= 0) ::close(file_);
}

bool SegmentWriter::BeginStep(const Step& step) {
  if (name_.bytes == 0) WriteHeader(step);
  if (!BeginItem('b')) return false;
  if (name_.first_step == 0) {
    name_.first_step = step.number;
    name_.from_id = step.previous_id;
  }
  name_.last_step = step.number;
  name_.to_id = step.id;
  name_.time_ms = step.time_ms;
  name_.revision = step.revision;
  name_.raft_index = step.raft_index;
  for (const uint64_t number : {step.number, step.previous_id, step.id}) PutNumber(number);
  for (const int64_t number : {step.after_revision, step.revision, step.compact_revision, step.time_ms}) {
    PutNumber(static_cast<uint64_t>(number));
  }
  PutNumber(step.raft_index);
  PutNumber(step.cluster_version);
  PutNumber(step.replaces_state ? 1 : 0);
  PutNumber(step.times.size());
  RevisionTime previous;
  for (const RevisionTime& time : step.times) {
    PutNumber(static_cast<uint64_t>(time.revision - previous.revision));
    PutNumber(static_cast<uint64_t>(time.time_ms - previous.time_ms));
    previous = time;
  }
  return true;
}

bool SegmentWriter::ChangeState(const StateChange& change) {
  if (!BeginItem(change.is_delete ? 'd' : 's')) return false;
  PutBytes(change.bucket);
  PutBytes(change.key);
  if (!change.is_delete) PutBytes(change.value);
  return true;
}

bool SegmentWriter::AddRecord(const kw_snapshot_record& record) {
  if (!BeginItem('k')) return false;
  PutNumber(static_cast<uint64_t>(record.revision));
  PutNumber(record.sub);
  PutNumber(record.is_delete);
  PutBytes(View(record.record));
  return true;
}

bool SegmentWriter::EndStep(const ResumePoint& point) {
  if (!BeginItem('e')) return false;
  PutNumber(point.lineage);
  PutNumber(point.incarnations.size());
  for (const uint64_t incarnation : point.incarnations) PutNumber(incarnation);
  PutBytes(point.state_digest);
  PutNumber(point.revision_hashes.size());
  for (const auto& [revision, hash] : point.revision_hashes) {
    PutNumber(static_cast<uint64_t>(revision));
    PutNumber(hash);
  }
  return true;
}

std::string SegmentWriter::Finish(SegmentName* name) {
  WriteBlock(/*is_last=*/true);
  Write(digest_.End());
  if (error_.empty() && ::fsync(file_) != 0) error_ = path_ + ": " + std::strerror(errno);
  name_.cluster = name->cluster;
  name_.chain = name->chain;
  *name = name_;
  return error_;
}

void SegmentWriter::WriteHeader(const Step& first_step) {
  if (HasPassed(first_step.cluster_version, ReplayGate::kCompressedSegments)) compressor_.emplace();
  const std::string header =
      MakeSegmentMark(compressor_ ? kBackupSegmentFormat : kUncompressedSegmentFormat) +
      static_cast<char>(sealer_.has_value()) + wrapped_key_;
  header_digest_ = cipher::HashSha256(header);
  digest_.Add(header);
  Write(header);
}

bool SegmentWriter::BeginItem(char kind) {
  constexpr size_t kBlockBytes = 256 << 10;
  if (block_.size() >= kBlockBytes) WriteBlock(/*is_last=*/false);
  block_ += kind;
  return error_.empty();
}

void SegmentWriter::PutNumber(uint64_t number) {
  for (; number >= 0x80; number >>= 7) block_ += static_cast<char>(number | 0x80);
  block_ += static_cast<char>(number);
}

void SegmentWriter::PutBytes(std::string_view bytes) {
  PutNumber(bytes.size());
  block_ += bytes;
}

void SegmentWriter::WriteBlock(bool is_last) {
  if (compressor_) block_ = compressor_->Compress(block_);
  if (sealer_) block_ = sealer_->Seal(MakeBlockPosition(header_digest_, block_count_++, is_last), block_);
  std::string size;
  for (int shift = 0; shift < 32; shift += 8) size += static_cast<char>(block_.size() >> shift);
  block_.insert(0, size);
  digest_.Add(block_);
  Write(block_);
  block_.clear();
}

void SegmentWriter::Write(std::string_view bytes) {
  name_.bytes += bytes.size();
  if (error_.empty() && !layout::WriteAll(file_, bytes)) error_ = path_ + ": " + std::strerror(errno);
}

}  // namespace keyway::continuous
