// SPDX-License-Identifier: Apache-2.0
#include "context.h"

#include <poll.h>
#include <unistd.h>

#include "backup/name.h"
#include "keyway/error.hpp"

namespace keyway::backup {

bool Context::Wait(int wait_ms) const {
  pollfd readable = {stop, POLLIN, 0};
  return ::poll(&readable, 1, wait_ms) <= 0;
}

bool Context::IsUploader() const {
  if (Load(node->serving) == 0) return false;
  if (!options().is_on_all) return Load(node->leader_id) == Load(node->member_id);
  return Load(node->is_learner) == 0 ||
         Load(node->is_read_replica) != 0;  // Other learners cannot confirm a read.
}

bool Context::IsOwn(const continuous::Chain& chain) const {
  return chain.cluster == Load(node->cluster_id) &&
         (!options().is_on_all || !chain.base || chain.base->member == Load(node->member_id));
}

std::string Context::ClearPartPath(std::string_view kind) const {
  const BackupName name = {.cluster = Load(node->cluster_id), .member = Load(node->member_id)};
  std::string path = work_dir + "/" + name.ToText() + std::string(kind) + ".part";
  ::unlink(path.c_str());
  return path;
}

std::string Context::ConfirmCurrent() const {
  constexpr uint64_t kWaitNs = 2'000'000'000;
  if (Load(node->leader_id) == 0) return "the cluster has no leader";
  const Answer answer = Ask(KW_REQ_MEMBER_LIST, kw_request{.deadline_ns = clock.MonoNs() + kWaitNs});
  return answer.ok() ? "" : std::string("cannot confirm that this member is current: ") + answer.text();
}

Answer Context::AskSnapshot(uint64_t id, uint64_t flags) const {
  return Ask(KW_REQ_SNAPSHOT,
             kw_snapshot_request{.req = {.flags = KW_REQ_SERIALIZABLE}, .id = id, .snapshot_flags = flags});
}

std::string CatchErrors(const std::function<std::string()>& work) {
  std::string error;
  kw_error thrown = NoError();
  const int32_t code = Guard(&thrown, [&] {
    error = work();
    return int32_t{KW_OK};
  });
  return code == KW_OK ? error : thrown.text;
}

}  // namespace keyway::backup
