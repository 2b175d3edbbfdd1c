// SPDX-License-Identifier: Apache-2.0
#include "snapshot/snapshot_encryption.h"

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <optional>
#include <string_view>

#include "backup/read/backup_file.h"
#include "backup/read/process_keys.h"
#include "backup/read/remote_backup.h"
#include "client/client.h"
#include "client/http_get.h"
#include "output/json.h"
#include "output/output.h"
#include "output/progress.h"
#include "site/sites.h"
#include "snapshot/backup_output.h"

namespace keyway::ctl {
namespace {

int RunDecrypt(const std::string& from, const std::string& to, const std::string& endpoint) {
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
  if (error.empty()) error = output.Keep();
  if (!error.empty()) return Fail(kError, error);
  if (output.is_stdout()) WarnOfClearText(to, "");
  if (!output.is_stdout()) PrintLine("Decrypted to " + to + ", which holds all data in clear text.");
  return kOk;
}

constexpr char kEncryptionSection[] = "storage.encryption";

Context LimitTime(Context context) {
  context.command_timeout = std::chrono::seconds(5);  // --command-timeout is meant for the download.
  return context;
}

// Returns nothing if the port has no list of plugins: it belongs to etcd, or serves only gRPC.
std::optional<bool> FindEncryptionByHttp(const Context& context, const std::string& endpoint) {
  std::string body, ignored;
  if (HttpGet(LimitTime(context), endpoint, "/keyway/plugins", &body, &ignored) != kOk) return std::nullopt;
  const Json inventory = Json::parse(body, nullptr, false);
  if (!inventory.is_object() || !inventory.contains("plugins")) return false;
  return std::any_of(inventory["plugins"].begin(), inventory["plugins"].end(), [](const Json& plugin) {
    return plugin.is_object() && plugin.value("section", Json()) == kEncryptionSection;
  });
}

bool FindEncryptionByGrpc(const Context& context, const std::string& endpoint) {
  const Context bounded = LimitTime(context);
  keywaypb::InspectClusterResponse cluster;
  if (Client(bounded, {endpoint}).Call(kInspectSites, keywaypb::InspectClusterRequest(), &cluster) != kOk)
    return false;
  return std::ranges::any_of(cluster.members(), [&](const keywaypb::MemberReport& one) {
    return one.member().id() == cluster.header().member_id() &&
           std::ranges::count(one.plugins(), kEncryptionSection, &keywaypb::PluginInfo::section) != 0;
  });
}

}  // namespace

bool IsEncryptedMember(const Context& context, const std::string& endpoint) {
  const std::optional<bool> listed = FindEncryptionByHttp(context, endpoint);
  return listed.has_value() ? *listed : FindEncryptionByGrpc(context, endpoint);
}

void WarnOfClearText(const std::string& file, const std::string& remedy) {
  std::fflush(stdout);
  std::fprintf(stderr, "Warning: %s is in clear text, although its source is encrypted.%s%s\n",
               file == "-" ? "the output" : EscapeControls(file).c_str(), remedy.empty() ? "" : " ",
               remedy.c_str());
}

std::string GetExportKeys(const kw_keys** out) {
  if (std::string error = GetMasterKeys(out); !error.empty() || *out != nullptr) return error;
  return "--encrypt needs a master key. Nothing was saved. Add --encryption-key-file FILE, or name a stopped "
         "member's configuration that has [encryption] with --config";
}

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

std::string CheckClearBackup(const Context& context, const std::string& endpoint) {
  const std::optional<bool> listed = FindEncryptionByHttp(context, endpoint);
  if (listed.has_value() ? !*listed : !FindEncryptionByGrpc(context, endpoint)) return "";
  // Releases up to 0.7 saved from a port that serves only gRPC, so scripts may rely on that.
  if (listed.has_value() && std::string_view(program_invocation_short_name) != "etcdctl") {
    return endpoint +
           " encrypts its data at rest, and this backup would be in clear text. Nothing was saved. Add "
           "--encryption-key-file FILE to encrypt the backup, or --allow-clear-text to accept a plain file";
  }
  std::fputs(
      "Warning: the cluster encrypts its data at rest, but this backup is in clear text. Add "
      "--encryption-key-file to encrypt it.\n",
      stderr);
  return "";
}

}  // namespace keyway::ctl
