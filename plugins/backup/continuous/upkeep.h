// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <span>
#include <string>

#include "backup/continuous/catalog.h"
#include "backup/continuous/segment_reader.h"
#include "context.h"

namespace keyway::backup {

// Checks that the current chain is complete, merges its small files, and deletes expired chains.
//
// A merge only adds a file. A later round reads that file back and then deletes the files that it replaces, so a crash at
// any point leaves a complete chain, and so does every listing.
class Upkeep {
 public:
  // The uploader must not continue the chain from its last file.
  struct Loss {
    uint64_t chain = 0;
    std::string reason;
    bool is_permanent = false;  // No later upload can repair the chain.
  };

  // `context` must outlive this object.
  explicit Upkeep(const Context* context);

  // Runs a round if one is due. Only one thread calls it.
  void Tick();

  // Any thread may call these. `tip` is the uploader's last file, or nothing while it has no chain.
  void SetTip(const std::optional<continuous::SegmentName>& tip);
  void RequestCheck();
  std::optional<Loss> TakeLoss();

 private:
  std::string RunRound(const continuous::SegmentName& tip);
  std::string RunRoundWithoutChain();
  std::string Tidy(const continuous::Chain& chain, const continuous::SegmentName& tip);
  std::string DeleteReplaced(const continuous::Chain& chain, const continuous::SegmentName& tip);
  std::string Merge(std::span<const continuous::SegmentName> group);
  std::string DeleteExpired(std::span<const continuous::Chain> chains, uint64_t current_chain);
  std::string Read(const continuous::SegmentName& name, continuous::StepVisitor* visitor);
  std::string Remove(const std::string& name);
  void ReportLoss(Loss loss);

  const Context* const context_;
  const std::unique_ptr<BackupPlace> place_;
  std::set<std::string> replaced_;  // The files that the previous round found to be unused.
  int64_t round_ms_ = 0;            // When the last round ended.
  int64_t warned_ms_ = 0;

  std::mutex mutex_;  // It guards the rest.
  std::optional<continuous::SegmentName> tip_;
  std::optional<Loss> loss_;
  bool is_requested_ = false;
};

}  // namespace keyway::backup
