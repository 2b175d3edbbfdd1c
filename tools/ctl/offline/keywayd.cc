// SPDX-License-Identifier: Apache-2.0
#include "offline/keywayd.h"

#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <format>

#include "status/propagate.h"

namespace keyway::ctl {
namespace {

int parent_keywayd = -1;

}  // namespace

void ServeKeywayd(int descriptor) {
  ::prctl(PR_SET_PDEATHSIG, SIGKILL);  // A download would otherwise go on without its node.
  parent_keywayd = protocol::TakeDescriptor(descriptor);
}

bool IsStartedByKeywayd() { return parent_keywayd >= 0; }

Keywayd::~Keywayd() {
  if (!channel_.has_value()) return;
  channel_->Send(protocol::Refusal{"keywayctl has canceled the command"});
  channel_->Close();
  if (process_ > 0) TEMP_FAILURE_RETRY(::waitpid(process_, nullptr, 0));
}

absl::StatusOr<protocol::Opened> Keywayd::Open(const protocol::Request& request) {
  if (IsStartedByKeywayd()) return channel_.emplace(parent_keywayd, "keywayd").Receive<protocol::Opened>();
  KW_ASSIGN_OR_RETURN(const int socket, protocol::SpawnPeer("keywayd", {std::format("{}0", protocol::kRequestFlag)},
                                                            {.output = SpawnOptions::kNullDevice}, &process_));
  channel_.emplace(socket, "keywayd").set_on_progress(std::bind_front(&Keywayd::ShowProgress, this));
  channel_->Send(request);
  return channel_->Receive<protocol::Opened>();
}

void Keywayd::ShowProgress(const protocol::Progress& progress) {
  if (std::exchange(counts_revisions_, progress.counts_revisions) != progress.counts_revisions || !progress_.has_value())
    progress_.emplace(counts_revisions_ ? ProgressUnit::kRevisions : ProgressUnit::kBytes);
  progress_->Report(progress.phase, progress.done, progress.total);
}

}  // namespace keyway::ctl
