// SPDX-License-Identifier: Apache-2.0
//
// keywayctl's side of a dialog with keywayd (host/common/protocol.h).
#pragma once

#include <sys/types.h>

#include <optional>

#include "host/common/channel.h"
#include "output/progress.h"

namespace keyway::ctl {

// Records that keywayd has started this process to read a backup, and listens on `descriptor`.
void ServeKeywayd(int descriptor);
bool IsStartedByKeywayd();

class Keywayd {
 public:
  Keywayd() = default;
  // It cancels unfinished work, and waits until keywayd has cleaned up.
  ~Keywayd();
  Keywayd(const Keywayd&) = delete;
  Keywayd& operator=(const Keywayd&) = delete;

  // Runs keywayd, whose log goes to standard error, and waits until it has locked the member's files. If keywayd has started
  // this process, it has chosen the work, and `request` is ignored.
  absl::StatusOr<protocol::Opened> Open(const protocol::Request& request);

  // Sends Proceed, and shows keywayd's progress until the reply. `phase` is shown before that, unless it is empty.
  template <typename Reply>
  absl::StatusOr<Reply> Proceed(std::string_view phase = "", bool accepts_loss = false) {
    if (!phase.empty()) ShowProgress({.phase = std::string(phase)});
    channel_->Send(protocol::Proceed{accepts_loss});
    absl::StatusOr<Reply> reply = channel_->Receive<Reply>();
    progress_.reset();
    return reply;
  }

  protocol::Channel& channel() { return *channel_; }

 private:
  void ShowProgress(const protocol::Progress& progress);

  std::optional<protocol::Channel> channel_;
  pid_t process_ = 0;
  std::optional<Progress> progress_;
  bool counts_revisions_ = false;
};

}  // namespace keyway::ctl
