// SPDX-License-Identifier: Apache-2.0
//
// When a backup is due, which kind, and which ones are to go: decided by nothing but the names of those that are there,
// so that whoever comes next, after a restart or a change of leader, goes on where the last one was.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "backup/name.h"

namespace keyway::backup {

struct Rules {
  int64_t every_s = 0;
  int64_t full_every_s = 0;  // What comes sooner is an increment. 0: there are none.
  size_t full_kept = 1;      // At least 1.
};

class Schedule {
 public:
  // `kept`: what is there, in any order.
  Schedule(const Rules& rules, std::vector<BackupName> kept);

  // Seconds since 1970; a time that has passed if there is none, or if they are all from the future.
  // Backups above the cluster's `revision` belong to a lost history, and do not count.
  int64_t DueAt(int64_t now_s, int64_t revision = INT64_MAX) const;
  // What an increment is to follow. Nothing: a full backup is to be taken.
  std::optional<BackupName> Base(int64_t now_s) const;
  // Returns the newest full backup that was taken until `now_s`, and the incremental backups after it.
  std::vector<BackupName> ListNewestChain(int64_t now_s) const;
  // Those that go now that `taken` is there: all before the oldest full backup that is kept. Neither `taken` nor what is
  // called newer goes, or counts for anything older. None if `taken` is not there. Clocks can be set back and
  // revisions can be reused, so a backup must be old in both orders. The base of a backup that stays does not go.
  std::vector<BackupName> Expired(const BackupName& taken) const;

 private:
  const Rules rules_;
  std::vector<BackupName> kept_;  // In the order of their times.
};

}  // namespace keyway::backup
