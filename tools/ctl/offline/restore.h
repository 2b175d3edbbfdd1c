// SPDX-License-Identifier: Apache-2.0
//
// A new data directory out of backups.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "backup/read/backup_file.h"
#include "backup/read/chain_choice.h"
#include "backup/read/prefix_copy.h"
#include "cli/command.h"
#include "cli/context.h"

namespace keyway::ctl {

struct RestoreFlags {
  std::vector<std::string> files;  // Or one folder.
  std::string data_directory, config_file, base_file, s3_endpoint;
  std::string name, cluster, token, peer_urls,
      log_directory;  // Without a configuration. Empty: as etcdutl has them.
  bool skips_checksum = false, skips_log = false, marks_compacted = false;
  bool skips_quota = false, allows_clear_text = false;
  int64_t bump = 0;
  bool is_bump_default = false;  // No flag has asked for `bump`.
  RestoreTarget target;
  PrefixCopyRequest prefix_copy;  // Without prefixes, everything is restored.
  bool is_time_an_age = false;
  bool is_dry_run = false;
  bool replaces_data = false;  // Existing data is set aside.
  bool is_quiet = false;
  bool ends_sessions = false;  // The restored leases cannot be renewed.
  bool marks_as_copy = false;  // The new cluster starts as the read-only copy of a migration.

  std::string WithoutConfig() const { return base_file + name + cluster + token + peer_urls + log_directory; }
};

struct RestoreTargetFlags {
  std::string time, cluster_id, history;
  bool keeps_revisions = false;
};

// Adds the flags that choose among backups.
void AddRestoreTargetFlags(Command* command, RestoreTargetFlags* flags, RestoreTarget* target);
// Completes `target`, whose revision is set. Returns an error text.
std::string ParseRestoreTarget(Command* command, const RestoreTargetFlags& flags, RestoreTarget* target);
// Returns an error text if a flag that chooses among the backups of a folder is given with files.
std::string CheckNeedsNoFolder(const RestoreFlags& flags);
// Returns an error text if the file is the database of an etcd whose log has later writes. A hint on a flag follows a semicolon.
std::string CheckLog(const BackupFile& file);

// Where the directory is, and what a configuration would say of the member.
void AddPlaceFlags(Command* command, RestoreFlags* flags);
// Whether they say enough. Returns an error text.
std::string CheckPlaceFlags(const RestoreFlags& flags);
// Members without data join whoever has some only if their configuration says that there is a cluster. Returns an error text.
std::string CheckState(const RestoreFlags& flags);

// Returns NAME=URL for each peer URL of the new cluster. It is empty for the default member of etcd's flags.
std::vector<std::string> ListRestoredPeers(const RestoreFlags& flags);
// Returns whether other members run the same restore. With [cluster] restore_from, they copy this member instead.
bool IsRestoredByEachMember(const RestoreFlags& flags);
// Visits the settings and other rules that the new cluster gets.
void VisitRestoredRules(const BackupState& state, const PrefixCopy* maybe_copy,
                        const std::function<void(uint32_t kind, std::string_view name, std::string_view value)>& visit);

// Returns whether the new directory is encrypted, given that --encryption-key-file is set or not.
bool EncryptsRestoredData(const RestoreFlags& flags, bool has_key_file);
// Selects the master keys that apply without --encryption-key-file. Returns an error text.
std::string ChooseKeys(const RestoreFlags& flags);

// Returns the exit code.
int RunRestore(const Context& context, RestoreFlags flags, BackupFile::Checksum checksum);

}  // namespace keyway::ctl
