// SPDX-License-Identifier: Apache-2.0
//
// history: lists the versions of a key with their times.
#include <algorithm>
#include <cstdio>
#include <format>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "backup/read/point_in_time.h"
#include "changes/key_versions.h"
#include "changes/value_view.h"
#include "commands.h"
#include "offline/master_keys.h"
#include "output/quoting.h"
#include "output/show.h"
#include "rewind/earlier_state.h"

namespace keyway::ctl {
namespace {

struct KeyHistoryFlags {
  PastFlags past = {.time_flag = "--since"};
  ValueFlags values;
  Command* command = nullptr;
};

const char* NameVersionChange(const KeyVersion& version) {
  if (version.is_deletion()) return "deleted";
  return version.pair.version() == 1 ? "created" : "changed";
}

std::string FormatWriteTime(const WriteTime& time) {
  if (time.time_us == 0) return "unknown";
  return std::format("{}{}", time.is_exact ? "" : "before ", FormatTimeUs(time.time_us));
}

std::string DescribeRevisionGap(const RevisionGap& gap) {
  return gap.first == gap.last ? std::format("revision {}", gap.first)
                               : std::format("revisions {} to {}", gap.first, gap.last);
}

// One run of the command.
class KeyHistoryReport {
 public:
  KeyHistoryReport(const Context& context, KeyHistoryFlags flags, std::string key)
      : client_(context), flags_(std::move(flags)), key_(std::move(key)) {}

  Fault Run() {
    if (Fault fault = Read(); fault.code != kOk) return fault;
    flags_.values.AddClusterPrefixes(&client_);
    Fault fault = client_.context().flags.is_json() ? PrintAsJson() : PrintAsText();
    std::fflush(stdout);
    for (const std::string& warning : findings_.warnings)
      std::fprintf(stderr, "Warning: %s.\n", EscapeControls(warning).c_str());
    return fault;
  }

 private:
  // If the revision for a time is unknown or in doubt, the result is too old, so the list only gets longer.
  Fault FindSinceRevision(int64_t* revision) {
    *revision = 1;
    if (flags_.past.time.empty() && flags_.past.revision == 0) return {};
    EarlierState earlier(&client_, flags_.past);
    Fault fault = earlier.FindRevision();
    *revision = std::max<int64_t>(earlier.revision(), 1);
    return fault;
  }

  Fault Read() {
    int64_t since = 0;
    etcdserverpb::RangeRequest range;
    range.set_key(key_);
    Fault fault = FindSinceRevision(&since);
    if (fault.code == kOk)
      fault =
          CheckReadable(&client_, range, QuoteForTerminal(key_), "read", RetryPolicy::Repeatable(), &header_);
    if (fault.code != kOk) return fault;
    if (since > header_.revision())
      return {kError,
              std::format("revision {} does not exist: the cluster is at {}", since, header_.revision())};
    versions_.emplace(since, header_.revision());
    const bool keeps_values = flags_.values.needs_values();
    fault = ReadStoredVersions(&client_, key_, keeps_values, &*versions_);
    if (fault.code == kOk && !flags_.past.from.empty() && versions_->needs_older())
      fault = ReadBackupVersions(&client_, flags_.past, header_.cluster_id(), key_, keeps_values, &*versions_,
                                 &findings_);
    if (fault.code != kOk) return fault;
    ExplainGaps();
    // The cluster's times are those of its own revisions.
    return ReadWriteTimes(&client_, versions_->ListRevisions(!findings_.is_foreign), &findings_.times);
  }

  void ExplainGaps() {
    gaps_ = versions_->ListGaps();
    if (findings_.is_foreign) {
      findings_.warnings.emplace_back(
          "the backups are of another history than this cluster's, so their versions may never have been in "
          "it");
    }
    if (gaps_.empty()) return;
    findings_.warnings.emplace_back(
        flags_.past.from.empty()
            ? "compaction has removed older changes. To read them from the backups, add --from FOLDER_OR_URL"
            : "compaction has removed older changes, and the backups do not have all of them");
  }

  [[nodiscard]] bool IsComplete() const { return gaps_.empty() && !findings_.is_foreign; }

  [[nodiscard]] WriteTime GetTime(const KeyVersion& version) const {
    const auto found = findings_.times.find(version.pair.mod_revision());
    return found == findings_.times.end() ? WriteTime() : found->second;
  }

  [[nodiscard]] Fault PrintAsJson() const {
    Json fields = FormatKeyJson(key_);
    fields.update({{"since_revision", versions_->since()},
                   {"revision", header_.revision()},
                   {"complete", IsComplete()},
                   {"warnings", findings_.warnings},
                   {"gaps", Json::array()}});
    for (const RevisionGap& gap : gaps_)
      fields["gaps"].push_back({{"first_revision", gap.first}, {"last_revision", gap.last}});
    JsonListPrinter printer(fields, "versions");
    Fault fault = versions_->ForEach([&](const KeyVersion& version) {
      const WriteTime time = GetTime(version);
      Json json = {{"mod_revision", version.pair.mod_revision()},
                   {"time", time.time_us == 0 ? Json() : Json(FormatTimeUs(time.time_us))},
                   {"time_is_exact", time.is_exact},
                   {"change", NameVersionChange(version)},
                   {"source", version.is_from_backups ? "backups" : "history"}};
      if (!version.is_deletion())
        json.update(FormatVersionJson(flags_.values, version.pair, version.value_bytes));
      printer.Add(json);
    });
    if (fault.code == kOk) printer.Finish();
    return fault;
  }

  void PrintVersionLine(const KeyVersion& version) const {
    std::string line = std::format("{:<10} {:<24}  {}", version.pair.mod_revision(),
                                   FormatWriteTime(GetTime(version)), NameVersionChange(version));
    if (!version.is_deletion())
      line += std::format("  {:>7}  {:>7}", version.pair.version(), ByteSize(version.value_bytes));
    if (version.pair.lease() != 0) line += "  " + PaddedHexId(static_cast<uint64_t>(version.pair.lease()));
    PrintLine(line);
  }

  [[nodiscard]] Fault PrintAsText() const {
    auto gap = gaps_.begin();
    mvccpb::KeyValue previous;
    const auto print_gaps_before = [&](int64_t revision) {
      for (; gap != gaps_.end() && gap->last < revision; ++gap) {
        PrintLine(std::format("(Any changes in {} are missing.)", DescribeRevisionGap(*gap)));
        previous
            .Clear();  // A difference across the gap would attribute the missing changes to the next version.
      }
    };
    const size_t count = versions_->ListRevisions(/*includes_backups=*/true).size();
    if (count != 0)
      PrintLine(std::format("{:<10} {:<24}  {:<7}  {:>7}  {:>7}  LEASE", "REVISION", "TIME", "CHANGE",
                            "VERSION", "SIZE"));
    Fault fault = versions_->ForEach([&](KeyVersion version) {
      print_gaps_before(version.pair.mod_revision());
      PrintVersionLine(version);
      if (version.is_deletion()) {
        previous.Clear();
      } else {
        PrintValueDifference(flags_.values, client_.context().flags.hex, previous, version.pair);
        previous = std::move(version.pair);
      }
    });
    if (fault.code != kOk) return fault;
    print_gaps_before(INT64_MAX);
    PrintLine(std::format("Found {} {} of {}. The history {}is {}.", count, count == 1 ? "change" : "changes",
                          QuoteForTerminal(key_),
                          versions_->since() > 1 ? std::format("since revision {} ", versions_->since()) : "",
                          IsComplete() ? "complete" : "incomplete"));
    if (count == 0 && key_.ends_with('/')) PrintLine("For the keys under a prefix, use `keywayctl diff`.");
    return {};
  }

  Client client_;
  KeyHistoryFlags flags_;
  const std::string key_;
  etcdserverpb::ResponseHeader header_;
  std::optional<KeyVersions> versions_;
  std::vector<RevisionGap> gaps_;
  BackupFindings findings_;
};

int RunKeyHistory(const Context& context, const KeyHistoryFlags& flags, const Arguments& arguments) {
  Fault fault = flags.past.Check(flags.command, arguments, /*needs_point=*/false);
  if (fault.code == kOk && (arguments.size() != 1 || arguments[0].empty())) {
    fault = {
        kBadArguments,
        "history needs one argument, the key. For restores and failovers, use `keywayctl cluster history`"};
  }
  if (fault.code != kOk) return Fail(fault.code, fault.text);
  if (context.flags.write_out == "fields" || context.flags.write_out == "protobuf")
    return FailForm(context.flags);
  UseKeysOfConfig(flags.past.config_file);
  fault = KeyHistoryReport(context, flags, arguments[0]).Run();
  return fault.code == kOk ? kOk : Fail(fault.code, fault.text);
}

}  // namespace

void AddKeyHistoryCommand(Command* root, const Context* context) {
  auto flags = std::make_shared<KeyHistoryFlags>();
  Command* const command =
      root->Add("history <key>", "List the versions of a key with their times",
                [=](const Arguments& words) { return RunKeyHistory(*context, *flags, words); });
  flags->command = command;
  command->Explain(
      "The oldest version comes first, and deletions are included. The versions come from the store's "
      "history, and from\n"
      "the backups in --from as far as that history has been compacted. The output marks the revisions that "
      "neither has.");
  command
      ->Add("since", &flags->past.time,
            "Start with the version that was current at this time. " + std::string(kTimeHelp))
      ->Add("revision", &flags->past.revision, "Start with the version that was current at this revision.");
  flags->values.AddTo(command);
  flags->past.AddBackupFlags(command, "A single backup file works too.");
}

}  // namespace keyway::ctl
