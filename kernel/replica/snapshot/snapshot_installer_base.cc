// SPDX-License-Identifier: Apache-2.0
//
// The steps in which SnapshotInstaller finds out which of its own records an incremental snapshot can build on.
#include <memory>
#include <ranges>
#include <utility>

#include "kernel/replica/snapshot/snapshot_installer.h"

namespace keyway::core {

void SnapshotInstaller::OnBaseQuery(const FrameHeader& header, Reader* reader, bool is_damaged) {
  const uint64_t transfer = reader->Fixed64();
  const raft::Raft& raft = *parts_.raft;
  const bool may_discard = parts_.self->now_ms() < may_discard_until_ms_;
  const bool has_base =
      !parts_.state->is_partial && raft.applied_index() != 0 && !is_damaged && !wants_whole_ && !may_discard;
  // The sender repeats its question, so the member can first apply its own log or unpack an earlier snapshot.
  if (!reader->ok() || is_unpacking() || (has_base && raft.applied_index() < raft.commit_index())) return;
  std::string head = parts_.port->Frame(FrameKind::kSnapshotBase, header.from);
  PutFixed64(&head, transfer);
  PutFixed64(&head, has_base ? static_cast<uint64_t>(parts_.state->mvcc->revision()) : 0);
  parts_.port->Send(header.from, KW_LANE_CONTROL, head);
}

// Waits until the index and the engine have the same versions. Returns whether there is more to do at once.
bool SnapshotInstaller::Settle() {
  Increment& increment = install_->increment;
  const raft::Raft& raft = *parts_.raft;
  if (parts_.state->mvcc->revision() != increment.base_revision) {
    Abandon(install_->next_chunk);
  } else if (raft.applied_index() == raft.commit_index() && parts_.is_stored()) {
    increment.base_index = raft.applied_index();
    install_->phase = Phase::kStaging;
  } else if (parts_.self->now_ns > install_->begun_ns + (kSnapshotCompactionWaitMs * 1'000'000)) {
    FallBack("this member's compaction has not finished");
  } else {
    return false;
  }
  return true;
}

// Compares a slice of the index with the first chunk. Returns whether there is more to do at once.
bool SnapshotInstaller::MatchVersions() {
  Install& install = *install_;
  Increment& increment = install.increment;
  const uint64_t number = install.taking.front().number;
  const std::string_view part = install.taking.front().items.view().substr(kChunkCrcBytes);
  const mvcc::VersionMatcher::Result result =
      increment.matcher.Match(parts_.state->mvcc->index(), part, parts_.self->config.steps.read_keys_per_turn,
                              [&](mvcc::Revision kept) { increment.kept_digest.Add(kept); });
  install.last_ms = parts_.self->now_ms();
  if (result == mvcc::VersionMatcher::Result::kDiffers)
    FallBack("the leader has an old record that this member lacks");
  if (result != mvcc::VersionMatcher::Result::kPartDone) return true;
  if (part.empty()) SortObsolete();
  install.taking.pop_front();
  install.written = number + 1;
  Acknowledge(install.from, install.applied.index, number, true);
  return true;
}

// Turns the versions that the leader lacks into chunks, which are staged before the leader's items.
void SnapshotInstaller::SortObsolete() {
  struct Job {
    std::deque<mvcc::Revision> revisions;
    std::vector<SharedBytes> chunks;
  };
  Increment& increment = install_->increment;
  const auto job = std::make_shared<Job>(increment.matcher.TakeStale());
  install_->staged_digest = increment.kept_digest;
  const mvcc::RecordTotals all =
      parts_.state->mvcc->BoundRecords().value_or(mvcc::RecordTotals{1, UINT32_MAX});
  increment.obsolete_bytes = all.bytes / std::max<uint64_t>(all.count, 1) * job->revisions.size();
  ++writes_;
  parts_.executor->Run(
      Lane::kScan, [job] { job->chunks = MakeDeletingChunks(std::move(job->revisions)); },
      [this, job, id = install_->id] {
        --writes_;
        if (!IsCurrent(id)) return;
        for (SharedBytes& chunk : job->chunks | std::views::reverse) {
          install_->taking.push_front({install_->written, false, std::move(chunk), Content::kDeletes});
        }
      });
}

// Abandons an incremental snapshot, so that the leader's next attempt is a whole one.
void SnapshotInstaller::FallBack(std::string_view reason) {
  Log(parts_.self->logger, KW_LOG_WARN, "snapshot_base_unusable",
      {{"from", HexId(install_->from)},
       {"base_revision", install_->increment.base_revision},
       {"reason", reason}});
  wants_whole_ = true;
  Abandon(install_->next_chunk);
}

}  // namespace keyway::core
