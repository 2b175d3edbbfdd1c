// SPDX-License-Identifier: Apache-2.0
#include "offline/prefix_restore.h"

#include <algorithm>
#include <filesystem>
#include <map>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "backup/read/remote_backup.h"
#include "cli/context.h"
#include "host/common/member_summary.h"
#include "host/common/record_limit.h"
#include "keyway/closed_prefix.h"
#include "offline/backup_destination.h"
#include "offline/restore_revisions.h"
#include "output/output.h"

namespace keyway::ctl {
namespace {

bool IsSameBackupFolder(std::string a, std::string b) {
  for (std::string* const folder : {&a, &b}) {
    std::error_code ignored;
    if (!ParseS3Url(*folder)) *folder = std::filesystem::weakly_canonical(*folder + "/.", ignored);
    while (folder->ends_with('/')) folder->pop_back();
  }
  return !a.empty() && a == b;
}

// Returns the host and the port of NAME=URL.
std::string ExtractPeerAddress(std::string_view peer) {
  const size_t scheme_end = peer.find("://");
  if (scheme_end == std::string_view::npos) return "";
  peer.remove_prefix(scheme_end + 3);
  return absl::AsciiStrToLower(std::string(peer.substr(0, peer.find('/'))));
}

absl::Status CheckPeersDiffer(const PrefixTarget& target, const BackupFile& backup) {
  for (const std::string& member : ReadBackupMembers(backup)) {
    const std::string address = ExtractPeerAddress(member);
    // Single members on different machines share the default address.
    const bool is_default =
        target.peers.size() == 1 && (address == "localhost:2380" || address == "127.0.0.1:2380");
    if (address.empty() || is_default || std::ranges::count(target.peers, address, ExtractPeerAddress) == 0)
      continue;
    return absl::FailedPreconditionError(absl::StrCat(
        "the peer address ", address, " belongs to the source's member ",
        Quoted(member.substr(0, member.find('='))), ", which keeps running. Give the new cluster its ",
        "own hosts or ports in [cluster.members] or --initial-cluster"));
  }
  return absl::OkStatus();
}

absl::Status CheckBackupFolderDiffers(const RestoreFlags& flags, const PrefixTarget& target,
                                      const PrefixCopy& copy, FoundBackup* found) {
  if (target.backup_folder.empty()) return absl::OkStatus();
  bool is_shared = std::ranges::any_of(flags.files, [&](const std::string& source) {
    const size_t slash = source.rfind('/');
    const std::string parent = slash == std::string::npos ? "." : source.substr(0, slash);
    return IsSameBackupFolder(found->is_folder ? source : parent, target.backup_folder);
  });
  for (const uint64_t id : target.backup_writers.value_or(std::set<uint64_t>()))
    is_shared = is_shared || copy.source_ids.contains(id);
  if (is_shared) {
    return absl::FailedPreconditionError(absl::StrCat(
        "[backup] to in ", target.config_file, " is ", target.backup_folder,
        ", which holds backups of the source. A later restore of the source could choose the new ",
        "cluster's backups, which have only these prefixes. Give the new cluster its own folder"));
  }
  if (!target.backup_writers.ok()) {
    found->notes.push_back(absl::StrCat("cannot check that [backup] to has no backups of the source: ",
                                        target.backup_writers.status().message(),
                                        ". If it has, the new cluster refuses to write there"));
  }
  return absl::OkStatus();
}

absl::Status CheckAutomaticRestore(const PrefixTarget& target) {
  const bool selects_prefixes = std::ranges::any_of(target.restore_flags, [](const std::string& flag) {
    return flag == "--prefix" || flag.starts_with("--prefix=");
  });
  for (const std::string& source : target.restore_from) {
    if (selects_prefixes ||
        (!target.backup_folder.empty() && IsSameBackupFolder(source, target.backup_folder)))
      continue;
    return absl::FailedPreconditionError(absl::StrCat(
        "[cluster] restore_from in ", target.config_file, " names ", source,
        ", which is not the new cluster's [backup] to. After the loss of its disks, the new cluster ",
        "would restore all keys from there. Remove the option, or name the new cluster's own folder"));
  }
  return absl::OkStatus();
}

}  // namespace

absl::Status CompletePrefixFlags(RestoreFlags* flags) {
  const PrefixCopyRequest& request = flags->prefix_copy;
  if (request.prefixes.empty())
    return request.has_stopped_writers ? absl::InvalidArgumentError("--writers-stopped needs --prefix")
                                       : absl::OkStatus();
  for (const std::string& prefix : request.prefixes) {
    if (IsClosablePrefix(prefix)) continue;
    return absl::InvalidArgumentError("--prefix " + Quoted(prefix) +
                                      " must end in \"/\", so that it does not also match longer names");
  }
  for (const std::string& file : flags->files) {
    std::error_code ignored;
    if (flags->files.size() == 1 || !IsClosablePrefix(file) || ParseS3Url(file) ||
        std::filesystem::exists(file, ignored))
      continue;
    return absl::InvalidArgumentError(
        "the backup " + Quoted(file) +
        " does not exist. If it is meant as a prefix, repeat --prefix before it");
  }
  if (flags->replaces_data) {
    return absl::InvalidArgumentError(
        "--prefix cannot be combined with --replace, which could replace a member of the source with a part "
        "of its "
        "keys. Restore into an empty directory");
  }
  if (flags->bump != 0 && flags->bump < kRevisionBumpDefault) {
    return absl::InvalidArgumentError(absl::StrCat(
        "with --prefix, --bump-revision must be at least ", kRevisionBumpDefault,
        ", which is the default. The source keeps ",
        "writing, and a client that has seen a revision beyond the new cluster's silently misses changes"));
  }
  flags->bump = std::max(flags->bump, kRevisionBumpDefault);
  flags->marks_compacted = true;
  return absl::OkStatus();
}

absl::StatusOr<PrefixTarget> ReadPrefixTarget(const RestoreFlags& flags, const base_config::BaseConfig& base,
                                              std::chrono::nanoseconds timeout) {
  PrefixTarget target = {.config_file = flags.config_file, .peers = SplitCommas(flags.cluster)};
  std::map<std::string, std::string> backup_options;
  if (flags.config_file.empty()) {
    target.config_file = "the base file";
    if (const base_config::Section* const backup = base.Find("backup")) {
      for (const base_config::Option& option : backup->options)
        backup_options[option.key] = backup->GetText(option.key);
    }
    if (const base_config::Section* const cluster = base.Find("cluster")) {
      for (const base_config::Option& option : cluster->options) {
        if (option.key == "restore_from") target.restore_from = option.texts;
        if (option.key == "restore_flags") target.restore_flags = option.texts;
      }
    }
  } else {
    absl::StatusOr<MemberSummary> member = ReadMemberSummary(flags.config_file, flags.data_directory);
    if (!member.ok()) return member.status();
    target.peers = std::move(member->peers);
    target.restore_from = std::move(member->restore_from);
    target.restore_flags = std::move(member->restore_flags);
    backup_options = std::move(member->backup_options);
  }
  const BackupDestination destination = MakeBackupDestination(std::move(backup_options));
  target.backup_folder = destination.where;
  if (!destination.where.empty()) target.backup_writers = QueryWriterIds(destination, timeout);
  return target;
}

absl::StatusOr<PrefixCopy> PlanPrefixRestore(const RestoreFlags& flags, const PrefixTarget& target,
                                             FoundBackup* found) {
  absl::Status status = CheckPeersDiffer(target, found->state->last_file());
  if (status.ok()) status = CheckAutomaticRestore(target);
  if (!status.ok()) return status;
  absl::StatusOr<PrefixCopy> copy = PlanPrefixCopy(
      flags.prefix_copy, flags.files, flags.target, *found,
      [](const BackupRecord& record) { return CheckImportedSize("key", record.key, record.value.size()); });
  status = copy.ok() ? CheckBackupFolderDiffers(flags, target, *copy, found) : copy.status();
  if (!status.ok()) return status;
  found->notes.insert(found->notes.end(), copy->warnings.begin(), copy->warnings.end());
  return copy;
}

void NoteClosedPrefixes(FoundBackup* found) {
  std::vector<std::string> names;
  found->state->VisitRules([&names](uint32_t kind, std::string_view name, std::string_view value) {
    if (kind == KW_RULE_CLOSED_PREFIX && !DecodeClosedPrefix(value).is_purged)
      names.push_back(QuoteBackupKey(name));
  });
  if (names.empty()) return;
  const std::string more = names.size() == 1 ? "" : absl::StrCat(" and ", names.size() - 1, " more");
  found->notes.push_back(absl::StrCat(
      "this restores all keys, and the closed prefix ", names.front(), more,
      " will stay closed. To move a prefix to a new cluster, restore with --prefix instead. Reopening it in "
      "a second cluster would make its clients silently miss changes"));
}

}  // namespace keyway::ctl
