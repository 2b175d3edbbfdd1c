// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "backup/continuous/catalog.h"
#include "context.h"
#include "fork_watch.h"
#include "hold_keeper.h"
#include "lag_meter.h"
#include "read_back.h"
#include "retention.h"

namespace keyway::backup {

// Returns groups of consecutive files of `path` that should each become one file. A group has 16 small files with
// similar numbers of steps, so a byte is rewritten only a few times.
std::vector<std::span<const continuous::SegmentName>> PlanMerges(
    std::span<const continuous::SegmentName> path);

// Checks that the current chain is complete and readable, merges its small files, and deletes expired chains. On a
// follower, it checks that the destination has what the leader has saved.
//
// A merge only adds a file. A later round reads that file back and then deletes the files that it replaces, so a crash at
// any point leaves a complete chain, and so does every listing.
class Upkeep {
 public:
  // The end of the uploader's chain.
  struct Tip {
    uint64_t chain = 0;
    std::optional<continuous::SegmentName> segment;
  };
  // The uploader must not continue the chain from its last file.
  struct Loss {
    uint64_t chain = 0;
    std::string reason;
    bool is_permanent = false;  // No later upload can repair the chain.
    bool is_fork = false;       // Another writer has used the chain's branch.
  };
  struct Leader {
    uint64_t term = 0;
    int64_t saved_revision = 0;
    bool takes_backups = true;
  };

  // The arguments must outlive this object.
  Upkeep(const Context* context, HoldKeeper* hold, LagMeter* lag);

  // Does whatever is due. Only one thread calls it.
  void Tick();

  // Any thread may call these.
  void SetTip(const std::optional<Tip>& tip);
  // Forgets the tip and the leader, after a change of the term or of the role of this member.
  void Restart();
  void SetLeader(const Leader& leader);
  void SetBranch(uint64_t branch);
  void SetBaseRevisionMax(int64_t revision) { fork_watch_.SetBaseRevisionMax(revision); }
  // Returns the log index of the newest listed step. If that step is not the uploader's, a restore would end there. So the
  // uploader must write a step that reaches this index, and the two are then compared.
  uint64_t GetListedIndex(uint64_t chain);
  void RequestCheck();
  bool HasLoss();
  std::optional<Loss> TakeLoss();

 private:
  // What the uploader has passed.
  struct Input {
    std::optional<Tip> tip;
    std::optional<Leader> leader;
    std::optional<uint64_t> branch;
    bool is_requested = false, is_restarted = false;
  };

  [[nodiscard]] int64_t ComputeRoundPeriodMs(bool is_busy) const;
  absl::Status WatchForks();
  absl::Status Work(const Input& input);
  absl::Status RunRound(const Input& input);
  void CheckChain(const Tip& tip);
  absl::Status Tidy(const continuous::SegmentName& tip);
  absl::Status DeleteReplaced(const continuous::SegmentName& tip);
  absl::Status Merge(std::span<const continuous::SegmentName> group);
  absl::Status CompareWithLeader(const Leader& leader);
  absl::Status Read(const continuous::SegmentName& name, continuous::StepVisitor* visitor);
  absl::Status Judge(const continuous::ReadResult& result);
  PlaceStatus Remove(const std::string& name);
  void ReportLoss(std::string reason, bool is_permanent);

  const Context& context_;
  HoldKeeper* const hold_;
  LagMeter* const lag_;
  const std::unique_ptr<BackupPlace> place_;
  Retention retention_;
  ForkWatch fork_watch_;
  continuous::Chain chain_;            // The latest listing.
  std::optional<ReadBack> read_back_;  // It is absent unless `chain_` is the uploader's, and complete.
  std::set<std::string> replaced_;     // The files that the previous round found to be unused.
  uint64_t compared_term_ = 0;
  // These times are monotonic.
  int64_t round_ms_ = 0, warned_ms_ = 0, next_tidy_ms_ = 0, next_comparison_ms_ = 0;

  std::mutex mutex_;  // It guards the rest.
  Input input_;
  std::optional<Loss> loss_;
  continuous::SegmentName listed_end_;
};

}  // namespace keyway::backup
