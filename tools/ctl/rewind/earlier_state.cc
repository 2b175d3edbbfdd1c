// SPDX-License-Identifier: Apache-2.0
#include "rewind/earlier_state.h"

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <format>
#include <memory>

#include "backup/read/backup_keys.h"
#include "backup/read/point_in_time.h"
#include "commands.h"
#include "offline/master_keys.h"
#include "output/output.h"
#include "output/progress.h"
#include "output/quoting.h"
#include "rewind/key_pages.h"
#include "snapshot/snapshot_encryption.h"

namespace keyway::ctl {

void PastFlags::AddBackupFlags(Command* command, const std::string& from_help) {
  command
      ->Add("history", &history,
            "Read this history's backups in --from. The default is the cluster's own history and its "
            "ancestors.")
      ->Add("from", &from,
            "Folder or s3://BUCKET/FOLDER with backups, used if the store no longer has the history. " +
                from_help)
      ->Add("config", &config_file,
            "A member's configuration file, whose master keys decrypt the backups in --from.");
  AddS3Flag(command, &s3_endpoint);
  AddKeyFileFlag(command, "Decrypt the backups in --from.");
}

Fault PastFlags::Check(Command* command, const Arguments& arguments, bool needs_point) const {
  if (const std::string error = CheckTimeIsWhole(time, arguments); !error.empty())
    return {kBadArguments, RenameTimeFlag(error, time_flag)};
  const bool has_time = command->IsSet(time_flag.substr(2));
  const bool has_revision = command->IsSet("revision");
  if (has_time == has_revision && (has_time || needs_point))
    return {kBadArguments, std::format("specify either {} or --revision", time_flag)};
  if (has_revision && revision < 1) return {kBadArguments, "--revision must be at least 1"};
  if (uint64_t ignored = 0; has_time) {
    Fault fault = ParsePastTime(time, &ignored, time_flag);
    if (fault.code != kOk && !time.empty() && time.find_first_not_of("0123456789") == std::string::npos)
      fault.text += ". For a revision, use --revision " + time;
    if (fault.code != kOk) return fault;
  }
  if (command->IsSet("from") && from.empty()) return {kBadArguments, "--from needs a folder or a URL"};
  if (!history.empty() && from.empty()) return {kBadArguments, "--history needs --from"};
  return {};
}

std::string NamePrefix(const std::string& prefix) {
  return prefix.empty() ? "the whole key space" : QuoteForTerminal(prefix);
}

Fault CheckReadable(Client* client, etcdserverpb::RangeRequest range, const std::string& name,
                    const std::string& verb, RetryPolicy policy, etcdserverpb::ResponseHeader* header) {
  range.set_count_only(true);
  etcdserverpb::RangeResponse now;
  const int code = client->Call(kRange, range, &now, &policy);
  if (code == kOk) {
    *header = now.header();
    return {};
  }
  if (IsClosedPrefixRefusal(client->status()))
    return {code, std::format("cannot {} {}: {}", verb, name, client->status().text)};
  Fault fault = {code, std::format("cannot read {}: {}", name, client->ErrorWithSilentMembers())};
  if (client->status().detail() == KW_DETAIL_PERMISSION_DENIED && !range.range_end().empty())
    fault.text +=
        ". You need permission for the whole prefix. `keywayctl ls` lists the keys that you may read";
  return fault;
}

// Backups of any other history must never reach the live cluster, unless the user names that history.
Fault FindHistories(Client* client, const std::string& named, uint64_t cluster_id,
                    std::vector<HistoryLimit>* histories) {
  if (!named.empty()) {
    const std::string error = ParseHexId(named, &histories->emplace_back().id);
    return error.empty() ? Fault{} : Fault{kBadArguments, "--history: " + error};
  }
  etcdserverpb::StatusRequest request;
  request.set_withhistory(true);
  etcdserverpb::StatusResponse status;
  if (const int code = client->Call(kStatus, request, &status); code != kOk) return {code, client->error()};
  *histories = ListHistoryLimits(DecodeHistory(status.history()), cluster_id);
  return {};
}

Fault EarlierState::FindRevision() {
  past_ = {flags_.revision, ""};
  Fault fault;
  if (flags_.revision == 0) {
    fault = ParsePastTime(flags_.time, &time_us_, flags_.time_flag);
    if (fault.code == kOk) fault = FindPastRevision(client_, time_us_, /*is_local=*/false, &past_);
  }
  revision_ = past_.revision;
  return fault;
}

Fault EarlierState::AllowTimeBeforeStart() {
  // Named backups may be those of a predecessor, which did have keys at that time.
  if (past_.revision != 0 || past_.oldest_us == 0 || !flags_.history.empty() || IsFromFile()) return {};
  PastRevision oldest;
  const Fault fault = FindPastRevision(client_, past_.oldest_us, /*is_local=*/false, &oldest);
  // Revision 1 is the empty store.
  is_before_start_ = fault.code == kOk && oldest.revision == 1;
  if (is_before_start_) revision_ = 1;
  return fault;
}

bool EarlierState::IsFromFile() const {
  std::error_code unused;
  return std::filesystem::is_regular_file(flags_.from, unused) || flags_.from.ends_with(".db");
}

Fault EarlierState::MakePlan(const RewindScope& scope, const etcdserverpb::ResponseHeader& header,
                             bool keeps_encryption, RewindPlan* plan) {
  const auto plan_from_backups = [&] {
    return PlanFromBackups(scope, header.cluster_id(), keeps_encryption, plan);
  };
  if (is_before_start_) {
    const auto read_nothing = [](mvccpb::KeyValue* out) {
      out->Clear();
      return Fault{};
    };
    return PlanRewind(client_, scope, read_nothing, plan);
  }
  if (!flags_.history.empty()) return plan_from_backups();
  // After a restore, the store can have the same revision as a named file, with other data.
  if (flags_.revision != 0 && IsFromFile()) {
    const Fault fault = plan_from_backups();
    if (fault.code == kOk || is_from_backups_) return fault;
    std::fprintf(stderr, "Warning: %s. Trying the store's history instead.\n", fault.text.c_str());
  }

  std::string reason = past_.doubt;
  if (past_.revision != 0) {
    KeyPages pages(client_, scope.prefix, past_.revision, /*keys_only=*/false);
    Fault fault =
        PlanRewind(client_, scope, [&](mvccpb::KeyValue* out) { return pages.ReadNext(out); }, plan);
    if (fault.code == kOk && !past_.doubt.empty()) {
      return {kError, std::format("{}. To use that revision anyway, replace {} with --revision {}",
                                  past_.doubt, flags_.time_flag, past_.revision)};
    }
    const uint32_t detail = fault.code == kOk ? uint32_t{KW_DETAIL_NONE} : client_->status().detail();
    if (detail != KW_DETAIL_COMPACTED && detail != KW_DETAIL_FUTURE_REVISION) return fault;
    is_compacted_ = detail == KW_DETAIL_COMPACTED;
    reason = is_compacted_ ? std::format("revision {} has been compacted", past_.revision)
                           : std::format("revision {} does not exist: the cluster is at {}", past_.revision,
                                         header.revision());
  }
  if (flags_.from.empty()) return {kError, reason + ". To use the backups, add --from FOLDER_OR_URL"};
  return plan_from_backups();
}

Fault EarlierState::PlanFromBackups(RewindScope scope, uint64_t cluster_id, bool keeps_encryption,
                                    RewindPlan* plan) {
  const etcdserverpb::RangeRequest range = MakePrefixRange(scope.prefix);
  BackupKeys::Query query = {{flags_.from}, flags_.s3_endpoint, range.key(), range.range_end()};
  query.target.revision = past_.revision;
  if (Fault fault = FindHistories(client_, flags_.history, cluster_id, &query.target.histories);
      fault.code != kOk)
    return fault;
  Progress progress;
  query.on_progress = progress.MakeCallback();
  auto keys = std::make_unique<BackupKeys>();
  // The cluster's own revision for a time is more precise than the time of a scheduled backup.
  const bool has_revision =
      past_.revision != 0 && past_.doubt.empty() && (time_us_ == 0 || flags_.history.empty());
  absl::Status status = has_revision ? keys->Open(query) : absl::OkStatus();
  if (time_us_ != 0 && (!has_revision || !status.ok())) {
    query.target.revision = 0;
    query.target.time_ms = static_cast<int64_t>(time_us_ / 1000);
    keys = std::make_unique<BackupKeys>();
    status = keys->Open(query);
  }
  progress.Hide();
  if (!status.ok()) return {kError, RenameTimeFlag(MessageOf(status), flags_.time_flag)};
  // If the cluster had already forked by that time, its ancestor's later writes were never part of it.
  const auto limit = std::ranges::find(query.target.histories, keys->history(), &HistoryLimit::id);
  if (limit != query.target.histories.end() &&
      std::min(past_.revision, keys->revision()) > limit->last_revision) {
    return {kError,
            std::format("{0} has no backup of this cluster's history for that time. It has history {1}, "
                        "which this cluster left at revision {2}. To use that history's later changes, "
                        "add --history {1}",
                        flags_.from, HexId(limit->id), limit->last_revision)};
  }
  is_from_backups_ = true;
  if (keeps_encryption) {
    status = CheckCopyStaysEncrypted(keys->is_encrypted(), "the source of " + flags_.from, client_->context(),
                                     client_->endpoint());
    if (!status.ok()) return {kError, MessageOf(status)};
  }
  if (query.target.time_ms) doubts_ = keys->found().notes;
  if (keys->cluster_id() != 0 && keys->cluster_id() != cluster_id) {
    ReportDoubt(std::format("the backups are of cluster {}, and this is cluster {}",
                            HexId(keys->cluster_id()), HexId(cluster_id)));
  } else if (keys->revision() < past_.revision) {
    scope.missed_revision = past_.revision;
    ReportDoubt(std::format("the backups lack the changes of revisions {} to {}, which are before that time",
                            keys->revision() + 1, past_.revision));
  }
  revision_ = keys->revision();
  *plan = RewindPlan();
  const auto read = [&](mvccpb::KeyValue* out) {
    if (!keys->ReadNext(out)) out->Clear();
    return Fault{keys->error().empty() ? kOk : kError, keys->error()};
  };
  return PlanRewind(client_, scope, read, plan);
}

void EarlierState::ReportDoubt(const std::string& text) {
  std::fprintf(stderr, "Warning: %s.\n", text.c_str());
  doubts_.push_back(text);
}

}  // namespace keyway::ctl
