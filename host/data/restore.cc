// SPDX-License-Identifier: Apache-2.0
#include "host/data/restore.h"

#include <sys/prctl.h>

#include <csignal>
#include <cstdio>
#include <string>

#include "absl/strings/str_join.h"
#include "kernel/base/coding.h"
#include "host/system/exit_codes.h"
#include "host/data/recover.h"
#include "host/offline/offline.h"

namespace keyway {
namespace {

constexpr uint32_t kItemBytesMax = 1u << 30;

// The next item. False at the end of stdin, wherever that is.
bool ReadItem(std::string* item) {
  char head[4];
  if (::fread_unlocked(head, 1, sizeof head, stdin) != sizeof head) return false;
  const uint32_t bytes = Reader({head, sizeof head}).Fixed32();
  if (bytes > kItemBytesMax) return false;
  item->resize(bytes);
  return ::fread_unlocked(item->data(), 1, bytes, stdin) == bytes;
}

}  // namespace

int RestoreBackup(const core::CoreConfig& config, const core::CoreDeps& deps, PluginSet* plugins,
                  UnusedData* unused, const DataDirectory& directory) {
  // A restore for [cluster] restore_from ends with its node, or it would disturb the next attempt.
  if (!config.policy.start.restore_incarnations.empty()) ::prctl(PR_SET_PDEATHSIG, SIGKILL);
  static char input_buffer[256 << 10];  // With the default size, there would be a system call for every 4 KiB.
  std::setvbuf(stdin, input_buffer, _IOFBF, sizeof input_buffer);
  Membership members;
  std::string error;
  bool is_done = core::Restore(config, deps, ReadItem, &members, &error);
  // The data is durable now. The mark goes first, because it no longer matches a store that has stopped cleanly.
  if (is_done) error = unused->EndRestore(/*is_complete=*/true);
  is_done = is_done && error.empty();
  plugins->Stop();
  if (!is_done) {
    unused->EndRestore(/*is_complete=*/false);
    directory.UndoFirstStart();
    return RefuseRecovery(error);
  }
  std::printf("cluster=%s\n", HexId(members.cluster_id()).c_str());
  for (const auto& member : config.initial_members) {
    const Member* const restored = members.FindByName(member.name);
    if (restored == nullptr || restored->is_learner) continue;
    std::printf("voter=%s=%s\n", member.name.c_str(), absl::StrJoin(restored->peer_urls, ",").c_str());
  }
  std::puts("done=");
  return std::fflush(stdout) == 0 ? kExitOk : kExitRuntime;
}

}  // namespace keyway
