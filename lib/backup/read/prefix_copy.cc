// SPDX-License-Identifier: Apache-2.0
#include "backup/read/prefix_copy.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "absl/container/flat_hash_map.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "doctor/format.h"
#include "keyway/closed_prefix.h"
#include "keyway/ended_token.h"
#include "keyway/etcd_file.hpp"
#include "keyway/features.h"
#include "keyway/message_fields.hpp"
#include "keyway/prefix_copy_origin.h"

namespace keyway {
namespace {

using ClosedPrefixes = std::map<std::string, ClosedPrefix>;

bool PrefixesOverlap(std::string_view a, std::string_view b) { return a.starts_with(b) || b.starts_with(a); }

ClosedPrefixes ReadClosedPrefixes(const BackupState& state) {
  ClosedPrefixes rules;
  state.VisitRules([&rules](uint32_t kind, std::string_view name, std::string_view value) {
    if (kind == KW_RULE_CLOSED_PREFIX) rules.emplace(name, DecodeClosedPrefix(value));
  });
  return rules;
}

PrefixChecksum::Key ReadKeyFields(const BackupRecord& record) {
  PrefixChecksum::Key key = {.key = record.key};
  VisitMessageFields(record.value, [&key](uint32_t field, uint64_t number, std::string_view bytes) {
    if (field == 2) key.create_revision = static_cast<int64_t>(number);
    if (field == 3) key.mod_revision = static_cast<int64_t>(number);
    if (field == 4) key.version = static_cast<int64_t>(number);
    if (field == 5) key.value = bytes;
    if (field == 6) key.lease = static_cast<int64_t>(number);
  });
  return key;
}

// One run of PlanPrefixCopy().
class PrefixCopyPlanner {
 public:
  PrefixCopyPlanner(const PrefixCopyRequest& request, const FoundBackup& found)
      : request_(request),
        found_(found),
        state_(*found.state),
        restored_rules_(ReadClosedPrefixes(state_)),
        last_rules_(restored_rules_) {
    copy_.prefixes = KeepOutermostPrefixes(request.prefixes);
    for (const std::string& prefix : request.prefixes) key_counts_[prefix] = 0;
  }

  absl::StatusOr<PrefixCopy> Run(const std::vector<std::string>& sources, const RestoreTarget& target,
                                 const RecordCheck& check) {
    if (target.time_ms || target.revision != 0) ReadLastRules(sources, target);
    absl::Status status = CheckNotPurged();
    if (status.ok()) status = CountKeys(check);
    if (status.ok()) status = ProveComplete();
    if (status.ok()) status = CheckNotEmpty();
    if (status.ok()) status = CheckLeasesAreNotShared();
    if (!status.ok()) return status;
    SelectRules();
    return std::move(copy_);
  }

 private:
  void ReadLastRules(const std::vector<std::string>& sources, RestoreTarget target) {
    target.time_ms.reset();
    target.revision = 0;
    if (found_.GetHistory() != 0) target.histories = {{.id = found_.GetHistory()}};
    BackupOptions options = found_.folder.options;
    options.defers_checksum = false;
    FoundBackup last;
    last_rules_status_ = FindBackup(sources, target, options, &last);
    last_rules_ = last_rules_status_.ok() ? ReadClosedPrefixes(*last.state) : ClosedPrefixes();
  }

  [[nodiscard]] absl::Status CheckNotPurged() const {
    ClosedPrefixes rules = restored_rules_;
    // The restored keys may be newer than the restored rules, so a later purge may already have deleted them.
    if (!state_.note().empty()) {
      for (const auto& [name, rule] : last_rules_) {
        if (rule.is_purged && rule.revision <= state_.revision()) rules[name] = rule;
      }
    }
    for (const auto& [name, rule] : rules) {
      for (const std::string& prefix : copy_.prefixes) {
        if (!rule.is_purged || !PrefixesOverlap(name, prefix)) continue;
        std::string text =
            absl::StrCat(QuoteBackupKey(name), " was purged in the source, so this backup lacks keys of ",
                         QuoteBackupKey(prefix), ". Use an earlier backup, from between revision ",
                         rule.revision, " and the purge");
        if (!prefix.starts_with(name)) {
          absl::StrAppend(&text, ". If the new cluster does not need those keys, close ",
                          QuoteBackupKey(prefix), ", reopen ", QuoteBackupKey(name),
                          ", and save another backup");
        }
        return absl::FailedPreconditionError(text);
      }
    }
    return absl::OkStatus();
  }

  // Returns the revision since which the prefix has been closed without a break. A rule that is set again after a
  // reopening gets a new revision.
  [[nodiscard]] std::optional<int64_t> FindClosingRevision(const std::string& prefix) const {
    std::optional<int64_t> earliest;
    for (const auto& [name, rule] : last_rules_) {
      if (prefix.starts_with(name)) earliest = std::min(earliest.value_or(INT64_MAX), rule.revision);
    }
    return earliest;
  }

  [[nodiscard]] int64_t GetLastWrite(const std::string& prefix) const {
    const auto found = last_writes_.find(prefix);
    return found == last_writes_.end() ? 0 : found->second;
  }

  [[nodiscard]] std::string ExplainMissingProof(const std::string& prefix) const {
    const std::string name = QuoteBackupKey(prefix);
    if (!last_rules_status_.ok()) {
      return absl::StrCat("cannot tell whether ", name, " has stayed closed since revision ",
                          state_.revision(),
                          ", because the newest backup cannot be read: ", last_rules_status_.message());
    }
    if (const std::optional<int64_t> closed_at = FindClosingRevision(prefix)) {
      if (*closed_at <= state_.revision()) {
        return absl::StrCat(name, " was closed at revision ", *closed_at, ", but has a write of revision ",
                            GetLastWrite(prefix),
                            ". The data has been in an etcd, which keeps the rule without enforcing it");
      }
      return absl::StrCat(name, " was closed at revision ", *closed_at, ", after the restored revision ",
                          state_.revision(), ", so the copy may lack writes. Restore revision ", *closed_at,
                          " or a later one");
    }
    if (state_.cluster_version() == kClusterVersionOldest) {  // A backup of etcd names no version.
      return absl::StrCat("this backup cannot prove that ", name,
                          " is complete, because its source cannot close a prefix. Stop all writers, and "
                          "then save a backup");
    }
    const std::string next =
        found_.maybe_chain != nullptr && found_.maybe_chain->kind == BackupChain::Kind::kContinuous
            ? "wait a few seconds for the next upload, and try again"
            : "and then save a backup from a member that has applied it. An incremental backup "
              "(`snapshot save --base`) is enough, if you list it after the full one";
    return absl::StrCat(
        name, " is not closed at the end of this backup, so the copy may lack later writes. Close it ",
        "in the source with `keywayctl prefix close`, ", next);
  }

  absl::Status ProveComplete() {
    for (const auto& [prefix, count] : key_counts_) {
      const int64_t closed_at = FindClosingRevision(prefix).value_or(INT64_MAX);
      if (GetLastWrite(prefix) <= closed_at && closed_at <= state_.revision()) {
        copy_.closed_at[prefix] = closed_at;
      } else if (request_.has_stopped_writers) {
        copy_.unproven_prefixes.push_back(prefix);
      } else {
        return absl::FailedPreconditionError(
            ExplainMissingProof(prefix) +
            ". If all writers of the prefix had stopped before the restored revision " +
            "was saved, add --writers-stopped");
      }
    }
    return absl::OkStatus();
  }

  absl::Status CountKeys(const RecordCheck& check) {
    absl::Status status;
    const absl::Status read = state_.ReadRecords(0, state_.revision(), [&](const BackupRecord& record) {
      if (!copy_.Contains(state_, record)) return;
      status.Update(check(record));
      const PrefixChecksum::Key key = ReadKeyFields(record);
      copy_.checksum.Add(key);
      copy_.record_bytes += record.value.size();
      for (auto& [prefix, count] : key_counts_) {
        if (!record.key.starts_with(prefix)) continue;
        ++count;
        last_writes_[prefix] = key.mod_revision;  // The records ascend.
      }
      if (key.lease != 0) first_keys_by_lease_.try_emplace(static_cast<uint64_t>(key.lease), record.key);
    });
    for (const auto& [lease, key] : first_keys_by_lease_) copy_.leases.insert(lease);
    return read.ok() ? status : read;
  }

  absl::Status CheckNotEmpty() {
    for (const auto& [prefix, count] : key_counts_) {
      if (count != 0) continue;
      const std::string text = absl::StrCat("the backup has no key under ", QuoteBackupKey(prefix),
                                            " at revision ", state_.revision());
      if (copy_.checksum.count() == 0) {
        return absl::FailedPreconditionError(text +
                                             ", and the new cluster would be empty. Check the prefix and the "
                                             "backup. If the prefix really has " +
                                             "no keys, start a new cluster without a restore");
      }
      if (!copy_.closed_at.contains(prefix))
        return absl::FailedPreconditionError(text + ". Correct that --prefix, or leave it out");
      copy_.warnings.push_back(text + ". Check its spelling");
    }
    return absl::OkStatus();
  }

  // Each cluster would have its own lease with that ID, and the owner renews only one of them.
  [[nodiscard]] absl::Status CheckLeasesAreNotShared() const {
    if (copy_.leases.empty()) return absl::OkStatus();
    std::map<std::string, uint64_t, std::less<>> other_keys;  // Those that have one of the leases.
    absl::Status read = state_.ReadRecords(0, state_.revision(), [&](const BackupRecord& record) {
      if (HasAnyPrefix(record.key, copy_.prefixes)) return;
      const auto lease = static_cast<uint64_t>(record.is_tombstone ? 0 : ReadKeyFields(record).lease);
      if (first_keys_by_lease_.contains(lease)) {
        other_keys[std::string(record.key)] = lease;
      } else if (const auto earlier = other_keys.find(record.key); earlier != other_keys.end()) {
        other_keys.erase(earlier);
      }
    });
    if (!read.ok() || other_keys.empty()) return read;
    const auto& [other_key, lease] = *other_keys.begin();
    return absl::FailedPreconditionError(
        absl::StrCat("lease ", doctor::HexId(lease), " holds both ",
                     QuoteBackupKey(first_keys_by_lease_.at(lease)), ", which would be copied, and ",
                     QuoteBackupKey(other_key), ", which would not. Its owner would renew it in ",
                     "only one cluster, and the keys in the other would expire. Add a --prefix for the "
                     "second key. Or, in the ",
                     "source, delete that key, put it with another lease or let the lease expire, and then "
                     "save another backup. ",
                     "Keys with this conflict: ", other_keys.size()));
  }

  [[nodiscard]] bool IsRuleKept(uint32_t kind, std::string_view name) const {
    if (kind == KW_RULE_SETTING) return !name.starts_with("backup.");
    if (kind == KW_RULE_QUOTA) {
      const std::string_view scope = name.substr(name.find(':') + 1);
      return std::ranges::any_of(
          copy_.prefixes, [scope](const std::string& prefix) { return PrefixesOverlap(prefix, scope); });
    }
    // The keys of an inner prefix may have moved to a third cluster, and must not come back into use here.
    if (kind == KW_RULE_CLOSED_PREFIX)
      return HasAnyPrefix(name, copy_.prefixes) && !key_counts_.contains(std::string(name));
    return true;
  }

  void SelectRules() {
    copy_.source_ids = state_.ListMemberIds();
    state_.VisitRules([this](uint32_t kind, std::string_view name, std::string_view value) {
      if (kind == KW_RULE_HISTORY) {
        for (const Fork& fork : DecodeHistory(value)) copy_.source_ids.insert(fork.id);
      }
      if (kind == KW_RULE_HISTORY || kind == KW_RULE_FAILOVER || kind == KW_RULE_RESTORE) return;
      if (kind == kRuleEndedToken) return;  // The new cluster accepts none of the source's tokens.
      copy_.rules.push_back({kind, std::string(name), std::string(value), IsRuleKept(kind, name)});
      if (kind != KW_RULE_CLOSED_PREFIX || !copy_.rules.back().is_kept) return;
      copy_.warnings.push_back(
          QuoteBackupKey(name) + " was closed by itself, and stays closed in the new cluster, " +
          "because its keys may have moved elsewhere. To open it, also give it as a --prefix");
    });
    copy_.source_ids.erase(0);
  }

  const PrefixCopyRequest& request_;
  const FoundBackup& found_;
  const BackupState& state_;
  const ClosedPrefixes restored_rules_;
  ClosedPrefixes last_rules_;  // Those at the end of the backups.
  absl::Status last_rules_status_;
  std::map<std::string, uint64_t> key_counts_;  // It has every requested prefix.
  std::map<std::string, int64_t> last_writes_;  // The newest revision of a live key, by prefix.
  absl::flat_hash_map<uint64_t, std::string> first_keys_by_lease_;
  PrefixCopy copy_;
};

}  // namespace

std::vector<uint64_t> PrefixCopy::ListOrigin() const {
  std::set<uint64_t> origin = source_ids;
  for (const auto& [prefix, revision] : closed_at) origin.insert(MarkCopiedPrefix(prefix, revision));
  return {origin.begin(), origin.end()};
}

bool PrefixCopy::Contains(const BackupState& state, const BackupRecord& record) const {
  return HasAnyPrefix(record.key, prefixes) && state.IsCurrent(record);
}

absl::StatusOr<PrefixCopy> PlanPrefixCopy(const PrefixCopyRequest& request,
                                          const std::vector<std::string>& sources,
                                          const RestoreTarget& target, const FoundBackup& found,
                                          const RecordCheck& check) {
  return PrefixCopyPlanner(request, found).Run(sources, target, check);
}

std::string QuoteBackupKey(std::string_view key) { return "\"" + absl::CHexEscape(std::string(key)) + "\""; }

}  // namespace keyway
