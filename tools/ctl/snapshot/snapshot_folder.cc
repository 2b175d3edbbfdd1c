// SPDX-License-Identifier: Apache-2.0
#include "snapshot/snapshot_folder.h"

#include <algorithm>
#include <cstdio>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "backup/name.h"
#include "backup/read/backup_search.h"
#include "backup/read/point_in_time.h"
#include "offline/restore.h"
#include "output/json.h"
#include "output/output.h"
#include "output/progress.h"

namespace keyway::ctl {
namespace {

// Consecutive chains of one history. A continuous range has every time in between, and the others only their backups.
struct RestorableRange {
  BackupChain summary;
  size_t backup_count = 0;
  std::vector<std::string> file_prefixes;
};

bool ContinuesRange(const BackupChain& range, const BackupChain& chain) {
  return chain.kind != BackupChain::Kind::kManual && range.fault.empty() && chain.is_usable() &&
         !HasGapBetween(range, chain);
}

std::vector<RestorableRange> JoinChains(const std::vector<BackupChain>& chains) {
  std::vector<RestorableRange> ranges;
  std::map<std::pair<uint64_t, BackupChain::Kind>, size_t> latest;
  for (const BackupChain& chain : chains) {
    const size_t backup_count = chain.files.size() + chain.segments.segments.size();
    const auto found = latest.find({chain.history, chain.kind});
    if (found == latest.end() || !ContinuesRange(ranges[found->second].summary, chain)) {
      latest[{chain.history, chain.kind}] = ranges.size();
      ranges.push_back({chain});
    }
    RestorableRange& range = ranges[latest[{chain.history, chain.kind}]];
    if (chain.segments.id != 0)
      range.file_prefixes.push_back(continuous::MakeChainPrefix(chain.cluster, chain.segments.id));
    if (chain.last.revision >= range.summary.last.revision) range.summary.last = chain.last;
    range.summary.fault = chain.fault;
    range.backup_count += backup_count;
  }
  return ranges;
}

Json DescribeRangeAsJson(const BackupChain& range) {
  Json json = {{"kind", GetKindName(range.kind)}};
  if (range.cluster != 0)
    json.update({{"cluster_id", HexId(range.cluster)}, {"history_id", HexId(range.history)}});
  if (const auto& label = range.segments.label; label && label->parent != 0)
    json.update({{"parent_history_id", HexId(label->parent)}, {"fork_revision", label->fork_revision}});
  if (range.is_usable()) {
    json["from"] = FormatPointInTime(range.first.time_ms);
    json["to"] = FormatPointInTime(range.last.time_ms);
    if (range.first.revision != 0) json["fromRevision"] = range.first.revision;
    if (range.last.revision != 0) json["toRevision"] = range.last.revision;
  }
  if (!range.fault.empty()) json["problem"] = range.fault;
  return json;
}

void PrintRanges(const Context& context, const std::vector<BackupChain>& chains) {
  Json json = Json::array();
  Table table({"CLUSTER", "KIND", "RESTORABLE FROM", "TO", "REVISIONS", "HISTORY"});
  for (const auto& [range, backup_count, file_prefixes] : JoinChains(chains)) {
    json.push_back(DescribeRangeAsJson(range));
    if (!file_prefixes.empty()) json.back()["file_prefixes"] = file_prefixes;
    if (!range.is_usable()) continue;
    std::string kind = GetKindName(range.kind);
    if (range.kind != BackupChain::Kind::kContinuous) {
      kind += " (" + std::to_string(backup_count) + (backup_count == 1 ? " backup)" : " backups)");
    }
    std::string revisions = range.first.revision == 0 ? "" : std::to_string(range.first.revision) + " to ";
    if (range.last.revision != 0) revisions += std::to_string(range.last.revision);
    std::string history = range.cluster == 0 ? "" : HexId(range.history);
    if (const auto& label = range.segments.label; label && label->parent != 0 && range.cluster != 0)
      history += " (from " + HexId(label->parent) + " at " + std::to_string(label->fork_revision) + ")";
    table.Add({range.cluster == 0 ? "" : HexId(range.cluster), kind, FormatPointInTime(range.first.time_ms),
               FormatPointInTime(range.last.time_ms), revisions, history});
  }
  if (context.flags.is_json()) return PrintJson(json);
  Print(context.flags.wants_table(true) ? table.ToString() : table.ToLines());
}

void WarnOfGapsAndDates(const std::vector<BackupChain>& chains) {
  for (const BackupChain& chain : chains) {
    if (!HasWrongDates(chain)) continue;
    std::fprintf(stderr,
                 "Warning: a wrong clock has dated changes after %s. Some times there are uncertain.\n",
                 DescribePoint(chain.first).c_str());
  }
  std::map<uint64_t, BackupChain> previous;  // By history.
  for (const auto& [range, backup_count, file_prefixes] : JoinChains(chains)) {
    const auto found = previous.find(range.history);
    if (found != previous.end() && found->second.fault.empty() && HasGapBetween(found->second, range)) {
      std::fprintf(stderr, "Warning: no backup covers the time between %s and %s.\n",
                   DescribePoint(found->second.last).c_str(), DescribePoint(range.first).c_str());
    }
    previous[range.history] = range;
  }
}

void PrintListedFiles(const Context& context, const BackupFolder& folder) {
  Json json = Json::array();
  Table table({"NAME", "SIZE", "REVISION", "BEGUN"});
  std::set<uint64_t> scheduled_chains;  // Their segments are backups that users name.
  for (const BackupPlace::File& file : folder.listing) {
    const std::optional<continuous::ChainLabel> label = continuous::ParseChainLabel(file.name);
    if (label && label->period_s == 0) scheduled_chains.insert(label->chain);
  }
  // The names of a chain start with its random ID, but the newest backup must come last.
  std::vector<BackupPlace::File> files = folder.listing;
  std::erase_if(files, [&](const BackupPlace::File& file) {
    const std::optional<continuous::SegmentName> segment = continuous::ParseSegmentName(file.name);
    return segment ? !scheduled_chains.contains(segment->chain)
                   : !file.name.ends_with(".db") && !file.name.ends_with(".inc");
  });
  std::ranges::stable_sort(files, {}, [](const BackupPlace::File& file) {
    return continuous::ParseBaseName(file.name).value_or(continuous::BaseName()).time_ms +
           continuous::ParseSegmentName(file.name).value_or(continuous::SegmentName()).time_ms;
  });
  for (const BackupPlace::File& file : files) {
    const std::optional<continuous::SegmentName> segment = continuous::ParseSegmentName(file.name);
    Json item = {{"name", file.name}, {"bytes", file.bytes}};
    std::optional<BackupName> name = ParseBackupName(file.name);
    if (const std::optional<continuous::BaseName> base = continuous::ParseBaseName(file.name)) {
      name = BackupName{base->cluster, base->member, base->time_ms / 1000, base->revision};
    }
    if (segment) name = BackupName{segment->cluster, 0, segment->time_ms / 1000, segment->revision, true};
    if (name)
      item.update(
          {{"revision", name->revision}, {"begun", name->time_s}, {"is_increment", name->is_increment}});
    json.push_back(std::move(item));
    table.Add({file.name, ByteSize(file.bytes), name ? std::to_string(name->revision) : "",
               name ? name->TimeText() : ""});
  }
  if (context.flags.is_json()) return PrintJson(json);
  Print(context.flags.wants_table(true) ? table.ToString() : table.ToLines());
}

// Prints the choice that a restore would ask for. That reads backups, so their names must first suggest a choice.
void WarnOfRivals(BackupFolder* folder, Progress* progress) {
  if (folder->histories.size() < 2) return;
  std::vector<const continuous::Branch*> tree;
  for (const BackupHistory& history : folder->histories) tree.push_back(&history);
  if (tree.back()->parent != 0 && ListRivals(tree, *tree.back()).empty()) return;
  folder->PrepareReading().IgnoreError();  // The list then lacks the keys and the origins.
  std::fflush(stdout);
  const absl::Status status = ChooseChain(folder, {}).status;
  progress->Hide();
  if (!absl::IsFailedPrecondition(status)) return;
  std::fprintf(stderr, "Warning: a restore needs a choice, because %s\n",
               EscapeControls(MessageOf(status)).c_str());
}

int ListFolder(const Context& context, const std::string& where, const std::string& endpoint,
               bool only_ranges) {
  // Scripts read the other formats, and expect one file in each item.
  const bool shows_ranges = only_ranges || context.flags.wants_table(true);
  Progress progress;
  progress.Report("listing");
  BackupFolder folder;
  folder.Open(where, {.s3_endpoint = endpoint, .on_progress = progress.MakeCallback(), .counts_keys = true});
  const absl::Status status =
      shows_ranges ? folder.FindChains() : ToStatus(folder.source.place->List(&folder.listing));
  progress.Hide();
  if (!status.ok()) return Fail(kInvalidInput, MessageOf(status));
  if (shows_ranges && folder.chains.empty()) {
    std::fprintf(stderr, "Warning: %s has no backup. Check the path: subfolders are not searched.\n",
                 where.c_str());
  }
  if (!only_ranges) PrintListedFiles(context, folder);
  if (!only_ranges && folder.chains.empty()) return kOk;
  PrintRanges(context, folder.chains);
  WarnOfGapsAndDates(folder.chains);
  for (const BackupChain& chain : folder.chains) {
    if (!chain.fault.empty()) std::fprintf(stderr, "Warning: %s.\n", ExplainFault(folder, chain).c_str());
  }
  if (context.flags.wants_table(true)) WarnOfRivals(&folder, &progress);
  return kOk;
}

// `phase_suffix` names the current chain in the progress, if there are several.
void VerifyChains(BackupFolder* folder, std::string* phase_suffix) {
  const size_t count = folder->chains.size();
  for (size_t i = 0; i < count; ++i) {
    if (count > 1) *phase_suffix = " chain " + std::to_string(i + 1) + "/" + std::to_string(count);
    VerifyChain(folder, &folder->chains[i]);
  }
  phase_suffix->clear();
  // Only their contents tell the histories of manual backups.
  const auto is_manual = [](const BackupChain& chain) { return chain.kind == BackupChain::Kind::kManual; };
  if (std::ranges::all_of(folder->chains, is_manual)) folder->FindHistories();
}

std::vector<std::string> ListFolderProblems(const BackupFolder& folder) {
  std::vector<std::string> problems;
  const BackupChain* newest = nullptr;
  for (const BackupChain& chain : folder.chains) {
    if (!chain.fault.empty()) problems.push_back(ExplainFault(folder, chain));
    if (chain.is_usable() && (newest == nullptr || chain.last.time_ms >= newest->last.time_ms))
      newest = &chain;
  }
  for (const BackupPlace::File& file : folder.listing) {
    if (!file.name.ends_with(".seg") || continuous::ParseSegmentName(file.name)) continue;
    problems.push_back(
        file.name + " is a foreign file: it belongs to no chain" +
        (newest == nullptr ? "" : ". The last restorable time is " + DescribePoint(newest->last)));
  }
  return problems;
}

int VerifyFiles(const Context& context, const Arguments& files, BackupOptions options) {
  Progress progress;
  options.on_progress = progress.MakeCallback();
  FoundBackup found;
  const absl::Status status = FindBackup(files, {}, options, &found);
  progress.Hide();
  if (!status.ok()) return Fail(kInvalidInput, MessageOf(status));
  found.PrintNotes();
  if (context.flags.is_json()) {
    PrintJson(Json::array({Json({{"kind", "manual"}, {"toRevision", found.state->revision()}})}));
  } else {
    PrintLine("The backup is intact up to revision " + std::to_string(found.state->revision()) + ".");
  }
  return kOk;
}

int VerifyFolder(const Context& context, const std::string& where, BackupOptions options,
                 const std::string& history) {
  RestoreTarget target;
  const std::string error = history.empty() ? "" : ParseHexId(history, &target.histories.emplace_back().id);
  if (!error.empty()) return Fail(kBadArguments, "--history: " + error);
  Progress progress;
  progress.Report("listing");
  std::string phase_suffix;
  options.on_progress = [&](std::string_view phase, uint64_t done_bytes, uint64_t total_bytes) {
    progress.Report(std::string(phase) + phase_suffix, done_bytes, total_bytes);
  };
  BackupFolder folder;
  folder.Open(where, options);
  absl::Status status = folder.FindChains();
  if (status.ok() && folder.chains.empty())
    status = absl::NotFoundError(where + " has no backup. Check the path");
  if (status.ok()) status = folder.PrepareReading();
  if (status.ok()) VerifyChains(&folder, &phase_suffix);
  progress.Hide();
  if (!status.ok()) return Fail(kInvalidInput, MessageOf(status));
  PrintRanges(context, folder.chains);
  WarnOfGapsAndDates(folder.chains);
  const std::vector<std::string> problems = ListFolderProblems(folder);
  for (const std::string& problem : problems) Fail(kInvalidInput, problem);
  if (!problems.empty()) return kInvalidInput;
  const ChainChoice newest = ChooseChain(&folder, target);
  progress.Hide();
  if (!newest.status.ok())
    return Fail(kInvalidInput, "the files are intact, but a restore would stop: " + MessageOf(newest.status));
  if (context.flags.wants_table(true)) PrintLine("All files of these ranges were read, and are intact.");
  return kOk;
}

struct SegmentSummary final : continuous::StepVisitor {
  bool BeginStep(const continuous::Step& step) override {
    after_revision = std::min(after_revision, step.after_revision);
    return true;
  }
  int64_t after_revision = INT64_MAX;
};

}  // namespace

std::optional<int> RunSegmentStatus(const Context& context, const std::string& path,
                                    const std::string& s3_endpoint) {
  const size_t name_at = path.rfind('/') + 1;
  const std::optional<continuous::SegmentName> name = continuous::ParseSegmentName(path.substr(name_at));
  if (!name) return std::nullopt;
  BackupFolder folder;
  folder.Open(name_at == 0 ? "." : path.substr(0, name_at), {.s3_endpoint = s3_endpoint});
  if (const absl::Status status = folder.PrepareReading(); !status.ok())
    return Fail(kError, MessageOf(status));
  SegmentSummary summary;
  const continuous::ReadResult result = continuous::ReadSegment(folder.source, *name, &summary);
  if (!result.ok()) return Fail(kInvalidInput, result.error);
  Json json = {{"revision", name->revision}, {"totalSize", name->bytes}, {"after", summary.after_revision}};
  if (!result.master_key_id.empty()) json["master_key"] = result.master_key_id;
  if (context.flags.is_json()) {
    PrintJson(json);
  } else {
    PrintLine("This is an intact incremental backup. It holds the changes after revision " +
              std::to_string(summary.after_revision) + ", up to revision " + std::to_string(name->revision) +
              ".");
  }
  return kOk;
}

void AddSnapshotFolderCommands(Command* snapshot, const std::string* s3_endpoint, const Context* context) {
  auto only_ranges = std::make_shared<bool>(false);
  snapshot
      ->Add("list <directory>",
            "List the backups and the restorable times in a directory or in s3://BUCKET/FOLDER",
            [=](const Arguments& arguments) {
              if (arguments.size() != 1)
                return Fail(kBadArguments, "specify one directory or s3://BUCKET/FOLDER");
              return ListFolder(*context, arguments[0], *s3_endpoint, *only_ranges);
            })
      ->Add("ranges", only_ranges.get(), "Print only the restorable time ranges, in any output format.");
  auto history = std::make_shared<std::string>();
  auto key_flags = std::make_shared<RestoreFlags>();
  snapshot
      ->Add("verify <directory | files>",
            "Read all backups in a directory or in s3://BUCKET/FOLDER, and prove what they restore",
            [=](const Arguments& arguments) {
              if (arguments.empty()) {
                return Fail(
                    kBadArguments,
                    "specify a directory, s3://BUCKET/FOLDER, or a full backup and its incremental backups");
              }
              if (const std::string error = ChooseKeys(*key_flags); !error.empty())
                return Fail(kError, error);
              const BackupOptions options = {.s3_endpoint = *s3_endpoint, .counts_keys = true};
              const bool is_folder = arguments.size() == 1 && IsBackupFolder(arguments[0], *s3_endpoint);
              if (!is_folder && !history->empty())
                return Fail(kBadArguments, "--history needs one folder of backups");
              return is_folder ? VerifyFolder(*context, arguments[0], options, *history)
                               : VerifyFiles(*context, arguments, options);
            })
      ->Add("history", history.get(),
            "The history that a restore would use, if several histories fit. All files are still read.")
      ->Add("config", &key_flags->config_file,
            "A member's configuration file, whose master keys open encrypted backups.")
      ->Add("base-config", &key_flags->base_file,
            "The base file of keyway-etcd, whose master keys apply without --config. The default is "
            "ETCD_BASE_CONFIG.");
}

}  // namespace keyway::ctl
