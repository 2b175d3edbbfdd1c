// SPDX-License-Identifier: Apache-2.0
//
// snapshot restore and import: a new data directory out of backups, or out of an etcd's database. All of
// it is read and checked first, except that the checksum of one large file is computed while the data is written. The
// last item, which makes the data usable, waits for that checksum.
// keywayd locks the member's directory before the backup is read, and writes it (host/common/protocol.h).
#include "offline/restore.h"

#include <endian.h>
#include <sys/prctl.h>

#include <algorithm>
#include <csignal>
#include <cstdlib>
#include <filesystem>
#include <map>
#include <memory>
#include <set>
#include <sstream>

#include "backup/read/backup_search.h"
#include "host/common/base_config.h"
#include "commands.h"
#include "cli/etcd_names.h"
#include "host/common/file_status.h"
#include "host/common/member_summary.h"
#include "host/common/record_limit.h"
#include "keyway/etcd_file.hpp"
#include "keyway/etcd_wal.hpp"
#include "keyway/features.h"
#include "keyway/key_source.hpp"
#include "offline/backup_sender.h"
#include "offline/keywayd.h"
#include "offline/master_keys.h"
#include "output/output.h"
#include "backup/read/point_in_time.h"
#include "output/progress.h"
#include "backup/read/remote_backup.h"
#include "offline/prefix_restore.h"
#include "offline/restore_place.h"
#include "offline/restore_quota.h"
#include "offline/restore_report.h"
#include "offline/restore_revisions.h"
#include "output/result.h"
#include "snapshot/snapshot_encryption.h"
#include "status/propagate.h"

namespace keyway::ctl {
namespace {

namespace fs = std::filesystem;

// Takes the member's name, directory, cluster and token from the base file where no flag gives them, as keyway-etcd does.
// Returns an error text.
std::string AdoptBase(RestoreFlags* flags) {
  if (!flags->config_file.empty()) return "";
  const auto loaded = LoadRestoreBase(*flags);
  if (!loaded.ok()) return MessageOf(loaded.status());
  const base_config::BaseConfig& base = *loaded;
  const auto adopt = [&base](std::string* flag, const char* name, const char* key) {
    if (flag->empty() && base.Find(name) != nullptr) *flag = base.Find(name)->GetText(key);
  };
  adopt(&flags->name, "node", "name");
  adopt(&flags->data_directory, "node", "data_dir");
  adopt(&flags->token, "cluster", "token");
  const base_config::Section* const members = base.Find("cluster.members");
  if (members == nullptr || !flags->cluster.empty()) return "";
  for (const base_config::Option& member : members->options) {
    for (const std::string& url : member.texts) {
      flags->cluster.append(flags->cluster.empty() ? "" : ",").append(member.name + "=" + url);
    }
  }
  return "";
}

// Returns the size of the records, or an upper bound that fits on the disk. The exact size takes another pass.
uint64_t CountRestoredBytes(RestoreRecords* records, const std::string& store) {
  if (records->CountBytes() <= MeasureFreeBytes(store)) return records->CountBytes();
  uint64_t bytes = 0;
  (void)records->Visit([&bytes](const BackupRecord& record) { bytes += record.value.size(); });
  return bytes;
}

// `store` is the place for temporary files. Without `maybe_quota`, the size is not checked.
absl::StatusOr<protocol::Restored> Restore(BackupState* state, const RestoreFlags& flags, const PrefixCopy* maybe_copy,
                                           const RestoreQuota* maybe_quota, const std::string& store,
                                           const ProgressCallback& on_progress, protocol::Channel* channel) {
  RestoreRecords records(state, maybe_copy);
  on_progress("preparing", 0, 0);
  std::string error = CheckState(flags);
  if (error.empty()) error = records.Prepare(store);
  if (!error.empty()) return absl::FailedPreconditionError(error);
  // The member's record of its revisions lags after a crash, so the default bump must pass it by a margin.
  const int64_t margin = flags.is_bump_default ? kRevisionBumpDefault / 100 : 0;
  const int64_t bumped_revision = flags.bump == 0 || RunsAsEtcdTool() ? 0 : state->revision() + flags.bump - margin;
  channel->Send(protocol::Backup{CountRestoredBytes(&records, store), bumped_revision});
  KW_RETURN_IF_ERROR(SendBackup(state, &records, flags, maybe_copy, on_progress, channel));
  const absl::StatusOr<protocol::Staged> staged = channel->Receive<protocol::Staged>();
  if (const auto used = channel->FindInstead<protocol::RevisionUsed>())
    return absl::FailedPreconditionError(ExplainUsedRevisions(state->revision(), flags.bump, used->revision));
  KW_RETURN_IF_ERROR(staged.status());
  if (maybe_quota != nullptr) KW_RETURN_IF_ERROR(maybe_quota->CheckStore(staged->store_bytes, &records));
  channel->Send(protocol::Proceed{});
  return channel->Receive<protocol::Restored>();
}

// Lets keywayd lock the member's directory, and check that the restore may write there.
absl::StatusOr<protocol::Opened> OpenMember(const RestoreFlags& flags, const RestorePlace& place, Keywayd* keywayd) {
  if (IsStartedByKeywayd()) return keywayd->Open({});
  KW_ASSIGN_OR_RETURN(protocol::Request request, MakeMemberRequest(flags));
  KW_RETURN_IF_ERROR(ChooseOwner(place, &request));
  request.work = protocol::Restore{.replaces_data = flags.replaces_data, .uses_etcd_layout = flags.config_file.empty()};
  return keywayd->Open(request);
}

// Adds the members of the new cluster, so that a restore does not pass over their own backups.
RestoreTarget AddMembers(const RestoreFlags& flags) {
  RestoreTarget target = flags.target;
  for (const std::string& peer : ListRestoredPeers(flags)) target.members.insert({peer, peer.substr(0, peer.find('='))});
  return target;
}

// Returns the error of the real restore for a record that is too large. Segments come from Keyway, and hold none.
std::string CheckRecordSizes(const BackupState& state) {
  const int64_t files_end = std::min(state.revision(), state.last_file().summary().end());
  absl::Status status;
  const absl::Status read = state.ReadRecords(0, files_end, [&status](const BackupRecord& record) {
    status.Update(CheckImportedSize("key", record.key, record.value.size()));
  });
  if (!read.ok()) return MessageOf(read);
  if (status.ok() || state.cluster_version() == kClusterVersionOldest) return MessageOf(status);
  std::fprintf(stderr, "Warning: the backup restores, but %s.\n", MessageOf(status).c_str());
  return "";
}

// Returns an error text if the restore would decrypt the backup without --allow-clear-text.
std::string CheckStaysEncrypted(const RestoreFlags& flags, const BackupState& state) {
  // Without --config, the keys that open the backup also encrypt the new directory.
  if (flags.allows_clear_text || !state.is_encrypted() || EncryptsRestoredData(flags, /*has_key_file=*/true)) return "";
  return "the backup is encrypted, but " + (flags.config_file.empty() ? "the base file" : flags.config_file) +
         " does not turn on [encryption], so the restored data would be in clear text. Turn it on, or add "
         "--allow-clear-text";
}

// Checks the member's settings without touching its directory, which may still be in use.
int RunDryRestore(const Context& context, const RestoreFlags& flags, const PrefixCopy* maybe_copy,
                  const RestoreQuota& quota, FoundBackup* found) {
  absl::StatusOr<protocol::Request> request = MakeMemberRequest(flags);
  std::string error = MessageOf(request.ok() ? FindRestorePlace(flags).status() : request.status());
  if (error.empty() && maybe_copy == nullptr) error = CheckRecordSizes(*found->state);
  if (!error.empty()) return Fail(kError, error);
  // Only keywayd knows the plugins that are linked into it.
  request->work = protocol::Restore{.is_dry_run = true};
  const bool asks_keywayd = !flags.config_file.empty() && !IsStartedByKeywayd();
  if (const absl::Status status = asks_keywayd ? Keywayd().Open(*request).status() : absl::OkStatus(); !status.ok()) {
    std::fprintf(stderr, "%s\nWarning: correct the errors in %s before the real restore.\n", MessageOf(status).c_str(),
                 flags.config_file.c_str());
  }
  for (const std::string& fault : {CheckState(flags), CheckStaysEncrypted(flags, *found->state)}) {
    if (!fault.empty()) std::fprintf(stderr, "Warning: for the real restore, %s.\n", fault.c_str());
  }
  quota.WarnOfLargeRecords(*found->state, maybe_copy);
  ReportDryRun(context, flags, maybe_copy, found);
  if (!IsStartedByKeywayd()) return kOk;
  return Fail(kBadArguments, "nothing was restored, because [cluster] restore_flags has --dry-run. Remove that flag");
}

// Completes the flags. Returns an error text.
std::string CheckRestoreFlags(RestoreFlags* flags) {
  std::string fault = CheckPlaceFlags(*flags);
  if (fault.empty()) fault = MessageOf(CompletePrefixFlags(flags));
  if (fault.empty() && (flags->bump < 0 || (flags->bump != 0) != flags->marks_compacted))
    return "--bump-revision needs a positive value and must be used together with --mark-compacted";
  if (fault.empty() && flags->is_time_an_age && !flags->is_dry_run && IsRestoredByEachMember(*flags)) {
    return "an age in --time means another time on each member, which would create separate clusters. Give every "
           "member --time " + FormatPointInTime(flags->target.time_ms.value_or(0));
  }
  return fault;
}

// The result is empty without --prefix. The process must have one thread.
absl::StatusOr<PrefixTarget> InspectPrefixTarget(const Context& context, const RestoreFlags& flags,
                                                 const base_config::BaseConfig& base) {
  if (flags.prefix_copy.prefixes.empty()) return PrefixTarget();
  return ReadPrefixTarget(flags, base, ChooseFolderTimeout(context));
}

BackupOptions MakeBackupOptions(const RestoreFlags& flags, BackupFile::Checksum checksum, const std::string& store,
                                const ProgressCallback& on_progress) {
  return {.checksum = flags.skips_checksum ? BackupFile::Checksum::kIgnored : checksum,
          .s3_endpoint = flags.s3_endpoint,
          .download_directory = store,
          .on_progress = on_progress,
          .defers_checksum = !flags.is_dry_run && !flags.replaces_data,
          .counts_keys = true,
          .may_omit_keys = !flags.is_dry_run || !flags.prefix_copy.prefixes.empty(),
          .needed_prefixes = flags.prefix_copy.prefixes};
}

}  // namespace

// An etcd writes its database later, so after a crash its last acknowledged writes are only in the log.
std::string CheckLog(const BackupFile& file) {
  std::error_code code;
  const fs::path folder = fs::absolute(file.path(), code).parent_path();
  const fs::path directory = folder.parent_path() / "wal";
  const bool is_of_member = !file.has_checksum() && folder.filename() == "snap" &&
                            (fs::path(file.path()).filename() == "db" || fs::exists(directory, code));
  if (!is_of_member) return "";  // A backup.
  uint64_t applied = 0;
  bool is_exact =
      false;  // Before 3.5, which first wrote a term, `applied` was that of the last change of a key.
  file.Visit("meta", [&](std::string_view key, std::string_view value) {
    is_exact = is_exact || key == "term";
    if (key != "consistent_index") return;
    for (const char byte : value) applied = applied << 8 | static_cast<uint8_t>(byte);
  });
  const std::string advice =
      ". Start that etcd again and stop it cleanly, or back it up with `snapshot save`; --skip-log-check "
      "imports the database as it is";
  EtcdWal wal;
  if (const std::string error = ReadEtcdWal(directory, &wal); !error.empty()) return error + advice;
  if (!wal.torn_record.empty()) return wal.torn_record + advice;
  const uint64_t last = wal.last.index;
  if (last <= applied) return "";
  if (!is_exact && applied != 0) {
    std::fprintf(stderr, "Note: the latest writes are missing if this etcd was not stopped cleanly%s\n",
                 advice.substr(0, advice.find(';')).c_str());
    return "";
  }
  return file.path() + " lacks the latest writes: it ends at entry " + std::to_string(applied) +
         ", but the WAL ends at entry " + std::to_string(last) + advice;
}

std::string CheckNeedsNoFolder(const RestoreFlags& flags) {
  const RestoreTarget& target = flags.target;
  if (!target.time_ms && target.cluster == 0 && target.histories.empty()) return "";
  const std::string& first = flags.files.front();
  std::error_code code;
  if (!ParseS3Url(first) && !fs::exists(fs::status(first, code))) {
    const std::string cause = code.message();
    return "cannot read " + fs::absolute(first, code).string() + ": " + cause;
  }
  const char* const id_flag = target.cluster != 0 ? "--cluster-id" : "--history";
  return std::string(target.time_ms ? "--time" : id_flag) +
         " needs one folder of backups, such as the [backup] destination, but " +
         (flags.files.size() == 1 ? first + " is not a folder" : "several paths were given");
}

std::vector<std::string> ListRestoredPeers(const RestoreFlags& flags) {
  if (flags.config_file.empty()) return SplitCommas(flags.cluster);
  const auto member = ReadMemberSummary(flags.config_file, flags.data_directory);
  return member.ok() ? member->peers : std::vector<std::string>();
}

bool IsRestoredByEachMember(const RestoreFlags& flags) {
  std::set<std::string> names;
  for (const std::string& peer : ListRestoredPeers(flags)) names.insert(peer.substr(0, peer.find('=')));
  return names.size() > 1 && !IsStartedByKeywayd();
}

void VisitRestoredRules(const BackupState& state, const PrefixCopy* maybe_copy,
                        const std::function<void(uint32_t kind, std::string_view name, std::string_view value)>& visit) {
  if (maybe_copy == nullptr) return state.VisitRules(visit);
  for (const PrefixCopy::Rule& rule : maybe_copy->rules) {
    if (rule.is_kept) visit(rule.kind, rule.name, rule.value);
  }
}

bool EncryptsRestoredData(const RestoreFlags& flags, bool has_key_file) {
  // A file that cannot be read fails the restore later, with its own error.
  if (!flags.config_file.empty()) {
    const auto member = ReadMemberSummary(flags.config_file, flags.data_directory);
    return !member.ok() || member->encrypts_data;
  }
  const auto base = LoadRestoreBase(flags);
  if (!base.ok()) return true;
  const base_config::Section* const encryption = base->Find("encryption");
  return encryption == nullptr ? has_key_file : encryption->GetText("mode") != "decrypt";
}

std::string ChooseKeys(const RestoreFlags& flags) {
  UseKeysOfConfig(flags.config_file);
  const auto base = LoadRestoreBase(flags);
  if (base.ok() && base->Find("encryption") != nullptr) UseKeysOfSection(*base->Find("encryption"));
  return MessageOf(base.status());
}

std::string CheckPlaceFlags(const RestoreFlags& flags) {
  if (flags.data_directory.empty() && flags.config_file.empty()) {
    return "specify --config, or --data-dir with --name and --initial-cluster";
  }
  if (!flags.config_file.empty() && !flags.WithoutConfig().empty()) {
    return "--config cannot be combined with --name, --initial-cluster, --initial-cluster-token, "
           "--initial-advertise-peer-urls, --wal-dir or --base-config";
  }
  return "";
}

std::string CheckState(const RestoreFlags& flags) {
  if (flags.config_file.empty()) return "";
  const auto member = ReadMemberSummary(flags.config_file, flags.data_directory);
  if (!member.ok() || member->member_count < 2 || !member->is_state_new) return MessageOf(member.status());
  return "write [cluster] state = \"existing\" into " + flags.config_file +
         " and into the configuration of every other member first. With \"new\", members without data "
         "would " +
         "bootstrap a separate, empty cluster";
}

int RunRestore(const Context& context, RestoreFlags flags, BackupFile::Checksum checksum) {
  if (const std::string fault = CheckRestoreFlags(&flags); !fault.empty()) return Fail(kBadArguments, fault);
  const absl::StatusOr<base_config::BaseConfig> base = LoadRestoreBase(flags);
  // A download is put beside the new data, where there has to be room for as much.
  const absl::StatusOr<RestorePlace> place = flags.is_dry_run ? RestorePlace() : FindRestorePlace(flags);
  std::string error = base.ok() ? ChooseKeys(flags) : MessageOf(base.status());
  if (error.empty()) error = MessageOf(place.status());
  if (!error.empty()) return Fail(kError, error);
  Keywayd keywayd;
  const absl::StatusOr<protocol::Opened> opened = flags.is_dry_run ? protocol::Opened() : OpenMember(flags, *place, &keywayd);
  if (!opened.ok()) return Fail(kError, MessageOf(opened.status()));

  // The progress and the checksum have threads of their own, so the queries come first.
  const KnownRevisions known = flags.bump != 0 ? QueryOtherFolders(context, flags) : KnownRevisions();
  const absl::StatusOr<PrefixTarget> prefix_target = InspectPrefixTarget(context, flags, *base);
  if (!prefix_target.ok()) return Fail(kError, MessageOf(prefix_target.status()));
  Progress progress;
  ProgressCallback on_progress = progress.MakeCallback();
  // The launcher logs the progress of an adoption itself, and takes this output for the cause of a failure.
  if (opened->is_adoption) on_progress = [](std::string_view, uint64_t, uint64_t) {};
  FoundBackup found;
  const BackupOptions options = MakeBackupOptions(flags, checksum, place->store, on_progress);
  error = MessageOf(FindBackup(flags.files, AddMembers(flags), options, &found));
  // A damaged file explains any other failure.
  const auto fail = [&](int code) {
    const std::string damage = found.state == nullptr ? "" : found.state->FinishChecksum();
    progress.Hide();
    return Fail(RunsAsEtcdTool() ? kError : damage.empty() ? code : kInvalidInput, damage.empty() ? error : damage);
  };
  progress.Hide();
  if (const std::string misuse = found.is_folder ? "" : CheckNeedsNoFolder(flags); !misuse.empty()) error = misuse;
  if (error.empty() && !flags.skips_log) error = CheckLog(found.state->last_file());
  if (error.empty() && !flags.is_dry_run) error = CheckStaysEncrypted(flags, *found.state);
  if (error.empty() && flags.bump != 0) error = MessageOf(ChooseBump(context, known, &found, &flags));
  absl::StatusOr<PrefixCopy> copy;
  if (error.empty() && !flags.prefix_copy.prefixes.empty()) {
    copy = PlanPrefixRestore(flags, *prefix_target, &found);
    error = MessageOf(copy.status());
  }
  if (!error.empty()) return fail(kInvalidInput);
  const PrefixCopy* const maybe_copy = copy.ok() ? &*copy : nullptr;
  if (maybe_copy == nullptr) NoteClosedPrefixes(&found);
  progress.Hide();  // Reading the manual backups may have shown it again.
  found.PrintNotes();
  const RestoreQuota quota(flags, *base, *found.state, maybe_copy);
  if (flags.is_dry_run) return RunDryRestore(context, flags, maybe_copy, quota, &found);
  const absl::StatusOr<protocol::Restored> restored =
      Restore(found.state.get(), flags, maybe_copy, opened->is_adoption ? nullptr : &quota, place->store, on_progress,
              &keywayd.channel());
  error = MessageOf(restored.status());
  if (!restored.ok()) return fail(kError);
  progress.Hide();
  if (flags.replaces_data) ReportKeptData(restored->kept);
  if (!flags.is_quiet) ReportRestore(context, flags, maybe_copy, found, *restored);
  return kOk;
}

void AddPlaceFlags(Command* command, RestoreFlags* flags) {
  command->Add("config", &flags->config_file, "The member's configuration file.")
      ->Add("data-dir", &flags->data_directory,
            "The data directory to create. It must be empty or missing. The default comes from --config; "
            "without that, `snapshot restore` uses NAME.etcd.")
      ->Add("base-config", &flags->base_file,
            "The base file of keyway-etcd, if there is no --config. Its member, engine, log and encryption apply. The "
            "default is ETCD_BASE_CONFIG.")
      ->Add("name", &flags->name, "The member's name, if there is no --config. The default is \"default\".")
      ->Add("initial-cluster", &flags->cluster,
            "All members as NAME=PEER_URL, separated by commas, if there is no --config.")
      ->Add("initial-cluster-token", &flags->token, "The cluster token, if there is no --config.")
      ->Add("initial-advertise-peer-urls", &flags->peer_urls,
            "This member's peer URLs, if there is no --config. They must match --initial-cluster.")
      ->Add("wal-dir", &flags->log_directory,
            "The directory of the Raft log, if there is no --config. The default is inside --data-dir.")
      ->Add("skip-quota-check", &flags->skips_quota,
            "Create the data directory even if its data exceeds the quota. The cluster then refuses writes until you "
            "raise the quota.");
  AddClearTextFlag(command, &flags->allows_clear_text);
}

namespace {

// `bump_help` and `compaction_help` are the last sentences of the help of those flags.
void AddRestoreFlags(Command* command, RestoreFlags* flags, const std::string& bump_help,
                     const std::string& compaction_help) {
  AddPlaceFlags(command, flags);
  command
      ->Add("skip-log-check", &flags->skips_log,
            "Import even if etcd's WAL is ahead of its database. Those writes are lost.")
      ->Add("bump-revision", &flags->bump,
            "Add this number to the revision, so that clients see no revision twice. A multiple is added if "
            "the backups in the destination show that it is too small. " + bump_help)
      ->Add("mark-compacted", &flags->marks_compacted,
            "Mark all revisions before the bumped one as compacted, so that clients read everything again. " +
                compaction_help);
}

}  // namespace

std::string ParseRestoreTarget(Command* command, const RestoreTargetFlags& flags, RestoreTarget* target) {
  if (command->IsSet("cluster-id")) {
    const std::string error = ParseHexId(flags.cluster_id, &target->cluster);
    if (!error.empty()) return "--cluster-id: " + error;
    if (target->cluster == 0) return "--cluster-id: no cluster has the ID 0";
  }
  if (command->IsSet("history")) {
    const std::string error = ParseHexId(flags.history, &target->histories.emplace_back().id);
    if (!error.empty()) return "--history: " + error;
  }
  if (!command->IsSet("time")) return "";
  if (target->revision != 0) return "--time and --revision cannot be combined";
  return ParsePointInTime(flags.time, ReadWallClockMs(), &target->time_ms.emplace());
}

void AddRestoreTargetFlags(Command* command, RestoreTargetFlags* flags, RestoreTarget* target) {
  command->Add("revision", &target->revision, "Restore up to this revision. 0 means the newest one.")
      ->Add("time", &flags->time, "Restore the state at this time from a folder. " + std::string(kTimeHelp))
      ->Add("cluster-id", &flags->cluster_id,
            "Use only this cluster's backups, if several clusters share the folder. `snapshot list` shows the IDs.")
      ->Add("history", &flags->history,
            "Use only this history and its ancestors, if several histories fit. `snapshot list` shows the IDs.");
}

void AddRestoreCommands(Command* root, Command* snapshot, const std::string* s3_endpoint,
                        const Context* context) {
  static int64_t ignored_map_bytes = 0;
  auto flags = std::make_shared<RestoreFlags>();
  auto target = std::make_shared<RestoreTargetFlags>();
  auto self = std::make_shared<Command*>();
  Command* const restore = *self = snapshot->Add(
      "restore <directory | file> [increments]",
      "Create a data directory from a backup, or from the backups in a directory or in s3://BUCKET/FOLDER",
      [=](const Arguments& arguments) {
        if (arguments.empty()) {
          return Fail(kBadArguments,
                      "specify the full backup, followed by any incremental backups in order, or a folder of backups");
        }
        std::string error = ParseRestoreTarget(*self, *target, &flags->target);
        if (error.empty() && flags->target.time_ms) error = CheckTimeIsWhole(target->time, arguments);
        if (error.empty()) error = MessageOf(ApplyRevisionDefaults(*self, target->keeps_revisions, flags.get()));
        if (!error.empty()) return Fail(kBadArguments, error);
        flags->is_time_an_age = IsAge(target->time);
        // A prefix is closed before its copy is made, so that loses no write.
        flags->ends_sessions = !RunsAsEtcdTool() && flags->prefix_copy.prefixes.empty();
        flags->files = arguments;
        flags->s3_endpoint = *s3_endpoint;
        if (error = AdoptBase(flags.get()); !error.empty()) return Fail(kError, error);
        if (flags->data_directory.empty() &&
            flags->config_file.empty()) {  // As etcdutl, and where etcd looks.
          flags->data_directory = (flags->name.empty() ? "default" : flags->name) + ".etcd";
        }
        return RunRestore(*context, *flags, BackupFile::Checksum::kNeeded);
      });
  AddRestoreFlags(restore, flags.get(), "The default is at least 1000000000. As etcdutl, the default is no bump.",
                  "This is the default, except as etcdutl.");
  restore
      ->Add("keep-revisions", &target->keeps_revisions,
            "Keep the backup's revision and history. Later revisions are used again, so a client that has seen them "
            "can miss changes and overwrite newer values.");
  AddRestoreTargetFlags(restore, target.get(), &flags->target);
  restore
      ->Add("prefix", &flags->prefix_copy.prefixes,
            "Create a separate cluster with only the keys under this prefix, which ends in \"/\". It can be repeated. "
            "The prefix must be closed in the backup. The revision is always bumped, by at least 1000000000, and "
            "marked as compacted.")
      ->Add("writers-stopped", &flags->prefix_copy.has_stopped_writers,
            "With --prefix, accept a prefix that is not closed in the backup, because all its writers had stopped "
            "before the backup began. Nothing verifies this, and later writes are missing from the new cluster.")
      ->Add("replace", &flags->replaces_data,
            "Restore beside the stopped member's store and log, and then move those into their subdirectories "
            "removed-N. The disk must hold both. No member's data is deleted.")
      ->Add("dry-run", &flags->is_dry_run, "Verify the backups and show the result, but write nothing.")
      ->Add("initial-memory-map-size", &ignored_map_bytes,
            "Accepted for compatibility with etcdutl. It has no effect.")
      ->Add("skip-hash-check", &flags->skips_checksum, "Restore even if the checksum is missing or wrong.");
  auto from = std::make_shared<RestoreFlags>();
  Command* const import = root->Add(
      "import <file>", "Create a data directory from the data of a stopped etcd",
      [=](const Arguments& arguments) {
        if (arguments.size() != 1)
          return Fail(kBadArguments, "specify etcd's data directory, its member/snap/db, or a backup");
        std::error_code code;
        const bool is_directory = fs::is_directory(arguments[0], code);
        from->files = {arguments[0] + (is_directory ? "/member/snap/db" : "")};
        if (const std::string error = AdoptBase(from.get()); !error.empty()) return Fail(kError, error);
        RecordChange(true);  // An import only succeeds into an empty directory.
        return RunRestore(*context, *from, BackupFile::Checksum::kIfThere);
      });
  import->SetOutput(Command::Output::kResult);
  AddRestoreFlags(import, from.get(), "It needs --mark-compacted.", "It needs --bump-revision.");
  AddKeyFileFlag(import,
                 "Master keys with which the new data directory is encrypted, if there is no --config.");
}

}  // namespace keyway::ctl
