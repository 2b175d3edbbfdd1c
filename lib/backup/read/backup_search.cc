// SPDX-License-Identifier: Apache-2.0
#include "backup/read/backup_search.h"

#include <sys/stat.h>

#include <algorithm>
#include <cstdio>
#include <utility>

#include "backup/continuous/names.h"
#include "backup/name.h"
#include "backup/read/point_in_time.h"
#include "keyway/etcd_file.hpp"

namespace keyway {
namespace {

// How far a requested time may lie ahead of this machine's clock and of all backups.
constexpr int64_t kClockSkewMaxMs = 60'000;

// Returns the time in the file's name, or else that of its last change. It is INT64_MAX if neither is known.
int64_t FindFileTimeMs(const std::string& path, const std::string& name) {
  if (const auto base = continuous::ParseBaseName(name)) return base->time_ms;
  if (const auto scheduled = ParseBackupName(name)) return scheduled->time_s * 1000;
  struct stat status = {};
  if (::stat(path.c_str(), &status) != 0) return INT64_MAX;
  return (int64_t{status.st_mtim.tv_sec} * 1000) + (status.st_mtim.tv_nsec / 1'000'000);
}

// Makes one chain of files that were named one by one. Its folder is that of the segments.
absl::Status DescribeNamedFiles(const std::vector<std::string>& paths, BackupFolder* folder) {
  BackupChain& chain = folder->chains.emplace_back();
  for (const std::string& path : paths) {
    const std::string name = path.substr(path.rfind('/') + 1);
    const std::optional<continuous::SegmentName> segment = continuous::ParseSegmentName(name);
    if (!segment && chain.segments.segments.empty()) {
      chain.files.push_back({path, {FindFileTimeMs(path, name)}});
      if (chain.files.size() == 1) chain.segments.base = continuous::ParseBaseName(name);
      continue;
    }
    const std::optional<continuous::BaseName>& base = chain.segments.base;
    const uint64_t last_step = chain.segments.segments.empty() ? 0 : chain.segments.segments.back().last_step;
    const std::string where = path == name ? "." : path.substr(0, path.size() - name.size());
    if (!segment || !base || chain.files.size() != 1 || segment->chain != base->chain ||
        segment->first_step > last_step + 1 || (last_step != 0 && where != folder->where)) {
      return absl::InvalidArgumentError(
          path + " does not follow the files before it. Specify its folder, or a full backup and then its " +
          "segments in order, all from one folder");
    }
    if (last_step == 0) folder->Open(where, folder->options);
    if (segment->last_step > last_step) chain.segments.segments.push_back(*segment);
  }
  if (!chain.segments.segments.empty()) {
    chain.segments.cluster = chain.segments.base->cluster;
    chain.segments.id = chain.segments.base->chain;
    chain.files.front().point.revision = chain.segments.base->revision;
  }
  return absl::OkStatus();
}

absl::Status OpenNamedFiles(const std::vector<std::string>& paths, const RestoreTarget& target,
                            FoundBackup* out) {
  absl::Status status = DescribeNamedFiles(paths, &out->folder);
  if (!status.ok()) return status;
  BackupChain* const chain = &out->folder.chains.front();
  std::optional<ChainCut> cut = ChainCut{.point = {.revision = target.revision}};
  if (target.time_ms) {
    if (status = out->folder.PrepareReading(); !status.ok()) return status;
    cut = FindCutAtTime(out->folder, chain, *target.time_ms);
    if (!chain->fault.empty()) return chain->GetFaultStatus();
    if (!cut) {
      return absl::NotFoundError(
          paths.front() + " is missing, or was not written by " + FormatPointInTime(*target.time_ms) +
          ". A file has no times for its revisions. Use --revision, or an older backup");
    }
    if (!cut->is_inside)
      cut->doubt =
          "the backup is from " + FormatPointInTime(cut->point.time_ms) + ". Any later changes are missing";
    if (!cut->doubt.empty()) out->notes.push_back(cut->doubt);
  } else if (target.revision == 0 && chain->segments.base && paths.size() == 1) {
    out->notes.push_back(paths.front() + " is the start of a chain, and lacks all later changes. " +
                         "For the newest state, specify its folder");
  }
  out->state = std::make_unique<BackupState>();
  return out->state->Open(&out->folder, chain, *cut);
}

absl::Status SearchFolder(const RestoreTarget& target, FoundBackup* out) {
  BackupFolder& folder = out->folder;
  absl::Status status = folder.FindChains();
  if (status.ok()) status = folder.PrepareReading();
  if (!status.ok()) return status;
  int64_t now_ms = folder.options.now_ms != 0 ? folder.options.now_ms : ReadWallClockMs();
  for (const BackupChain& chain : folder.chains) now_ms = std::max(now_ms, chain.newest.time_ms);
  if (target.time_ms && *target.time_ms > now_ms + kClockSkewMaxMs) {
    return absl::InvalidArgumentError(
        FormatPointInTime(*target.time_ms) +
        " is in the future. Check the time zone, or leave out --time for the newest state");
  }
  const auto is_manual = [](const BackupChain& chain) { return chain.kind == BackupChain::Kind::kManual; };
  if (std::ranges::all_of(folder.chains, is_manual)) {
    for (BackupChain& chain : folder.chains) VerifyChain(&folder, &chain);
    folder.FindHistories();
  }
  // A fault shortens its chain, so the next choice finds another one or explains the loss.
  do {
    ChainChoice choice = ChooseChain(&folder, target);
    if (choice.maybe_chain == nullptr) return choice.status;
    out->maybe_chain = choice.maybe_chain;
    out->notes = std::move(choice.notes);
    out->state = std::make_unique<BackupState>();
    status = out->state->Open(&folder, choice.maybe_chain, choice.cut);
  } while (out->state->found_fault());
  for (const BackupChain& chain : folder.chains) {
    const bool is_newer = chain.newest.time_ms > out->state->point().time_ms &&
                          chain.newest.time_ms <= target.time_ms.value_or(INT64_MAX);
    if (chain.history != 0 || !is_newer || !chain.is_usable() || target.revision != 0) continue;
    out->notes.push_back("the manual backup " + folder.GetPath(chain.files.back().name) +
                         " may be newer. To restore it, name the file");
  }
  return status;
}

// A manual backup has no label file, but holds the record of its history.
void LabelManualChain(const BackupState& state, BackupChain* chain) {
  HistoryRecord record;
  state.VisitRules([&record](uint32_t kind, std::string_view name, std::string_view value) {
    if (kind == KW_RULE_HISTORY && name == kHistoryRuleName) record = DecodeHistory(value);
  });
  if (record.empty()) return;
  const Fork& fork = record.back();
  const uint64_t parent = record.size() > 1 ? record[record.size() - 2].id : 0;
  // This separates a history from its parent even if either has no final ID.
  if (parent != 0) chain->lineage = fork.derived_id;
  if (fork.is_provisional()) return;
  chain->segments.label =
      continuous::ChainLabel{.history = fork.id, .parent = parent, .fork_revision = fork.fork_revision};
}

}  // namespace

void FoundBackup::PrintNotes() const {
  for (const std::string& note : notes) std::fprintf(stderr, "Warning: %s.\n", note.c_str());
}

absl::Status FindBackup(const std::vector<std::string>& sources, const RestoreTarget& target,
                        const BackupOptions& options, FoundBackup* out) {
  const std::string& first = sources.front();
  // An empty or unreachable folder of a bucket looks like a missing file.
  const bool needs_folder = (target.time_ms || target.cluster != 0) && ParseS3Url(first) &&
                            !first.ends_with(".db") && !first.ends_with(".inc");
  out->is_folder = sources.size() == 1 && (options.maybe_place != nullptr || needs_folder ||
                                           IsBackupFolder(first, options.s3_endpoint));
  out->folder.options = options;
  if (out->is_folder) out->folder.Open(first, options);
  absl::Status status = out->is_folder ? SearchFolder(target, out) : OpenNamedFiles(sources, target, out);
  if (status.ok() && !out->state->note().empty()) out->notes.push_back(out->state->note());
  return status;
}

void VerifyChain(BackupFolder* folder, BackupChain* chain) {
  for (bool is_done = false; !is_done && chain->is_usable();) {
    BackupState state;
    const absl::Status status = state.Open(folder, chain, {});
    is_done = !state.found_fault();
    if (is_done && chain->fault.empty()) chain->fault = std::string(status.message());
    if (chain->kind != BackupChain::Kind::kManual) return;
    if (!status.ok()) continue;
    chain->first = chain->files.front().point;
    chain->last = chain->files.back().point;
    chain->marks = state.ListMemberIds();
    LabelManualChain(state, chain);
  }
}

}  // namespace keyway
