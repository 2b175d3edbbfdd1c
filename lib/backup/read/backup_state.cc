// SPDX-License-Identifier: Apache-2.0
#include "backup/read/backup_state.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <cstdlib>
#include <utility>

#include "backup/continuous/chain_walk.h"
#include "backup/digest.h"
#include "backup/read/point_in_time.h"
#include "backup/read/prefix_checksum.h"
#include "backup/read/remote_backup.h"
#include "keyway/etcd_file.hpp"
#include "keyway/slice.hpp"
#include "status/propagate.h"

namespace keyway {
namespace {

constexpr std::array<std::string_view, 5> kStateBuckets = {"lease", "auth", "authUsers", "authRoles",
                                                           EtcdFile::kRulesBucket};

BackupRecord ConvertStepRecord(const kw_snapshot_record& record) {
  return MakeBackupRecord(record.revision, record.sub, record.is_delete != 0, View(record.record));
}

struct StepRecordReader final : continuous::StepVisitor {
  bool AddRecord(const kw_snapshot_record& record) override {
    revision = record.revision;
    if (after < revision && revision <= up_to) visit(ConvertStepRecord(record));
    return true;
  }
  bool EndStep(const continuous::ResumePoint& /*point*/) override { return revision < up_to; }

  int64_t after = 0, up_to = 0, revision = 0;
  BackupState::RecordVisitor visit;
};

}  // namespace

absl::Status BackupState::Open(BackupFolder* folder, BackupChain* chain, const ChainCut& cut) {
  folder_ = folder;
  chain_ = chain;
  cut_ = cut;
  has_keys_ = NeedsKeys();
  continuous::ReadResult result;
  std::optional<Fingerprinter> fingerprinter;
  for (size_t i = 0; i < chain->files.size() && result.ok() && !IsDone(); ++i)
    result = ReplayFile(&chain->files[i], &fingerprinter);
  if (result.ok() && !IsDone() && !chain->segments.segments.empty()) {
    KW_RETURN_IF_ERROR(folder->PrepareReading());
    result = continuous::WalkChain(folder->source, chain->segments, this);
    is_encrypted_ = is_encrypted_ || !result.master_key_id.empty();
  }
  if (broken_revision_ != 0) {
    result.error = "a segment after " + first_path() +
                   " belongs to another history: its change at revision " + std::to_string(broken_revision_) +
                   " does not continue the key's previous version";
  }
  if (!result.ok()) {
    const size_t file_count = chain->files.size() + chain->segments.segments.size();
    chain->CutAfter(step_count_, result);
    found_fault_ = chain->files.size() + chain->segments.segments.size() < file_count;
    return chain->GetFaultStatus();
  }
  if (cut.step_count != UINT64_MAX) point_.time_ms = cut.point.time_ms;
  const std::string wanted = "revision " + std::to_string(cut.point.revision);
  if (revision() < cut.point.revision)
    return absl::NotFoundError(wanted + " is not in the backup, which ends at " + std::to_string(revision()));
  if (revision() >= compact_revision_) return absl::OkStatus();
  return absl::NotFoundError(wanted + " is no longer in the backup: " + last_file().path() +
                             " was compacted up to " + std::to_string(compact_revision_));
}

std::string BackupState::FinishChecksum() {
  for (const auto& file : files_) {
    if (std::string damage = file->FinishChecksum(); !damage.empty()) return damage;
  }
  return "";
}

bool BackupState::IsDone() const {
  if (step_count_ == 0) return false;
  // The step after the cut is read too, because the user must learn whether it changes users or settings.
  if (cut_.step_count != UINT64_MAX) return step_count_ >= cut_.step_count + (cut_.is_inside ? 1 : 0);
  return cut_.point.revision != 0 && revision() >= cut_.point.revision;
}

bool BackupState::NeedsFingerprint() const {
  return folder_->options.checksum != BackupFile::Checksum::kIgnored && chain_->files.size() > 1;
}

// The keys also verify segments, and give the ID of a continuous backup or of a file without a checksum.
bool BackupState::NeedsKeys() const {
  const BackupOptions& options = folder_->options;
  const bool is_named = folder_->listing.empty();
  const bool is_continuous = chain_->segments.base || !chain_->segments.segments.empty();
  const bool is_cut = cut_.step_count != UINT64_MAX || cut_.point.revision != 0;
  return !options.may_omit_keys || !is_named || is_continuous || is_cut ||
         options.checksum != BackupFile::Checksum::kNeeded;
}

const LiveKeys& BackupState::GetKeys() const {
  if (!has_keys_) std::abort();  // An empty set would be a wrong result.
  return keys_;
}

std::string BackupState::CheckFile(const BackupFile& file, const BackupChain::File& listed,
                                   const std::optional<Fingerprinter>& fingerprinter) const {
  if (files_.empty() && file.is_increment()) {
    return file.path() +
           " is an incremental backup. List the full backup first, then each incremental backup in order";
  }
  if (std::string error = files_.empty() ? "" : CheckFollows(file, last_file()); !error.empty()) return error;
  const bool is_other_chain =
      chain_->segments.id != 0 && continuous::ChainIdOf(file.id()) != chain_->segments.id;
  if (is_other_chain || (listed.point.revision != 0 && listed.point.revision != file.summary().end()))
    return file.path() + " is a foreign file: it is not the backup that the file names describe";
  if (!fingerprinter) return "";
  const std::optional<BackupProof> proof = file.ReadProof();
  if (!proof || proof->end.keys_digest == fingerprinter->GetFingerprint(0).keys_digest) return "";
  return "the backups up to " + file.path() + " do not add up to the keys that the cluster had at revision " +
         std::to_string(proof->end.revision) +
         ". Restore fewer files or another chain; --skip-hash-check restores them as they are";
}

continuous::ReadResult BackupState::ReplayFile(BackupChain::File* listed,
                                               std::optional<Fingerprinter>* fingerprinter) {
  auto file = std::make_unique<BackupFile>();
  const BackupOptions& options = folder_->options;
  const bool is_cut = step_count_ == cut_.step_count || cut_.point.revision != 0;
  const int64_t last_revision = is_cut ? cut_.point.revision : INT64_MAX;
  if (NeedsFingerprint()) file->FingerprintWhileOpening(fingerprinter);
  file->VisitWhileOpening([&](const BackupRecord& record) {
    const bool is_needed = has_keys_ || HasAnyPrefix(record.key, options.needed_prefixes);
    // Compaction has left gaps in the versions, so they cannot be checked.
    if (is_needed && record.revision <= last_revision) keys_.Add(record);
  });
  continuous::ReadResult result;
  if (folder_->listing.empty()) {  // The user has named the file by its path.
    if (options.defers_checksum && chain_->segments.segments.empty()) file->DeferChecksum();
    file->ReportTo(options.on_progress);
    result.error = OpenBackup(listed->name, options.checksum, options.s3_endpoint, options.download_directory,
                              file.get());
  } else {
    result = folder_->OpenFile(listed->name, file.get());
  }
  if (result.ok()) result.error = CheckFile(*file, *listed, *fingerprinter);
  if (!result.ok()) {
    if (std::string damage = file->FinishChecksum(); !damage.empty()) result.error = std::move(damage);
    return result;
  }
  is_encrypted_ = is_encrypted_ || !file->master_key_id().empty();
  files_.push_back(std::move(file));
  if (listed->member != 0 && !ListMemberIds().contains(listed->member))
    return {.error = last_file().path() + " is a foreign file: it lacks the member that its name states"};

  listed->point.revision = last_file().summary().end();
  continuous::Step step = {.revision = listed->point.revision,
                           .compact_revision = last_file().summary().compact_revision,
                           .time_ms = listed->point.time_ms,
                           .replaces_state = true};
  last_file().Visit("meta", [&step](std::string_view key, std::string_view value) {
    if (key == EtcdFile::kClusterVersionKey)
      std::from_chars(value.data(), value.data() + value.size(), step.cluster_version);
  });
  BeginStep(step);
  for (const std::string_view bucket : kStateBuckets) {
    last_file().Visit(
        bucket, [&](std::string_view key, std::string_view value) { ChangeState({bucket, key, value}); });
  }
  if (!last_file().read_error().empty()) return {.error = last_file().read_error()};
  EndStep({});
  return {};
}

bool BackupState::BeginStep(const continuous::Step& step) {
  step_ = step;
  end_ = {step.time_ms, step.revision};
  if (step_count_ == cut_.step_count) {
    end_ = cut_.point;
    earlier_buckets_ = buckets_;
  } else if (cut_.point.revision != 0 && cut_.point.revision < step.revision) {
    const auto next =
        std::ranges::lower_bound(step.times, cut_.point.revision, {}, &continuous::RevisionTime::revision);
    end_ = {next == step.times.end() ? step.time_ms : next->time_ms, cut_.point.revision};
  }
  if (step.replaces_state) buckets_.clear();
  return true;
}

bool BackupState::ChangeState(const continuous::StateChange& change) {
  std::map<std::string, std::string>& items = buckets_[std::string(change.bucket)];
  if (change.is_delete) {
    items.erase(std::string(change.key));
  } else {
    items[std::string(change.key)] = change.value;
  }
  return true;
}

bool BackupState::AddRecord(const kw_snapshot_record& record) {
  if (record.revision > end_.revision || keys_.Add(ConvertStepRecord(record))) return true;
  if (folder_->options.checksum != BackupFile::Checksum::kIgnored) broken_revision_ = record.revision;
  return broken_revision_ == 0;
}

bool BackupState::EndStep(const continuous::ResumePoint& /*point*/) {
  if (step_count_++ == cut_.step_count) {
    EndInsideStep();
  } else {
    cluster_version_ = std::max(cluster_version_, step_.cluster_version);
    // A segment keeps the records that its step has compacted, but a file does not.
    if (end_.revision == step_.revision || step_.number == 0) compact_revision_ = step_.compact_revision;
  }
  point_ = end_;
  if (step_.number != 0) ReportReplayedSegments();
  return !IsDone();
}

void BackupState::ReportReplayedSegments() {
  const std::vector<continuous::SegmentName>& segments = chain_->segments.segments;
  if (!folder_->options.on_progress) return;
  if (segment_bytes_ == 0) {
    for (const continuous::SegmentName& segment : segments) segment_bytes_ += segment.bytes;
  }
  for (; replayed_count_ < segments.size() && segments[replayed_count_].last_step <= step_.number;
       ++replayed_count_)
    replayed_bytes_ += segments[replayed_count_].bytes;
  folder_->options.on_progress("replaying", replayed_bytes_, segment_bytes_);
}

// Keys have exact times, but all other state is known only at the end of each step. The users and rules stay as they were
// before the step, because their change may be the mistake that is being undone. The step's leases are added, because the
// keys that are taken from it may need them.
void BackupState::EndInsideStep() {
  Buckets later = std::exchange(buckets_, std::move(earlier_buckets_));
  if (end_.revision > revision()) buckets_["lease"].merge(later["lease"]);
  for (const std::string_view bucket : kStateBuckets) {
    if (bucket == "lease" || later[std::string(bucket)] == buckets_[std::string(bucket)]) continue;
    note_ = "users, roles or settings changed between " + FormatPointInTime(point_.time_ms) + " and " +
            FormatPointInTime(step_.time_ms) +
            ", and the backup has no exact time for that. The result has those of the earlier time";
  }
}

// Members may restore the same state from different chains, or each import their own etcd database, which has no checksum.
// The ID of such a state depends only on its cluster and its contents.
std::string BackupState::ComputeId() const {
  if (!chain_->segments.base && last_file().has_checksum()) return last_file().id();
  BackupDigest digest;
  const auto add = [&digest](const std::string& text) {
    digest.Add(std::to_string(text.size()) + ":" + text);
  };
  for (const uint64_t id : chain_->segments.base ? std::set{chain_->segments.base->cluster} : ListMemberIds())
    add(std::to_string(id));
  for (const uint64_t number : {static_cast<uint64_t>(compact_revision_), GetKeys().ComputeChecksum()})
    add(std::to_string(number));
  for (const auto& [bucket, items] : buckets_) {
    for (const auto& [key, value] : items) {
      for (const std::string* text : {&bucket, &key, &value}) add(*text);
    }
  }
  return digest.End();
}

bool BackupState::IsMapped(const BackupRecord& record) const {
  return std::ranges::any_of(files_, [&record](const auto& file) { return file->IsMapped(record.value); });
}

int64_t BackupState::FindLastGap() const {
  int64_t revision = 0;
  for (const auto& file : files_) {
    if (file->summary().compact_revision > file->base_end()) revision = file->summary().compact_revision;
  }
  return revision;
}

uint64_t BackupState::CountFileBytes() const {
  uint64_t bytes = 0;
  for (const auto& file : files_) bytes += file->summary().record_bytes;
  return bytes;
}

std::set<uint64_t> BackupState::ListMemberIds() const {
  std::set<uint64_t> ids;
  last_file().Visit("members", [&ids](std::string_view text, std::string_view) {
    uint64_t id = 0;
    std::from_chars(text.data(), text.data() + text.size(), id, 16);
    ids.insert(id);
  });
  return ids;
}

void BackupState::Visit(std::string_view bucket,
                        const std::function<void(std::string_view, std::string_view)>& visit) const {
  const auto found = buckets_.find(bucket);
  if (found == buckets_.end()) return;
  for (const auto& [key, value] : found->second) visit(key, value);
}

void BackupState::VisitRules(
    const std::function<void(uint32_t kind, std::string_view name, std::string_view value)>& visit) const {
  Visit(EtcdFile::kRulesBucket, [&visit](std::string_view key, std::string_view value) {
    const std::string_view kind_bytes = key.substr(0, EtcdFile::kRuleKindBytes);
    uint32_t kind = 0;
    for (const char byte : kind_bytes) kind = kind << 8 | static_cast<uint8_t>(byte);
    visit(kind, key.substr(kind_bytes.size()), value);
  });
}

absl::Status BackupState::ReadRecords(int64_t after, int64_t up_to, const RecordVisitor& visit) const {
  for (const auto& file : files_) {
    if (after < file->summary().end()) file->VisitRecords(std::max(after, file->base_end()), up_to, visit);
    if (!file->read_error().empty()) return absl::DataLossError(file->read_error());
  }
  if (up_to <= last_file().summary().end()) return absl::OkStatus();
  StepRecordReader reader;
  reader.after = after;
  reader.up_to = up_to;
  reader.visit = visit;
  return ToStatus(continuous::WalkChain(folder_->source, chain_->segments, &reader));
}

BackupRecord MakeBackupRecord(int64_t revision, uint64_t sub, bool is_tombstone, std::string_view value) {
  BackupRecord record = {.revision = revision, .sub = sub, .is_tombstone = is_tombstone, .value = value};
  VisitFields(value, [&record](uint32_t field, uint64_t, std::string_view bytes) {
    if (field == 1) record.key = bytes;
  });
  return record;
}

}  // namespace keyway
