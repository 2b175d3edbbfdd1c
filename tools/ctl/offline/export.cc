// SPDX-License-Identifier: Apache-2.0
//
// export: the backup of a member that is stopped. keywayd reads a copy of its files, and sends the database
// (host/data/export.h).
#include <csignal>
#include <filesystem>
#include <algorithm>
#include <cstring>
#include <format>
#include <memory>
#include <thread>

#include "backup/digest.h"
#include "snapshot/backup_output.h"
#include "commands.h"
#include "offline/keywayd.h"
#include "offline/master_keys.h"
#include "output/output.h"
#include "output/progress.h"
#include "offline/recovery_report.h"
#include "keyway/closed_prefix.h"
#include "output/result.h"
#include "prefix/closed_prefixes.h"
#include "snapshot/snapshot_encryption.h"
#include "status/propagate.h"

#include <sys/stat.h>

namespace keyway::ctl {
namespace {

constexpr char kEtcdVersion[] = "3.7.0";  // Whose file it is.

struct ExportFlags {
  std::string data_directory, config_file;
  bool accepts_loss = false;
};

// The directory for keywayd's copy. That has all that clients have stored, so it is also deleted if a signal stops this program.
class ScratchDirectory {
 public:
  explicit ScratchDirectory(std::string path) : path_(std::move(path)) {}
  ~ScratchDirectory() {
    if (std::error_code ignored; is_created_) std::filesystem::remove_all(path_, ignored);
  }
  ScratchDirectory(const ScratchDirectory&) = delete;
  ScratchDirectory& operator=(const ScratchDirectory&) = delete;

  // Call it while there is one thread.
  absl::Status Create() {
    sigset_t stops;
    sigemptyset(&stops);
    for (const int signal : {SIGINT, SIGTERM, SIGHUP}) {
      struct sigaction now = {};
      const bool is_ignored = ::sigaction(signal, nullptr, &now) == 0 && now.sa_handler == SIG_IGN;
      if (!is_ignored) sigaddset(&stops, signal);  // sigwait() would take it all the same.
    }
    pthread_sigmask(SIG_BLOCK, &stops, nullptr);  // A signal must not arrive between the directory and its clean-up.
    is_created_ = ::mkdir(path_.c_str(), 0700) == 0;
    if (!is_created_) {
      const std::string cause = std::strerror(errno);
      pthread_sigmask(SIG_UNBLOCK, &stops, nullptr);
      return absl::FailedPreconditionError(
          path_ + ": " + cause +
          ". The export needs this directory for a temporary copy of the data. Choose another file name, or "
          "delete the directory if an interrupted export left it");
    }
    std::thread([stops, path = path_] {
      int signal = 0;
      sigwait(&stops, &signal);
      std::error_code code;
      // keywayd may still be writing there.
      for (int tries = 0; tries < 100 && std::filesystem::exists(path, code); ++tries) std::filesystem::remove_all(path, code);
      pthread_sigmask(SIG_UNBLOCK, &stops, nullptr);
      std::raise(signal);
    }).detach();
    return absl::OkStatus();
  }

 private:
  const std::string path_;
  bool is_created_ = false;
};

// Returns an error text.
std::string WriteFile(uint64_t file_bytes, protocol::Channel* channel, BackupOutput* output) {
  Progress progress;
  BackupDigest digest;
  std::string error = output->Open();
  for (uint64_t written_bytes = 0; error.empty();) {
    const absl::StatusOr<protocol::FileBytes> part = channel->Receive<protocol::FileBytes>();
    if (!part.ok()) return MessageOf(part.status());
    if (part->bytes.empty() && written_bytes != file_bytes) return "the export is incomplete. Run the command again";
    if (part->bytes.empty()) break;
    digest.Add(part->bytes);
    progress.Report("exporting", written_bytes += part->bytes.size(), file_bytes);
    error = output->Write(part->bytes);
  }
  if (error.empty()) error = output->Write(digest.End());
  return error.empty() ? output->Flush() : error;
}

absl::StatusOr<protocol::RecoveryPlan> Export(const std::string& path, const ExportFlags& flags, bool may_be_clear,
                                              BackupOutput* output) {
  const char* const version = std::getenv("KEYWAY_ETCD_COMPAT_VERSION");  // etcd 3.6 refuses a file of 3.7.
  const bool is_for_older_etcd = version != nullptr && *version != '\0' && ::strverscmp(version, "3.7") < 0;
  const protocol::Export work = {path + ".data", is_for_older_etcd ? "3.6.0" : kEtcdVersion};
  KW_ASSIGN_OR_RETURN(const std::string key_file, flags.config_file.empty() ? ShareMasterKeys() : "");
  ScratchDirectory scratch(work.scratch_directory);
  Keywayd keywayd;  // It ends before its directory is deleted.
  KW_ASSIGN_OR_RETURN(const auto opened,
                      keywayd.Open({.config_file = flags.config_file, .data_dir = flags.data_directory, .key_file = key_file, .work = work}));
  if (const absl::Status clear = CheckSourceIsClear(opened.is_encrypted && !may_be_clear, "this member", "the export"); !clear.ok())
    return absl::FailedPreconditionError(MessageOf(clear) + ". To encrypt the export, add --encrypt. Nothing was saved");
  ::umask(077);
  KW_RETURN_IF_ERROR(scratch.Create());
  KW_ASSIGN_OR_RETURN(const auto plan, keywayd.Proceed<protocol::RecoveryPlan>());
  std::fprintf(stderr, "%s\n", DescribeLoss(plan).c_str());
  for (const std::string& note : plan.notes) std::fprintf(stderr, "Note: %s\n", EscapeControls(note).c_str());
  if (plan.loss.is_damaged && !plan.LosesMost() && !flags.accepts_loss) {
    return absl::DataLossError(
        "this member's data is damaged, so the export would be incomplete. Use another member if you have "
        "one. To export the data that is left, add --accept-data-loss");
  }
  KW_ASSIGN_OR_RETURN(const auto file, keywayd.Proceed<protocol::ExportedFile>("applying the log", flags.accepts_loss));
  for (const auto& [prefix, value] : file.closed_prefixes) WarnOfExportedRule(prefix, DecodeClosedPrefix(value).is_purged);
  if (const std::string error = WriteFile(file.bytes, &keywayd.channel(), output); !error.empty())
    return absl::UnavailableError(error);
  return plan;
}

int RunExport(const std::string& path, const ExportFlags& flags, const OutputFlags& output_flags) {
  if (path == "-" || ParseS3Url(path))
    return Fail(
        kBadArguments,
        "exporting a stopped member needs a local file, because its data is first copied next to that file");
  BackupOutput output(path);
  UseKeysOfConfig(flags.config_file);  // They also open an earlier backup of the same name.
  if (output_flags.encrypts_export) {
    const kw_keys* keys = nullptr;
    if (const std::string error = GetExportKeys(&keys); !error.empty()) return Fail(kInvalidInput, error);
    output.Encrypt(*keys, "");
  }
  if (const std::string error = output.CheckPlace(); !error.empty()) return Fail(kError, error);
  const auto plan = Export(path, flags, output.is_encrypted() || output_flags.allows_clear_text, &output);
  const std::string error = plan.ok() ? output.Keep(output_flags.replaces) : MessageOf(plan.status());
  if (!error.empty()) return Fail(kError, error);
  RecordChange(true);
  AddToResult({{"file", path}, {"revision", plan->revision}});
  PrintLine(std::format("Exported to {}, up to revision {}; last entry: term {}, index {}", path, plan->revision, plan->term,
                        plan->index));
  std::fflush(stdout);
  std::println(stderr, "Note: a stopped member may be behind. Other members may have writes after revision {}.", plan->revision);
  return kOk;
}

}  // namespace

Command* AddExportCommand(Command* root, const Command::Run& save, OutputFlags* output) {
  auto flags = std::make_shared<ExportFlags>();
  return root
      ->Add("export <file>", "Save a backup that etcd can restore, from a running or a stopped member",
            [=](const Arguments& arguments) {
              if (flags->data_directory.empty() && flags->config_file.empty()) return save(arguments);
              if (arguments.size() != 1) return Fail(kBadArguments, "specify exactly one output file");
              return RunExport(arguments[0], *flags, *output);
            })
      ->SetOutput(Command::Output::kResult)
      ->Add("data-dir", &flags->data_directory,
            "The data directory of a stopped member. It is read and not changed.")
      ->Add("config", &flags->config_file,
            "The configuration file of a stopped member. It is required if [storage] or [log] sets dir or a "
            "custom plugin. --data-dir then replaces [node] data_dir.")
      ->Add("encrypt", &output->encrypts_export,
            "Encrypt the file with the first master key of --encryption-key-file or --config. etcd can then restore "
            "it only after `snapshot decrypt`.")
      ->Add("accept-data-loss", &flags->accepts_loss,
            "Export even if some or all of the stopped member's data is unreadable.");
}

}  // namespace keyway::ctl
