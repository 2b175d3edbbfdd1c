// SPDX-License-Identifier: Apache-2.0
//
// Reads the versions of a key from the backups, one chain after the other, from the newest to the oldest.
#include <algorithm>
#include <format>
#include <memory>
#include <set>
#include <span>
#include <utility>

#include "backup/continuous/chain_walk.h"
#include "backup/read/backup_search.h"
#include "changes/key_versions.h"
#include "output/progress.h"

namespace keyway::ctl {
namespace {

// Finds the times of some revisions in the steps of a continuous backup.
class StepTimeReader final : public continuous::StepVisitor {
 public:
  // `revisions` ascend, and must outlive this object.
  StepTimeReader(std::span<const int64_t> revisions, WriteTimes* times)
      : revisions_(revisions), times_(times) {}

  bool BeginStep(const continuous::Step& step) override {
    for (; !revisions_.empty() && revisions_.front() <= step.revision; revisions_ = revisions_.subspan(1)) {
      const int64_t revision = revisions_.front();
      const auto entry =
          std::ranges::lower_bound(step.times, revision, {}, &continuous::RevisionTime::revision);
      if (revision <= step.after_revision || entry == step.times.end()) continue;
      const bool is_repeated = entry + 1 != step.times.end() && entry[1].revision == entry->revision;
      (*times_)[revision] = {static_cast<uint64_t>(entry->time_ms) * 1000, !is_repeated};
    }
    return !revisions_.empty();
  }

 private:
  std::span<const int64_t> revisions_;
  WriteTimes* const times_;
};

class BackupVersionReader {
 public:
  BackupVersionReader(const PastFlags& flags, const std::string& key, bool keeps_values,
                      KeyVersions* versions, BackupFindings* findings)
      : flags_(flags), key_(key), keeps_values_(keeps_values), versions_(versions), findings_(findings) {}

  Fault Run(Client* client, uint64_t cluster_id) {
    Fault fault = FindHistories(client, "", cluster_id, &own_histories_);
    target_.histories = flags_.history.empty() ? own_histories_ : std::vector<HistoryLimit>();
    if (fault.code == kOk && !flags_.history.empty())
      fault = FindHistories(client, flags_.history, cluster_id, &target_.histories);
    if (fault.code != kOk) return fault;
    for (bool has_read = false; versions_->needs_older(); has_read = true) {
      absl::Status status = OpenNewestUnread();
      const bool is_exhausted = absl::IsNotFound(status) && !found_->folder.chains.empty();
      if (status.ok()) status = ReadRun();
      if (status.ok()) continue;
      const std::string message = RenameTimeFlag(MessageOf(status), flags_.time_flag);
      if (!has_read && !is_exhausted) return {kError, message};
      // All backups begin somewhere, so that needs an explanation only if they have contributed nothing.
      if (!has_read || !is_exhausted) findings_->warnings.push_back(message);
      break;
    }
    return {};
  }

 private:
  absl::Status OpenState(int64_t revision) {
    target_.revision = revision;
    found_ = std::make_unique<FoundBackup>();
    return FindBackup({flags_.from}, target_,
                      {.s3_endpoint = flags_.s3_endpoint, .on_progress = progress_.MakeCallback()},
                      found_.get());
  }

  // If no backup has the unread revision, the newest state before it is the end of a chain or of an ancestor.
  absl::Status OpenNewestUnread() {
    const absl::Status first_status = OpenState(versions_->unread());
    if (!absl::IsNotFound(first_status)) return first_status;
    std::set<int64_t, std::greater<>> ends;
    for (const BackupChain& chain : found_->folder.chains) {
      if (chain.is_usable()) ends.insert(std::max(chain.last.revision, chain.files.back().point.revision));
    }
    for (const HistoryLimit& limit : target_.histories) ends.insert(limit.last_revision);
    for (const int64_t end : ends) {
      if (end >= versions_->unread() || end < versions_->since()) continue;
      if (absl::Status status = OpenState(end); !absl::IsNotFound(status)) return status;
    }
    return first_status;
  }

  // Named files and manual backups are taken whatever their history is, so their own record has to tell.
  [[nodiscard]] bool IsForeign() const {
    HistoryRecord record;
    found_->state->VisitRules([&record](uint32_t kind, std::string_view name, std::string_view value) {
      if (kind == KW_RULE_HISTORY && name == kHistoryRuleName) record = DecodeHistory(value);
    });
    const bool is_chosen_as_own = flags_.history.empty() && found_->GetCluster() != 0;
    if (is_chosen_as_own) return false;
    if (record.empty()) return !flags_.history.empty();
    return std::ranges::none_of(own_histories_, [&](const HistoryLimit& own) {
      return record.back().id == own.id && found_->state->revision() <= own.last_revision;
    });
  }

  absl::Status ReadRun() {
    const BackupState& state = *found_->state;
    const int64_t end = std::min(state.revision(), versions_->unread());
    const int64_t start = std::max(versions_->since(), state.FindLastGap());
    VersionRun run(std::min(start, end), end, /*is_from_backups=*/true, keeps_values_);
    std::vector<int64_t> dated_revisions;
    bool is_valid = true;
    progress_.Report("reading the versions");
    absl::Status status = state.ReadRecords(0, end, [&](const BackupRecord& record) {
      if (record.key != key_) return;
      mvccpb::KeyValue pair;
      pair.set_key(key_);
      if (!record.is_tombstone)
        is_valid =
            pair.ParseFromArray(record.value.data(), static_cast<int>(record.value.size())) && is_valid;
      pair.set_mod_revision(record.revision);
      run.Add(std::move(pair));
      if (record.revision > state.last_file().summary().end()) dated_revisions.push_back(record.revision);
    });
    if (!status.ok()) return status;
    if (!is_valid)
      return absl::DataLossError(state.first_path() + " or a later backup has an invalid record");
    if (const Fault fault = run.Finish(); fault.code != kOk) return absl::UnavailableError(fault.text);
    if (!dated_revisions.empty() && found_->maybe_chain != nullptr) {
      StepTimeReader reader(dated_revisions, &findings_->times);
      status = ToStatus(continuous::WalkChain(found_->folder.source, found_->maybe_chain->segments, &reader));
      if (!status.ok()) return status;
    }
    findings_->is_foreign = findings_->is_foreign || IsForeign();
    versions_->AddOlder(std::move(run));
    return absl::OkStatus();
  }

  const PastFlags& flags_;
  const std::string& key_;
  const bool keeps_values_;
  KeyVersions* const versions_;
  BackupFindings* const findings_;
  std::vector<HistoryLimit> own_histories_;
  RestoreTarget target_;
  Progress progress_;
  std::unique_ptr<FoundBackup> found_;
};

}  // namespace

Fault ReadBackupVersions(Client* client, const PastFlags& flags, uint64_t cluster_id, const std::string& key,
                         bool keeps_values, KeyVersions* versions, BackupFindings* findings) {
  return BackupVersionReader(flags, key, keeps_values, versions, findings).Run(client, cluster_id);
}

}  // namespace keyway::ctl
