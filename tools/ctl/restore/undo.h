// SPDX-License-Identifier: Apache-2.0
//
// Makes sure that a backup has every write from before a restore, so that another restore can undo it. That is the continuous
// backup if it keeps up, and otherwise a file. The class belongs to the main thread.
#pragma once

#include <cstdint>
#include <string>
#include <utility>

#include "diagnose/survey.h"
#include "restore/restore_run.h"

namespace keyway::ctl {

struct UndoFlags {
  std::string file;  // It is "none" if the operator needs no undo, and empty for the default.
  bool allows_clear_text = false;
};

class UndoBackup {
 public:
  // `client` must outlive this object.
  UndoBackup(Client* client, UndoFlags flags) : client_(client), flags_(std::move(flags)) {}

  // Does the slow part while the cluster still serves.
  Fault Prepare(const Survey& survey, const RestoreStatus& status);
  // Adds the last writes. `frozen` is the status of the frozen cluster.
  Fault Complete(const Survey& survey, const RestoreStatus& frozen);
  // After Complete(), it is the command that returns to the state before the restore, or empty if there is none.
  [[nodiscard]] const std::string& command() const { return command_; }

 private:
  // Returns whether the continuous backup has reached `status` within --command-timeout, and notes its destination.
  bool AwaitUpload(const Survey& survey, const RestoreStatus& status);
  Fault SaveFile(const std::string& file, const std::string& base);

  Client* const client_;
  const UndoFlags flags_;
  std::string destination_, s3_endpoint_;  // They are set if the continuous backup is used.
  std::string file_;                       // Otherwise this is set, unless there is no undo.
  int64_t file_revision_ = 0;              // The file has at least this revision.
  std::string command_;
};

}  // namespace keyway::ctl
