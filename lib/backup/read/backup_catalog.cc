// SPDX-License-Identifier: Apache-2.0
#include "backup/read/backup_catalog.h"

#include <algorithm>
#include <filesystem>
#include <map>
#include <optional>
#include <tuple>
#include <utility>

#include "backup/encrypted_file.h"
#include "backup/increment.h"
#include "backup/name.h"
#include "backup/read/point_in_time.h"
#include "backup/read/process_keys.h"
#include "backup/read/remote_backup.h"

namespace keyway {
namespace {

// A full or incremental backup while the links between the files are being found.
struct LinkedBackup {
  BackupChain::File file;
  BackupChain::Kind kind = BackupChain::Kind::kManual;
  uint64_t cluster = 0;
  bool is_increment = false;
  std::string id, base_id, fault;
  PlaceStatus::Code place_code = PlaceStatus::Code::kOk;
  const LinkedBackup* base = nullptr;
  bool is_continued = false;
};

bool HasBackupSuffix(std::string_view name) { return name.ends_with(".db") || name.ends_with(".inc"); }

std::unique_ptr<BackupPlace> OpenBackupPlace(const std::string& where, const std::string& s3_endpoint,
                                             const ProgressCallback& on_progress = nullptr) {
  return BackupPlace::Of(where, ParseS3Url(where) ? S3AccessOf(s3_endpoint, on_progress) : S3Access());
}

LinkedBackup DescribeListedBackup(const BackupPlace::File& listed) {
  LinkedBackup backup;
  backup.file = {listed.name, {listed.modified_ms, 0}};
  backup.is_increment = listed.name.ends_with(".inc");
  if (const std::optional<continuous::BaseName> base = continuous::ParseBaseName(listed.name)) {
    backup.kind = BackupChain::Kind::kContinuous;
    backup.file.point.time_ms = base->time_ms;
  } else if (const std::optional<BackupName> name = ParseBackupName(listed.name)) {
    backup.kind = BackupChain::Kind::kScheduled;
    backup.cluster = name->cluster;
    backup.file = {listed.name, {name->time_s * 1000, name->revision}, name->member};
    if (!IsBackupSize(listed.bytes)) {
      backup.fault = listed.name + " is truncated or a foreign file: no backup has " +
                     std::to_string(listed.bytes) + " bytes";
    }
  } else if (listed.bytes <= kBackupDigestBytes) {
    backup.fault = listed.name + " is truncated or a foreign file: no backup has " +
                   std::to_string(listed.bytes) + " bytes";
  }
  return backup;
}

void ReadBackupIds(BackupPlace* place, LinkedBackup* backup) {
  if (backup->kind == BackupChain::Kind::kManual && !backup->fault.empty()) return;
  std::string head;
  PlaceStatus status;
  if (backup->is_increment || backup->kind == BackupChain::Kind::kManual) {
    status = place->ReadBegin(backup->file.name, kEncryptedBackupHeadBytes, &head);
    backup->base_id = head.starts_with(kIncrementMark)
                          ? head.substr(kIncrementMark.size(), kBackupDigestBytes)
                          : BaseOfEncryptedBackup(head);
    if (status.ok() && backup->kind == BackupChain::Kind::kManual) {
      backup->is_increment = !backup->base_id.empty();
    } else if (status.ok() && backup->base_id.empty() && backup->fault.empty()) {
      backup->fault = backup->file.name + " is damaged or a foreign file: it is not an incremental backup";
    }
  }
  if (!backup->fault.empty()) return;
  if (status.ok()) status = place->ReadEnd(backup->file.name, kBackupDigestBytes, &backup->id);
  backup->fault = status.error;
  backup->place_code = status.code;
}

// `backups` are in the order of time. An idle cluster can write the same bytes twice, so an ID may have several files.
void LinkBackups(std::vector<LinkedBackup>* backups) {
  std::multimap<std::string, LinkedBackup*> by_id;
  for (LinkedBackup& backup : *backups) {
    if (!backup.id.empty()) by_id.emplace(backup.id, &backup);
  }
  for (LinkedBackup& backup : *backups) {
    LinkedBackup* base = nullptr;
    for (auto [at, end] = by_id.equal_range(backup.base_id); at != end; ++at) {
      const bool is_same_schedule = at->second->kind == backup.kind && at->second->cluster == backup.cluster;
      if (backup.kind == BackupChain::Kind::kScheduled && !is_same_schedule) continue;
      if (base == nullptr || at->second < &backup) base = at->second;
    }
    backup.base = base;
    if (base != nullptr && base->kind == backup.kind) base->is_continued = true;
  }
}

// `length_max` ends a cycle, which only files with wrong checksums can form.
BackupChain DescribeChainEndingAt(const LinkedBackup& newest, size_t length_max) {
  std::vector<const LinkedBackup*> path = {&newest};
  while (path.back()->base != nullptr && path.size() < length_max) path.push_back(path.back()->base);
  std::ranges::reverse(path);
  BackupChain chain;
  chain.kind = newest.kind;
  chain.cluster = newest.cluster;
  for (const LinkedBackup* backup : path) {
    chain.files.push_back(backup->file);
    chain.newest = {std::max(chain.newest.time_ms, backup->file.point.time_ms), backup->file.point.revision};
  }
  chain.first = chain.files.front().point;
  chain.last = chain.files.back().point;
  const auto faulty =
      std::ranges::find_if(path, [](const LinkedBackup* each) { return !each->fault.empty(); });
  chain.is_start_unknown = path.front()->is_increment;
  if (chain.is_start_unknown && faulty != path.begin()) {
    chain.CutAfter(0, {.error = "the backup that " + path.front()->file.name +
                                " follows is missing, truncated or replaced"});
  } else if (faulty != path.end()) {
    chain.CutAfter(static_cast<size_t>(faulty - path.begin()),
                   {.error = (*faulty)->fault, .place_code = (*faulty)->place_code});
  }
  return chain;
}

void AddChainsOfFiles(BackupFolder* folder) {
  std::vector<LinkedBackup> backups;
  for (const BackupPlace::File& file : folder->listing) {
    if (HasBackupSuffix(file.name)) backups.push_back(DescribeListedBackup(file));
  }
  std::ranges::stable_sort(backups, {}, [](const LinkedBackup& each) {
    return std::tuple(each.file.point.time_ms, each.file.point.revision);
  });
  // `snapshot save --base` accepts any file name, so a manual backup may be incremental too.
  const bool may_have_links = std::ranges::any_of(backups, [](const LinkedBackup& each) {
    return each.is_increment || each.kind == BackupChain::Kind::kManual;
  });
  if (may_have_links) {
    for (LinkedBackup& backup : backups) ReadBackupIds(folder->source.place, &backup);
    LinkBackups(&backups);
  }
  for (const LinkedBackup& backup : backups) {
    if (backup.is_continued || backup.kind == BackupChain::Kind::kContinuous) continue;
    folder->chains.push_back(DescribeChainEndingAt(backup, backups.size()));
  }
}

}  // namespace

BackupChain DescribeSegmentChain(continuous::Chain found) {
  BackupChain chain;
  const bool is_scheduled = found.label && found.label->period_s == 0;
  chain.kind = is_scheduled ? BackupChain::Kind::kScheduled : BackupChain::Kind::kContinuous;
  chain.cluster = found.cluster;
  chain.fault = found.fault;
  chain.first.time_ms = INT64_MAX;
  // Dates can be wrong, so the revisions order the files.
  const auto add = [&chain](const auto& name) {
    const bool is_first = chain.first.revision == 0 || name.revision < chain.first.revision;
    chain.first = {std::min(chain.first.time_ms, name.time_ms),
                   is_first ? name.revision : chain.first.revision};
    if (name.revision >= chain.newest.revision) chain.newest = {name.time_ms, name.revision};
  };
  chain.is_start_unknown = !found.base && !found.label;
  if (found.label) add(*found.label);
  if (found.base) add(*found.base);
  for (const continuous::SegmentName& name : found.segments) add(name);
  if (found.base) {
    chain.last = chain.newest = {found.end_time_ms(), found.end_revision()};
    chain.files.push_back(
        {found.base->ToText(), {found.base->time_ms, found.base->revision}, found.base->member});
  }
  if (!found.fault.empty()) {
    for (const continuous::SegmentName& name : found.unused) add(name);
    for (const std::string& text : found.damaged) {
      if (const auto segment = continuous::ParseSegmentName(text)) add(*segment);
      if (const auto base = continuous::ParseBaseName(text)) {
        add(*base);
        chain.is_start_unknown = false;
      }
    }
  }
  chain.segments = std::move(found);
  return chain;
}

void BackupChain::CutAfter(uint64_t step_count, const continuous::ReadResult& failure) {
  std::erase_if(segments.segments, [&](const continuous::SegmentName& name) {
    return files.size() + name.last_step > step_count;
  });
  files.resize(std::min<uint64_t>(files.size(), step_count));
  last = files.empty() ? Point() : files.back().point;
  if (!segments.segments.empty()) last = {segments.end_time_ms(), segments.end_revision()};
  const bool needs_key = failure.code == continuous::ReadResult::Code::kNeedsKey;
  const kw_keys* maybe_keys = nullptr;
  fault = needs_key ? GetMasterKeys(&maybe_keys) : "";
  if (fault.empty())
    fault = needs_key && maybe_keys == nullptr && !files.empty() ? ExplainMissingKey("the backup")
                                                                 : failure.error;
  is_unreadable = needs_key || (failure.place_code != PlaceStatus::Code::kOk &&
                                failure.place_code != PlaceStatus::Code::kMissing);
}

std::string BackupFolder::GetPath(const std::string& name) const {
  return where + (where.empty() || where.ends_with('/') ? "" : "/") + name;
}

bool IsBackupFolder(const std::string& where, const std::string& s3_endpoint) {
  const std::optional<S3Url> url = ParseS3Url(where);
  std::error_code ignored;
  if (!url) return std::filesystem::is_directory(where, ignored);
  if (url->key.empty() || url->key.ends_with('/')) return true;
  if (HasBackupSuffix(url->key)) return false;
  std::vector<BackupPlace::File> files;
  if (!OpenBackupPlace(where, s3_endpoint)->List({.count_max = 1}, &files).ok() || files.empty())
    return false;
  // A bucket can have an object and a folder of the same name. The URL then means the object.
  std::string head;
  return !Bucket(S3AccessOf(s3_endpoint), url->bucket).ReadBegin(url->key, 1, &head).ok() || head.empty();
}

void BackupFolder::Open(const std::string& folder, const BackupOptions& folder_options) {
  where = folder;
  options = folder_options;
  if (options.maybe_place == nullptr)
    own_place = OpenBackupPlace(where, options.s3_endpoint, options.on_progress);
  source.place = own_place ? own_place.get() : options.maybe_place;
}

absl::Status BackupFolder::FindChains() {
  std::vector<continuous::Chain> found;
  // A listing is not atomic. During a merge it can miss both the merged file and its parts, so a fault must recur.
  for (int attempt = 0; attempt < 3; ++attempt) {
    if (PlaceStatus status = source.place->List(&listing); !status.ok()) return ToStatus(status);
    found = continuous::FindChains(listing);
    if (std::ranges::all_of(found, [](const continuous::Chain& chain) { return chain.fault.empty(); })) break;
  }
  for (continuous::Chain& chain : found) chains.push_back(DescribeSegmentChain(std::move(chain)));
  AddChainsOfFiles(this);
  std::ranges::stable_sort(chains, {}, [](const BackupChain& chain) { return chain.first.time_ms; });
  FindHistories();
  return absl::OkStatus();
}

absl::Status BackupFolder::PrepareReading() {
  // A chain in clear text needs no keys, so a failure to load them counts only when a file needs one.
  (void)GetMasterKeys(&source.maybe_keys);
  if (!ParseS3Url(where) || !source.download_dir.empty()) return absl::OkStatus();
  TemporaryFile probe;
  std::string error = probe.Make(options.download_directory);
  source.download_dir = std::filesystem::path(probe.path()).parent_path();
  return ToStatus(error);
}

int64_t BackupFolder::FindHighestRevision() const {
  int64_t highest = 0;
  for (const BackupHistory& history : histories) highest = std::max(highest, history.last.revision);
  for (const BackupPlace::File& file : listing) {
    if (const auto label = continuous::ParseChainLabel(file.name))
      highest = std::max(highest, label->revision);
  }
  return highest;
}

continuous::ReadResult BackupFolder::OpenFile(const std::string& name, BackupFile* file) {
  using Code = continuous::ReadResult::Code;
  int descriptor = -1;
  std::string error(PrepareReading().message());
  const PlaceStatus status = error.empty() ? source.place->Open(name, source.download_dir, &descriptor)
                                           : PlaceStatus{PlaceStatus::Code::kFailed, error};
  if (!status.ok())
    return {.code = Code::kUnavailable,
            .error = "cannot read " + name + ": " + status.error,
            .place_code = status.code};
  file->ReportTo(options.on_progress);
  error = file->OpenDescriptor(descriptor, options.checksum, GetPath(name));
  if (error.empty()) return {};
  return {.code = file->needs_key() ? Code::kNeedsKey : Code::kInvalid, .error = error};
}

uint64_t BackupFolder::GetFileBytes(const std::string& name) const {
  const auto found = std::ranges::find(listing, name, &BackupPlace::File::name);
  return found == listing.end() ? 0 : found->bytes;
}

const char* GetKindName(BackupChain::Kind kind) {
  if (kind == BackupChain::Kind::kContinuous) return "continuous";
  return kind == BackupChain::Kind::kScheduled ? "scheduled" : "manual";
}

std::string DescribePoint(const BackupChain::Point& point) {
  return FormatPointInTime(point.time_ms) +
         (point.revision == 0 ? "" : " (revision " + std::to_string(point.revision) + ")");
}

}  // namespace keyway
