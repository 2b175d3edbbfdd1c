// SPDX-License-Identifier: Apache-2.0
#include "kernel/daemon/restore.h"

#include <cstdio>
#include <string>

#include "kernel/base/coding.h"
#include "kernel/daemon/daemon.h"
#include "kernel/daemon/recover.h"
#include "kernel/offline/restore.h"

namespace keyway {
namespace {

constexpr uint32_t kItemBytesMax = 1u << 30;

// The next item. False at the end of stdin, wherever that is.
bool ReadItem(std::string* item) {
  char head[4];
  if (std::fread(head, 1, sizeof head, stdin) != sizeof head) return false;
  const uint32_t bytes = Reader({head, sizeof head}).Fixed32();
  if (bytes > kItemBytesMax) return false;
  item->resize(bytes);
  return std::fread(item->data(), 1, bytes, stdin) == bytes;
}

}  // namespace

int RestoreBackup(const core::CoreConfig& config, const core::CoreDeps& deps, PluginSet* plugins) {
  std::string error;
  const bool is_done = core::Restore(config, deps, ReadItem, &error);
  plugins->Stop();
  if (!is_done) return RefuseRecovery(error);
  std::puts("done=");
  return std::fflush(stdout) == 0 ? kExitOk : kExitRuntime;
}

}  // namespace keyway
