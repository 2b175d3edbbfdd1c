// SPDX-License-Identifier: Apache-2.0
//
// Chooses a branch, and then one of its chains, so branches cannot mix. If two branches fit, or if the folder shows that
// the requested state existed and is lost, the result is an error and never a guess or an older state.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "backup/read/backup_catalog.h"
#include "backup/read/chain_dates.h"
#include "keyway/history.h"

namespace keyway {

struct HistoryLimit {
  uint64_t id = 0;
  int64_t last_revision = INT64_MAX;  // Its later revisions do not belong to the wanted history.
};

// The requested state. Without a time or a revision, it is the newest one.
struct RestoreTarget {
  std::optional<int64_t> time_ms;
  int64_t revision = 0;
  uint64_t cluster = 0;  // If it is not 0, only backups of this cluster count.
  // The wanted history, and then its ancestors. Ancestors that the labels name are added. If it is empty, all histories count.
  std::vector<HistoryLimit> histories;
  // NAME and NAME=PEER_URL for each member of the new cluster. They can only cause a refusal.
  std::set<std::string> members;
};

struct ChainChoice {
  BackupChain* maybe_chain = nullptr;  // It is null exactly if there is an error.
  ChainCut cut;
  absl::Status status;             // FAILED_PRECONDITION means that the user must choose a branch.
  std::vector<std::string> notes;  // What the user must know about the choice.
};

// Returns the value of RestoreTarget::histories for a live cluster. `cluster` finds its backups that have no label.
std::vector<HistoryLimit> ListHistoryLimits(const HistoryRecord& record, uint64_t cluster);

// It reads only what the choice needs, and shortens chains that fail meanwhile. The folder must be prepared for reading.
ChainChoice ChooseChain(BackupFolder* folder, const RestoreTarget& target);

// Returns the chain's fault, and what can be restored in spite of it.
std::string ExplainFault(const BackupFolder& folder, const BackupChain& faulty);

// Returns whether changes between the end of a continuous chain and the start of a later one are in no backup.
bool HasGapBetween(const BackupChain& earlier, const BackupChain& later);

}  // namespace keyway
