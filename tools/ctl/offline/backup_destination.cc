// SPDX-License-Identifier: Apache-2.0
#include "offline/backup_destination.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <climits>
#include <csignal>
#include <cstring>
#include <functional>
#include <map>
#include <memory>

#include "absl/strings/numbers.h"
#include "backup/read/chain_choice.h"
#include "backup/read/remote_backup.h"
#include "host/common/member_summary.h"
#include "output/progress.h"
#include "status/propagate.h"

namespace keyway::ctl {
namespace {

using FolderQuery = std::function<absl::StatusOr<std::string>(BackupFolder* folder)>;
using RevisionQuery = std::function<absl::StatusOr<int64_t>(BackupFolder* folder)>;

// Writes "+" and the result, or "-" and the error's message, in one piece.
[[noreturn]] void AnswerFolderQuery(const BackupDestination& destination, const FolderQuery& query,
                                    int output) {
  const std::unique_ptr<BackupPlace> place = BackupPlace::Of(destination.where, destination.access);
  BackupFolder folder;
  folder.Open(destination.where, {.maybe_place = place.get()});
  const absl::StatusOr<std::string> result = query(&folder);
  const std::string text = result.ok() ? "+" + *result : "-" + std::string(result.status().message());
  ::_exit(::write(output, text.data(), std::min<size_t>(text.size(), PIPE_BUF)) > 0 ? 0 : 1);
}

// The query runs in a child process, because only SIGKILL interrupts a call on a hung mount.
absl::StatusOr<std::string> RunTextQuery(const BackupDestination& destination,
                                         std::chrono::nanoseconds timeout, const FolderQuery& query) {
  int ends[2];
  if (::pipe2(ends, O_CLOEXEC) != 0) return absl::ErrnoToStatus(errno, "cannot create a pipe");
  const pid_t child = ::fork();
  if (child == 0) AnswerFolderQuery(destination, query, ends[1]);
  ::close(ends[1]);
  Progress progress;
  progress.Report("reading the backups");
  const int64_t timeout_ms = std::min<int64_t>(timeout / std::chrono::milliseconds(1), INT_MAX);
  pollfd input = {.fd = ends[0], .events = POLLIN};
  const bool has_ended = ::poll(&input, 1, static_cast<int>(timeout_ms)) > 0;
  std::string text(PIPE_BUF, '\0');
  const ssize_t count = has_ended ? ::read(ends[0], text.data(), text.size()) : 0;
  ::close(ends[0]);
  if (child > 0) {
    ::kill(child, SIGKILL);
    ::waitpid(child, nullptr, has_ended ? 0 : WNOHANG);
  }
  if (!has_ended)
    return absl::DeadlineExceededError(destination.where +
                                       " was not listed in time. Raise --command-timeout");
  if (count <= 0) return absl::InternalError("the process that lists " + destination.where + " has failed");
  text.resize(static_cast<size_t>(count));
  if (text.front() != '+') return absl::UnavailableError(text.substr(1));
  return text.substr(1);
}

absl::StatusOr<int64_t> RunFolderQuery(const BackupDestination& destination, std::chrono::nanoseconds timeout,
                                       const RevisionQuery& query) {
  const absl::StatusOr<std::string> text =
      RunTextQuery(destination, timeout, [&query](BackupFolder* folder) -> absl::StatusOr<std::string> {
        const absl::StatusOr<int64_t> revision = query(folder);
        if (!revision.ok()) return revision.status();
        return std::to_string(*revision);
      });
  if (!text.ok()) return text.status();
  int64_t number = 0;
  if (!absl::SimpleAtoi(*text, &number)) return absl::InternalError("invalid revision: " + *text);
  return number;
}

bool IsMissingDirectory(const std::string& where) {
  return !ParseS3Url(where) && ::access(where.c_str(), F_OK) != 0 && errno == ENOENT;
}

}  // namespace

absl::StatusOr<BackupDestination> ReadBackupDestination(const std::string& config_file,
                                                        const std::string& data_directory) {
  if (config_file.empty()) return absl::NotFoundError("only --config names the backup's destination");
  absl::StatusOr<MemberSummary> member = ReadMemberSummary(config_file, data_directory);
  if (!member.ok()) return member.status();
  if (member->backup_options["to"].empty())
    return absl::NotFoundError(config_file + " has no [backup] destination");
  return MakeBackupDestination(member->backup_options);
}

BackupDestination MakeBackupDestination(std::map<std::string, std::string> options) {
  S3Access access = S3AccessOf(options["s3_endpoint"]);
  access.region = options["s3_region"];
  access.access_key = options["s3_access_key"];
  access.secret_key = options["s3_secret_key"];
  access.ca_file = options["s3_ca_file"];
  access.addressing_style = options["s3_addressing_style"];
  return BackupDestination{options["to"], access};
}

absl::StatusOr<std::set<uint64_t>> QueryWriterIds(const BackupDestination& destination,
                                                  std::chrono::nanoseconds timeout) {
  const absl::StatusOr<std::string> bytes =
      RunTextQuery(destination, timeout, [](BackupFolder* folder) -> absl::StatusOr<std::string> {
        if (IsMissingDirectory(folder->where)) return std::string();
        KW_RETURN_IF_ERROR(folder->FindChains());
        std::set<uint64_t> ids;
        for (BackupHistory& history : folder->histories) {
          if (history.cluster == 0)
            folder->ReadOrigin(&history);  // The names of manual backups tell nothing.
          ids.insert(GetHistoryId(history.record));
          ids.insert({history.history, history.parent});
          ids.insert(history.writers.begin(), history.writers.end());
        }
        std::string packed;
        for (const uint64_t& id : ids) packed.append(reinterpret_cast<const char*>(&id), sizeof id);
        return packed;
      });
  if (!bytes.ok()) return bytes.status();
  std::set<uint64_t> ids;
  for (size_t at = 0; at + sizeof(uint64_t) <= bytes->size(); at += sizeof(uint64_t)) {
    uint64_t id = 0;
    std::memcpy(&id, bytes->data() + at, sizeof id);
    ids.insert(id);
  }
  return ids;
}

absl::StatusOr<int64_t> QueryHighestRevision(const BackupDestination& destination,
                                             std::chrono::nanoseconds timeout) {
  return RunFolderQuery(destination, timeout, [](BackupFolder* folder) -> absl::StatusOr<int64_t> {
    if (IsMissingDirectory(folder->where)) return 0;
    KW_RETURN_IF_ERROR(folder->FindChains());
    return folder->FindHighestRevision();
  });
}

absl::StatusOr<int64_t> ReadHighestManualRevision(BackupFolder* folder) {
  int64_t highest = 0;
  for (const BackupChain& chain : folder->chains) {
    if (chain.kind != BackupChain::Kind::kManual) continue;
    if (chain.is_unreadable) return chain.GetFaultStatus();
    if (!chain.is_usable()) continue;
    BackupFile file;
    const continuous::ReadResult read = folder->OpenFile(chain.files.back().name, &file);
    if (read.code == continuous::ReadResult::Code::kInvalid) continue;  // It need not be a backup at all.
    if (!read.ok()) return ToStatus(read);
    highest = std::max(highest, file.summary().end());
  }
  return highest;
}

absl::StatusOr<int64_t> QueryHighestManualRevision(const BackupDestination& destination,
                                                   std::chrono::nanoseconds timeout) {
  return RunFolderQuery(destination, timeout, [](BackupFolder* folder) -> absl::StatusOr<int64_t> {
    if (IsMissingDirectory(folder->where)) return 0;
    KW_RETURN_IF_ERROR(folder->FindChains());
    return ReadHighestManualRevision(folder);
  });
}

absl::StatusOr<int64_t> QueryRestorableRevision(const BackupDestination& destination, uint64_t cluster,
                                                uint64_t history, std::chrono::nanoseconds timeout) {
  return RunFolderQuery(destination, timeout, [=](BackupFolder* folder) -> absl::StatusOr<int64_t> {
    absl::Status status = folder->FindChains();
    if (status.ok()) status = folder->PrepareReading();
    if (!status.ok()) return status;
    // A restore or a recovery may have replaced the cluster, so its ID narrows the choice only in a shared folder.
    ChainChoice choice = ChooseChain(folder, {});
    if (!choice.status.ok()) choice = ChooseChain(folder, {.cluster = cluster});
    if (!choice.status.ok()) return choice.status;
    const BackupChain& chain = *choice.maybe_chain;
    const uint64_t saved = chain.segments.history();
    if (chain.cluster == cluster && (history == 0 || saved == 0 || saved == history))
      return chain.last.revision;
    return absl::FailedPreconditionError("the newest backup in " + folder->where +
                                         " is not known to be of this member's history. It ends at " +
                                         DescribePoint(chain.last));
  });
}

}  // namespace keyway::ctl
