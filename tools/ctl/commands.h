// SPDX-License-Identifier: Apache-2.0
//
// Each of these adds its commands to the tool.
#pragma once

#include <string>

#include "cli/command.h"
#include "cli/context.h"
#include "etcd/rpc.pb.h"
#include "keyway/keys.h"

namespace keyway::ctl {

void AddKvCommands(Command* root, const Context* context);           // get, put, del, compaction
void AddTxnCommand(Command* root, const Context* context);           // txn
void AddWatchCommand(Command* root, const Context* context);         // watch
void AddLeaseCommands(Command* root, const Context* context);        // lease ...
void AddMemberCommands(Command* root, const Context* context);       // member ...
void AddRecoverCommand(Command* member, const Context* context);     // member recover
void AddEndpointCommands(Command* root, const Context* context);     // endpoint ...
void AddMaintenanceCommands(Command* root, const Context* context);  // alarm, defrag, move-leader, downgrade
void AddAuthCommands(Command* root, const Context* context);         // auth, user, role
void AddLockCommands(Command* root, const Context* context);         // lock, elect
void AddMirrorCommand(Command* root, const Context* context);        // make-mirror
void AddCheckCommands(Command* root, const Context* context);        // check perf, check datascale
void AddUsageCommand(Command* root, const Context* context);         // usage
void AddBrowseCommands(Command* root, const Context* context);       // ls, find
void AddDiffCommand(Command* root, const Context* context);          // diff
void AddKeyHistoryCommand(Command* root, const Context* context);    // history
void AddRewindCommand(Command* root, const Context* context);        // rewind
void AddOnlineRestoreCommand(Command* root, const Context* context);  // restore
void AddPrefixCommands(Command* root, const Context* context);       // prefix ...
void AddConsoleCommand(Command* root, const Context* context);       // console
void AddDoctorCommand(Command* root, const Context* context);        // doctor
void AddBundleCommand(Command* root, const Context* context);        // support-bundle
void AddDemoCommand(Command* root);                                  // demo
void AddTestServerCommand(Command* root);                            // test-server
void AddPluginCommands(Command* root, const Context* context);       // plugin ...
void AddPluginNewCommand(Command* plugin);                           // plugin new
void AddPluginBuildCommand(Command* plugin);                         // plugin build
void AddPluginDevCommand(Command* plugin);                           // plugin dev
void AddDistCommands(Command* root);                                 // dist build, dist verify
void AddStoreCommands(Command* root, const Context* context);        // store ...
void AddSnapshotCommands(Command* root, const Context* context);     // snapshot save, status, list
// The flags that `snapshot save` and both forms of `export` have for their output.
struct OutputFlags {
  bool encrypts_export = false, allows_clear_text = false, replaces = false;
};
// Adds `export`. `save` exports a running member. The command itself adds only --encrypt of `output`.
Command* AddExportCommand(Command* root, const Command::Run& save, OutputFlags* output);
// snapshot restore, import. `s3_endpoint` is a flag of `snapshot`.
void AddRestoreCommands(Command* root, Command* snapshot, const std::string* s3_endpoint,
                        const Context* context);
void AddMigrateCommand(Command* root, const Context* context);  // migrate
// snapshot save, without a word if it succeeds. Returns the exit code. `maybe_keys` replace the master keys of the process.
int SaveSnapshot(const Context& context, const std::string& file, const kw_keys* maybe_keys = nullptr);
// snapshot save with its default checks, without a word if it succeeds. With `base`, the backup is incremental.
int SaveCurrentSnapshot(const Context& context, const std::string& file, const std::string& base, bool allows_clear_text);
void AddCompletionCommand(Command* root);  // completion bash, zsh, fish

// defrag --data-dir, --config. One of the arguments may be empty.
int RunOfflineDefrag(const std::string& data_directory, const std::string& config_file);


// Adds --s3-endpoint.
void AddS3Flag(Command* command, std::string* endpoint);

}  // namespace keyway::ctl
