// SPDX-License-Identifier: Apache-2.0
#include "snapshot_encryption.h"

#include <chrono>
#include <cstdio>

#include "backup_file.h"
#include "backup_output.h"
#include "http_get.h"
#include "json.h"
#include "output.h"
#include "remote_backup.h"

namespace keyway::ctl {
namespace {

int RunDecrypt(const std::string& from, const std::string& to, const std::string& endpoint) {
  BackupOutput output(to, endpoint);
  BackupFile file;
  std::string error = OpenBackup(from, BackupFile::Checksum::kNeeded, endpoint, "", &file);
  if (error.empty() && file.master_key_id().empty()) error = from + " is not encrypted";
  if (error.empty() && file.is_increment()) {
    error =
        from + " is an incremental backup. Restore it with its full backup, and run `keywayctl export` there";
  }
  if (!error.empty()) return Fail(kInvalidInput, error);
  error = output.CheckPlace();
  if (error.empty()) error = output.Open();
  if (error.empty()) error = output.Write(file.plain_bytes());
  if (error.empty()) error = output.Flush();
  if (error.empty()) error = output.Keep();
  if (!error.empty()) return Fail(kError, error);
  if (!output.is_stdout()) PrintLine("Decrypted to " + to + ", which holds all data in clear text.");
  return kOk;
}

}  // namespace

void AddDecryptCommand(Command* snapshot, const std::string* s3_endpoint) {
  snapshot->Add("decrypt <backup> <file>",
                "Write an encrypted full backup as a plain file that etcd can restore",
                [=](const Arguments& arguments) {
                  if (arguments.size() != 2) {
                    return Fail(kBadArguments, "specify the encrypted backup and the output file");
                  }
                  return RunDecrypt(arguments[0], arguments[1], *s3_endpoint);
                });
}

void WarnOfClearBackup(const Context& context) {
  Context quick = context;
  quick.dial_timeout = quick.command_timeout = std::chrono::seconds(1);
  for (const std::string& endpoint : context.flags.endpoints) {
    std::string body, ignored;
    if (HttpGet(quick, endpoint, "/keyway/plugins", &body, &ignored) != kOk) continue;
    const Json inventory = Json::parse(body, nullptr, false);
    if (!inventory.is_object() || !inventory.contains("plugins")) return;
    for (const Json& plugin : inventory["plugins"]) {
      if (!plugin.is_object() || plugin.value("section", Json()) != "storage.encryption") continue;
      std::fputs(
          "Warning: the cluster encrypts its data at rest, but this backup is in clear text. Add "
          "--encryption-key-file to encrypt it, or use `keywayctl export` for a plain file.\n",
          stderr);
    }
    return;
  }
}

}  // namespace keyway::ctl
