// SPDX-License-Identifier: Apache-2.0
#include "snapshot/snapshot_encryption.h"

#include <algorithm>
#include <chrono>
#include <memory>
#include <optional>
#include <string_view>

#include "absl/strings/str_cat.h"
#include "backup/read/backup_file.h"
#include "backup/read/process_keys.h"
#include "backup/read/remote_backup.h"
#include "client/client.h"
#include "client/http_get.h"
#include "output/json.h"
#include "output/output.h"
#include "output/progress.h"
#include "output/result.h"
#include "site/sites.h"
#include "snapshot/backup_output.h"

namespace keyway::ctl {
namespace {

struct DecryptFlags {
  bool allows_clear_text = false;
  bool replaces = false;
};

int RunDecrypt(const std::string& from, const std::string& to, const std::string& endpoint,
               const DecryptFlags& flags) {
  if (!flags.allows_clear_text) {
    return Fail(kError, "this command writes all data of " + from +
                            " in clear text. Nothing was written. To accept that, add --allow-clear-text");
  }
  BackupOutput output(to, endpoint);
  Progress progress;
  BackupFile file;
  file.ReportTo(progress.MakeCallback());
  std::string error = OpenBackup(from, BackupFile::Checksum::kNeeded, endpoint, "", &file);
  if (error.empty() && file.master_key_id().empty()) error = from + " is not encrypted";
  if (error.empty() && file.is_increment()) {
    error =
        from + " is an incremental backup. Restore it with its full backup, and run `keywayctl export` there";
  }
  progress.Hide();
  if (!error.empty()) return Fail(kInvalidInput, error);
  error = output.CheckPlace();
  if (error.empty()) error = output.Open();
  if (error.empty())
    error = file.CopyPlainText([&output](std::string_view part) { return output.Write(part); });
  if (error.empty()) error = output.Flush();
  progress.Hide();
  if (error.empty()) error = output.Keep(flags.replaces);
  if (!error.empty()) return Fail(kError, error);
  RecordChange(true);
  AddToResult({{"file", to}});
  if (!output.is_stdout()) PrintLine("Decrypted to " + to + ", which holds all data in clear text.");
  return kOk;
}

constexpr char kEncryptionSection[] = "storage.encryption";

Context LimitTime(Context context) {
  context.command_timeout = std::chrono::seconds(5);  // --command-timeout is meant for the download.
  return context;
}

// Returns nothing if the port has no list of plugins: it belongs to etcd or a proxy, or serves only gRPC.
std::optional<bool> FindEncryptionByHttp(const Context& context, const std::string& endpoint) {
  std::string body, ignored;
  if (HttpGet(LimitTime(context), endpoint, "/keyway/plugins", &body, &ignored) != kOk) return std::nullopt;
  const Json inventory = Json::parse(body, nullptr, false);
  if (!inventory.is_object() || !inventory.contains("plugins")) return std::nullopt;
  return std::any_of(inventory["plugins"].begin(), inventory["plugins"].end(), [](const Json& plugin) {
    return plugin.is_object() && plugin.value("section", Json()) == kEncryptionSection;
  });
}

absl::StatusOr<bool> FindEncryptionByGrpc(const Context& context, const std::string& endpoint) {
  constexpr int kGrpcUnimplemented = 12;
  Client client(AllowLocalLogin(LimitTime(context)), {endpoint});
  keywaypb::InspectClusterResponse cluster;
  if (client.Call(kInspectSites, keywaypb::InspectClusterRequest(), &cluster) != kOk) {
    if (client.status().code == kGrpcUnimplemented) return false;
    return absl::UnavailableError(client.error());
  }
  for (const keywaypb::MemberReport& one : cluster.members()) {
    if (one.member().id() != cluster.header().member_id() || one.plugins().empty()) continue;
    return std::ranges::count(one.plugins(), kEncryptionSection, &keywaypb::PluginInfo::section) != 0;
  }
  return absl::UnavailableError("its report lists no plugins");
}

}  // namespace

void AddClearTextFlag(Command* command, bool* allows) {
  command->Add("allow-clear-text", allows,
               "Write the data in clear text even if its source is encrypted at rest.");
}

absl::StatusOr<bool> QueryEncryption(const Context& context, const std::string& endpoint) {
  const std::optional<bool> listed = FindEncryptionByHttp(context, endpoint);
  return listed.has_value() ? *listed : FindEncryptionByGrpc(context, endpoint);
}

absl::Status CheckSourceIsClear(const absl::StatusOr<bool>& encrypts, const std::string& source,
                                const std::string& output) {
  if (encrypts.ok() && !*encrypts) return absl::OkStatus();
  const std::string cause = encrypts.ok()
                                ? source + " encrypts its data at rest"
                                : absl::StrCat(source, " did not tell whether it encrypts its data at rest (",
                                               encrypts.status().message(), ")");
  return absl::FailedPreconditionError(absl::StrCat(
      cause, ", and ", output, " would be in clear text. To accept that, add --allow-clear-text"));
}

absl::Status CheckCopyStaysEncrypted(const absl::StatusOr<bool>& encrypts, const std::string& source,
                                     const Context& context, const std::string& endpoint) {
  const absl::Status status = CheckSourceIsClear(encrypts, source, "the copy in " + endpoint);
  return status.ok() || QueryEncryption(context, endpoint).value_or(false) ? absl::OkStatus() : status;
}

std::string GetExportKeys(const kw_keys** out) {
  if (std::string error = GetMasterKeys(out); !error.empty() || *out != nullptr) return error;
  return "--encrypt needs a master key. Nothing was saved. Add --encryption-key-file FILE, or name a stopped "
         "member's configuration that has [encryption] with --config";
}

void AddDecryptCommand(Command* snapshot, const std::string* s3_endpoint, const Context* context) {
  auto flags = std::make_shared<DecryptFlags>();
  Command* const decrypt = snapshot->Add(
      "decrypt <backup> <file>", "Write an encrypted full backup as a plain file that etcd can restore",
      [=](const Arguments& arguments) {
        if (arguments.size() != 2)
          return Fail(kBadArguments, "specify the encrypted backup and the output file");
        if (const int code = PrepareBackupStream(context->flags, arguments[1]); code != kOk) return code;
        return RunDecrypt(arguments[0], arguments[1], *s3_endpoint, *flags);
      });
  decrypt->SetOutput(Command::Output::kResult);
  AddClearTextFlag(decrypt, &flags->allows_clear_text);
  AddReplaceFlag(decrypt, &flags->replaces);
}

}  // namespace keyway::ctl
