// SPDX-License-Identifier: Apache-2.0
//
// Finds the chains in the destination, without listing all their files.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "backup/continuous/branches.h"
#include "backup/continuous/catalog.h"
#include "backup/continuous/segment_reader.h"
#include "context.h"
#include "keyway/history.h"
#include "step_reader.h"

namespace keyway::backup {

struct ChainHead {
  continuous::ChainLabel label;  // It is made from the full backup's name if there is no label file.
  bool has_base = false;
  // The full and incremental backups of a schedule of release 0.4, in their order. The chain's ID is then 0.
  std::vector<std::string> old_files;
  continuous::BranchMark mark;  // The latest one, or zeros.
  // The segment with the highest revision. It is known only for the newest chains of each branch.
  std::optional<continuous::SegmentName> end;

  // A crash can leave a label without a chain.
  [[nodiscard]] bool is_present() const {
    return has_base || end || (mark.branch != 0 && mark.branch == mark.chain);
  }
  [[nodiscard]] continuous::Point GetLast() const {
    return end ? continuous::Point{end->time_ms, end->revision}
               : continuous::Point{label.time_ms, label.revision};
  }
};

struct HeadListing {
  std::vector<ChainHead> heads;  // In the order of revisions and times.
  int64_t page_count = 0;
};

// A writer's branch, and the branches that it has not replaced.
struct Rivalry {
  continuous::Branch own;
  std::vector<continuous::Branch> rivals;
  bool has_related_rival = false;
  bool began_empty =
      false;  // It began empty after a rival with data had ended, as after the loss of all disks.
};

// Returns the history's ID, or 0 while it is provisional, because other clusters may share that.
uint64_t GetFinalId(const HistoryRecord& history);
continuous::ChainLabel MakeLabel(const continuous::BaseName& base, const HistoryRecord& history,
                                 const Options& options);
absl::Status UploadLabel(const Context& context, BackupPlace* place, const continuous::BaseName& base,
                         const HistoryRecord& history);
// Completes the mark with this member's IDs and revision.
absl::Status UploadMark(const Context& context, BackupPlace* place, continuous::BranchMark mark);

// Lists the chains of one cluster, or of all if `cluster` is 0.
PlaceStatus ListChainHeads(const Context& context, BackupPlace* place, uint64_t cluster, HeadListing* out);
// Fails if the cluster is a copy of another cluster's prefixes, and the destination has backups of that cluster.
absl::Status CheckNotSharedWithSource(const Context& context, BackupPlace* place,
                                      const HistoryRecord& history);
// Keeps the chains that began in this branch of `history`, in the shared part of an ancestor that has only one branch, or
// in an unknown history. With members = "all", only this member's chains count.
void KeepOwnHeads(const Context& context, const HistoryRecord& history, uint64_t branch,
                  std::vector<ChainHead>* heads);
// Judges the heads as a restore does. `writer` has the writer's cluster and branch, and its chain or 0.
Rivalry FindRivals(const std::vector<ChainHead>& heads, const HistoryRecord& record,
                   const continuous::BranchMark& writer);
// A chain without files has no base. `maybe_labels` receives the names of its labels and marks.
PlaceStatus ListChain(BackupPlace* place, uint64_t cluster, uint64_t chain, continuous::Chain* out,
                      std::vector<std::string>* maybe_labels = nullptr);
// Returns the highest revision that the chain's names show, even behind a fault.
int64_t FindHighestRevision(const continuous::Chain& chain);

// Reads the last step of a segment into `tip`.
continuous::ReadResult ReadChainTip(const Context& context, BackupPlace* place,
                                    const continuous::SegmentName& name, ChainTip* tip);

}  // namespace keyway::backup
