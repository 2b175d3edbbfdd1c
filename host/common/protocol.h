// SPDX-License-Identifier: Apache-2.0
//
// All messages between keywayd and the tools. channel.h encodes them. Only keywayd opens or changes a store or a log, and a
// tool asks for that by running `keywayd --request-fd=N`. The first message on that descriptor is a Request.
//
// keyway-etcd passes a file with a Start or an Adopt, and a running member one with a RestartCheck. These get no messages in
// return. keywayctl passes a socket, and the dialog is then as follows ("<" comes from keywayd):
//
//   Restore           < Opened, Backup, Head, the other items, End, < Staged, Proceed, < Restored
//   Recover           < Opened, Proceed, < RecoveryPlan, Proceed, < Recovered
//   Export            < Opened, Proceed, < RecoveryPlan, Proceed, < ExportedFile, < FileBytes, the last of which are empty
//   Rewrite, Defrag   < Opened, Proceed, < Copied
//   SetAside          < Opened, Proceed, < KeptData
//
// keywayd may send Progress at any time. Either side ends a dialog early with Refusal. Without one, the other side was killed.
//
// keywayd runs a tool with the first argument --keywayd-fd=N. keywayctl then reads a backup for it, and follows the dialog of
// Restore. keyway-etcd answers a LauncherInputs with a GeneratedConfig.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "host/system/log_outputs.h"

namespace keyway::protocol {

// Raise it whenever a message changes. An upgrade may replace the programs of a running member.
inline constexpr uint32_t kVersion = 1;
inline constexpr std::string_view kRequestFlag = "--request-fd=", kKeywaydFlag = "--keywayd-fd=";

// ---- a start from etcd's flags ---------------------------------------------------------------------------

// The changes that keyway-etcd has made to the data directory. start_undo.h takes them back.
struct UndoSteps {
  std::string new_store;
  std::vector<std::pair<std::string, std::string>> saved;  // A path, and its old version if it had one.
};

struct LauncherInputs {
  static constexpr char kKind = 'L';
  std::vector<std::string> arguments;
  std::vector<std::string> files;  // Only keyway-etcd reads these.
};

struct Start {
  std::string log_level;
  bool logs_json = false;
  std::vector<LogOutput> log_outputs = {{}};
  bool adopts_etcd_data = false;
  // Members' names and further URLs. etcd compares peer URLs by address, and the kernel compares them as text.
  std::vector<std::pair<std::string, std::string>> peer_aliases;
  std::optional<LauncherInputs> launcher;
  std::vector<int> locks;  // The descriptors of a DirectoryLock.
  UndoSteps undo;
};

// The configuration of keyway-etcd's next start. The text is empty if that depends on a discovery service.
struct GeneratedConfig {
  static constexpr char kKind = 'G';
  std::string text;
  std::vector<std::pair<int64_t, std::string>>
      base_lines;                                // A line's number, and its origin in the base file.
  std::vector<std::string> certificate_folders;  // A start issues these certificates again.
};

// Checks whether a running member could start again, and holds what that member knows of its own start. keywayd prints the
// faults on standard error, and the options on standard output (host/live/edited_options.h).
struct RestartCheck {
  std::string key_digest;  // Identifies the master key of the data. It is empty for data in clear text.
  bool has_key_from_pipe = false;  // The key cannot be read a second time.
  bool has_left_root = false;  // The next start is root's too, so it can read files that this process cannot.
  // The absolute paths of the directories in use. Each is empty if it need not outlast a restart.
  std::string store_dir, log_dir;
  std::string store_plugin, log_plugin;  // The IDs of the plugins that have written those directories.
  std::vector<std::string> listen_urls;
};

// ---- work on a stopped member ----------------------------------------------------------------------------

struct Restore {
  bool replaces_data = false;
  bool uses_etcd_layout = false;  // A new directory gets the member's files in member/.
  bool is_dry_run = false;        // keywayd only checks the configuration, and ends after Opened.
};

struct EtcdMember {
  uint64_t id = 0;
  bool is_learner = false, has_started = false;
  std::vector<std::string> client_urls;
};

// Imports a stopped etcd's database under that cluster's IDs. keywayd prints a failure on standard error.
struct Adopt {
  std::string database;
  uint64_t cluster_id = 0, term = 0, minor_version = 0;
  std::vector<EtcdMember> members;     // They are in the order of [cluster.members].
  std::vector<uint64_t> full_members;  // These have a NOSPACE alarm.
  // The index and the InternalRaftRequest of each entry in etcd's WAL that the database lacks.
  std::vector<std::pair<uint64_t, std::string>> entries;
};

struct Recover {
  std::vector<std::string> peer_urls;  // If there are none, the member keeps its URLs.
  bool is_forced = false;              // It recovers even a member that is known to be outdated.
};

struct Export {
  std::string
      scratch_directory;  // It receives a copy of the files, because an engine writes when it opens them.
  std::string etcd_version;
};

struct Engine {
  std::string plugin;
  std::vector<std::string> options;  // KEY=VALUE as in [storage]. "wrapper.plugin=NAME" adds a wrapper.
};

// It needs no configuration.
struct Rewrite {
  Engine from, to;
  std::string plugin_directory;
};

struct Defrag {};
struct SetAside {};

struct Request {
  static constexpr char kKind = 'Q';
  uint32_t version = kVersion;
  // With a text, the file only appears in messages. With neither, keywayd derives the configuration from `data_dir`.
  std::string config_file, config_text;
  std::string data_dir;  // Unless it is empty, it replaces [node] data_dir.
  std::string key_file;  // The master keys for work that has no configuration, and for Defrag.
  // Root becomes the owner of this path before it reads the configuration, or only creates its files in that name.
  std::string owner_path;
  bool keeps_root_rights = false;
  std::variant<Start, RestartCheck, Restore, Adopt, Recover, Export, Rewrite, Defrag, SetAside> work;
};

// keywayd holds the member's lock from here to its end, and the state of the files allows the work.
struct Opened {
  static constexpr char kKind = 'O';
  bool is_encrypted = false;
  bool is_adoption = false;  // keyway-etcd shows the progress, and checks the quota.
};

struct Proceed {
  static constexpr char kKind = 'Y';
  bool accepts_loss = false;
};

struct Refusal {
  static constexpr char kKind = 'X';
  std::string reason;
};

struct Progress {
  static constexpr char kKind = 'P';
  std::string phase;
  uint64_t done = 0, total = 0;
  bool counts_revisions = false;  // Otherwise the numbers are bytes.
};

// ---- a restore -------------------------------------------------------------------------------------------

struct Backup {
  static constexpr char kKind = 'B';
  uint64_t record_bytes = 0;
  int64_t bumped_revision = 0;  // The highest revision that the bump safely passes, or 0.
};

// It takes the place of Staged if the member has gone beyond `bumped_revision`.
struct RevisionUsed {
  static constexpr char kKind = 'U';
  int64_t revision = 0;
};

// The items of a backup. Head comes first, and the records ascend.
struct Head {
  static constexpr char kKind = 'h';
  std::string name;  // The new cluster's ID is derived from it.
  int64_t revision = 0, compact_revision = 0;
  bool is_auth_enabled = false;
  uint64_t auth_revision = 0, cluster_version = 0;
  int64_t backup_revision = 0;  // The revision before a bump.
  bool ends_sessions =
      false;  // See State::EndSessions(). The new cluster then begins at the version that has that.
};

// Only a copy of prefixes has it. See keyway/prefix_copy_origin.h.
struct Origin {
  static constexpr char kKind = 'o';
  std::vector<uint64_t> ids;
};

struct Lease {
  static constexpr char kKind = 'l';
  uint64_t id = 0, ttl_s = 0;
  uint64_t remaining_s = 0;  // 0 stands for the whole TTL.
};

struct User {
  static constexpr char kKind = 'u';
  std::string name, secret;
  bool has_no_password = false;
  std::vector<std::string> roles;
};

struct Permission {
  uint32_t kind = 0;
  std::string key, end;
};

struct Role {
  static constexpr char kKind = 'r';
  std::string name;
  std::vector<Permission> permissions;
};

struct Rule {
  static constexpr char kKind = 'c';
  uint32_t kind = 0;
  std::string_view name, value;
};

struct Record {
  static constexpr char kKind = 'k';
  int64_t revision = 0;
  uint64_t sub = 0;
  bool is_tombstone = false;
  std::string_view bytes;  // The key of a tombstone, and otherwise an mvccpb.KeyValue.
};

struct End {
  static constexpr char kKind = 'e';
};

// The new files are complete, but not installed.
struct Staged {
  static constexpr char kKind = 'S';
  uint64_t store_bytes = 0;  // As limits.quota_bytes counts them, or 0 if the engine does not tell.
};

// The directories with the data that this command has set aside, and those of earlier commands.
struct KeptData {
  static constexpr char kKind = 'K';
  std::vector<std::string> paths, earlier_paths;
};

struct Restored {
  static constexpr char kKind = 'R';
  uint64_t cluster_id = 0;
  std::vector<std::string> voters;  // NAME=URLS
  KeptData kept;
};

// ---- a recovery and an export ----------------------------------------------------------------------------

// The part of this member's own data that cannot be read. Writes that only other members hold are not counted.
struct DataLoss {
  uint64_t keys = 0, revisions = 0, log_entries = 0;
  bool is_damaged = false;       // The store or the log is damaged, so the counts are lower bounds.
  bool is_unrecognized = false;  // The store should hold records, but none of them can be read.
  bool is_uncounted = false;     // Records are missing, and nothing tells how many. It may be most of them.
};

struct RecoveryPlan {
  static constexpr char kKind = 'N';

  // Returns whether the operator must explicitly accept the loss.
  [[nodiscard]] bool LosesMost() const {
    return loss.is_unrecognized || loss.is_uncounted || loss.keys > keys || loss.revisions > revisions ||
           loss.log_entries > index;
  }
  // Returns why the plan needs that.
  [[nodiscard]] std::string ExplainLoss() const {
    std::string reason = "most of this member's data would be lost";
    if (loss.is_uncounted) reason = "the lost keys cannot be counted, and may be most of this member's data";
    if (loss.is_unrecognized)
      reason = "none of the records in the store can be read: it is damaged, or not a Keyway store";
    return reason +
           ". Nothing was changed. Use another member or a backup if you have one. To continue with the data "
           "that is left, add --accept-data-loss";
  }

  uint64_t old_cluster_id = 0, old_member_id = 0;
  uint64_t old_history_id = 0;  // It is 0 if it is provisional or unknown.
  uint64_t cluster_id = 0, member_id = 0;
  std::string name;
  std::vector<std::string> peer_urls;
  int64_t revision = 0;       // The newest revision that the member holds.
  int64_t next_revision = 0;  // The revision of the first write after the recovery.
  // The last log entry. The member with the highest term, and then the highest index, has the most data. The revision
  // does not tell, because entries that were never committed raise it too.
  uint64_t term = 0, index = 0;
  uint64_t unconfirmed_entries = 0;  // Another leader may have replaced this many of the last entries.
  uint64_t keys = 0, revisions = 0, leases = 0;  // What is kept.
  // With the revision and the leases, this shows whether anything was written.
  uint64_t users_roles_and_rules = 0;
  DataLoss loss;
  bool is_whole = true;                 // No acknowledged write can be missing.
  bool needs_copy = false;              // The store is damaged, so the result goes into a new one.
  std::vector<std::string> other_urls;  // The client URLs of the other members of the old cluster.
  std::vector<std::string> notes;       // Sentences that say what may be missing, and why.
  std::string outdated;                 // Why other members hold writes that this one lacks, or empty.
};

struct Recovered {
  static constexpr char kKind = 'V';
  std::string damaged_store;  // The place of the old store, if a copy has replaced it.
};

// A database of etcd, without the checksum that follows it in a backup.
struct ExportedFile {
  static constexpr char kKind = 'F';
  uint64_t bytes = 0;
  std::vector<std::pair<std::string, std::string>> closed_prefixes;  // The names and values of these rules.
};

struct FileBytes {
  static constexpr char kKind = 'b';
  std::string_view bytes;
};

// ---- a copy of a store -----------------------------------------------------------------------------------

struct TableSum {
  bool operator==(const TableSum&) const = default;

  uint64_t pairs = 0, bytes = 0;
  uint32_t crc = 0;  // CRC-32C of all lengths, keys and values in order.
};

struct CopiedStore {
  std::string plugins;  // From the outside in, as in "encryption around storage-lmdb".
  std::string directory;
  uint64_t disk_bytes = 0;
};

struct Copied {
  static constexpr char kKind = 'C';
  std::string data_dir;
  CopiedStore from, to;
  std::vector<TableSum> tables;
  std::string checkpoint_damage;  // Why the index checkpoint is left out, or empty.
};

}  // namespace keyway::protocol
