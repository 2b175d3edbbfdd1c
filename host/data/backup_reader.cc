// SPDX-License-Identifier: Apache-2.0
#include "host/data/backup_reader.h"

#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <format>
#include <thread>

#include "host/common/file_status.h"
#include "keyway/spawn.hpp"
#include "layout/work_directories.h"
#include "status/propagate.h"

namespace keyway {

absl::Status RestoreThroughReader(OfflineWork work, const protocol::Adopt* maybe_adoption,
                                  std::vector<std::string> command, const std::vector<std::string>& sources,
                                  const std::function<bool()>& is_canceled) {
  // keywayctl would refuse a path that starts with "~", which etcd's flag takes as it is written.
  const std::filesystem::path here = ".";
  command.insert(command.begin(), std::format("{}0", protocol::kKeywaydFlag));
  command.insert(command.end(),
                 {"--config", here / work.config.file, "--data-dir", here / work.config.data_dir, "--"});
  command.append_range(sources);
  pid_t child = 0;
  KW_ASSIGN_OR_RETURN(const int socket,
                      protocol::SpawnPeer("keywayctl", command, {.leads_process_group = true}, &child));
  protocol::Channel channel(socket, "keywayctl");
  work.channel = &channel;
  absl::Status status;
  {
    const std::jthread canceler([&](const std::stop_token& stop) {
      constexpr std::chrono::milliseconds kPoll{20};  // A signal handler sets the flag, and cannot notify.
      while (!stop.stop_requested() && !is_canceled()) std::this_thread::sleep_for(kPoll);
      if (!stop.stop_requested()) ::kill(-child, SIGKILL);
    });
    status = RestoreBackup(std::move(work), {.maybe_adoption = maybe_adoption});
  }
  if (!status.ok()) channel.Send(protocol::Refusal{std::string(status.message())});
  channel.Close();
  int result = 0;
  TEMP_FAILURE_RETRY(::waitpid(child, &result, 0));
  if (status.ok()) return status;
  return WIFEXITED(result)
             ? absl::AbortedError(
                   "`keywayctl snapshot restore` failed, and the preceding lines give the cause")
             : absl::InternalError(std::format("keywayctl was killed by signal {}", WTERMSIG(result)));
}

absl::Status RestoreAutomatically(const MemberPaths& paths, OfflineWork work,
                                  const std::function<bool()>& is_canceled) {
  const std::string place = paths.member_dir + "/" + layout::kAutoRestoreDirectory;
  MemberPaths staged = {place, place, paths.directories};
  for (PluginDirectory& directory : staged.directories) directory.path = place + "/" + directory.kind;
  const StartConfig start = work.config.policy.start;
  std::vector<std::string> command = {"snapshot", "restore", "--write-out=json"};
  command.append_range(start.restore_flags);
  work.config.data_dir = place;
  work.config.policy.has_etcd_layout = false;
  KW_RETURN_IF_ERROR(DeleteEntry(place));
  MemberDirectory directory(staged);
  work.directory = &directory;
  KW_RETURN_IF_ERROR(directory.Open(MemberDirectory::Access::kCreate));
  const absl::Status status =
      RestoreThroughReader(std::move(work), nullptr, command, start.restore_from, is_canceled);
  if (status.ok() && !is_canceled()) return CommitAutomaticRestore(paths);
  DeleteEntry(place).IgnoreError();  // The next attempt reports a failure.
  return absl::AbortedError(
      std::format("cannot restore [cluster] restore_from: {}. This node is still empty, and tries again at "
                  "its next start",
                  is_canceled() ? "the node is stopping, or its directories were replaced"
                                : std::string(status.message())));
}

}  // namespace keyway
