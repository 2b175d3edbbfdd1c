// SPDX-License-Identifier: Apache-2.0
//
// Runs every sequence of events up to a length against the real uploader and restore. The model knows which cluster is
// production. A restore must give production's data or refuse, and the finding must predict the refusal.
#pragma once

#include <gtest/gtest.h>

#include <array>
#include <optional>

#include "backup/read/backup_search.h"
#include "plugins/backup/testing/simulation_test_util.h"

namespace keyway::backup {

// The events up to kFailover are ordinary, and must need no choice.
enum class Event : uint8_t {
  kRestart,
  kElection,
  kRestore,
  kRecovery,
  kFailover,
  kClone,
  kRollback,
  kDrill,
  kDiscardedFailover,
  kReturn
};
constexpr std::array kEventNames = {"restart", "leader change", "restore", "recovery",           "failover",
                                    "clone",   "rollback",      "drill",   "discarded failover", "return"};

// A stray is a cluster that runs beside production for a while.
enum class Writers : uint8_t { kNone, kStrays, kAll };

class Scenario {
 public:
  explicit Scenario(Writers writers) : writers_(writers), production_(std::in_place, &world_, 2, kOptions) {
    for (int i = 0; i < 4; ++i) production_->Put();
    earlier_ = production_->TakeImage();
    Settle(&*production_, /*writes=*/true);
  }

  // Returns whether a stray has run. Production has not looked at the destination yet.
  bool Begin(Event event) {
    const Image now = production_->TakeImage();
    const Image earlier = std::exchange(earlier_, now);
    is_ordinary_ = is_ordinary_ && event <= Event::kFailover;
    switch (event) {
      case Event::kRestart:
        production_.emplace(&world_, now, kOptions);
        return false;
      case Event::kElection:
        production_->Elect(production_->leader().state.member_id % 2);
        return false;
      case Event::kRestore:
        return Replace(BeginHistory(now, ForkKind::kRestore));
      case Event::kRecovery:
        return Replace(BeginHistory(now, ForkKind::kRecovery));
      case Event::kFailover:
        return Replace(BeginHistory(now, ForkKind::kFailover));
      case Event::kRollback:
        return Replace(earlier);
      case Event::kClone:
        return RunStray(now);
      case Event::kDrill:
        return RunStray(BeginHistory(now, ForkKind::kRestore));
      case Event::kDiscardedFailover:
        return RunStray(BeginHistory(now, ForkKind::kFailover));
      case Event::kReturn:
        return RunStray(stopped_.value_or(earlier));
    }
    return false;
  }
  void Finish() { Settle(&*production_, writers_ == Writers::kAll); }
  // Fails `count` calls after `skipped` others, and lets production recover. Returns whether any call has failed.
  bool FinishWithFailures(int64_t skipped, int64_t count) {
    world_.calls_until_failure = skipped;
    world_.failing_call_count = count;
    Finish();
    const bool has_failed = std::exchange(world_.failing_call_count, 0) != count;
    Settle(&*production_, /*writes=*/false);
    return has_failed;
  }

  // Returns whether the restored data is production's, or nothing if the restore asks for a choice.
  std::optional<bool> Restore(const RestoreTarget& target) {
    SimulatedPlace place(&world_, /*may_fail=*/false);
    FoundBackup found;
    const absl::Status status = FindBackup(
        {"s3://simulated/"}, target,
        {.download_directory = world_.work_dir, .maybe_place = &place, .now_ms = world_.now_ms}, &found);
    branches_ = std::move(found.folder.histories);
    if (absl::IsFailedPrecondition(status)) return std::nullopt;
    if (!status.ok() || found.state->revision() != production_->revision()) return false;
    int64_t equal_count = 0;
    const auto compare = [&](const BackupRecord& record) {
      equal_count += record.value == production_->writes[static_cast<size_t>(record.revision)].record ? 1 : 0;
    };
    return found.state->ReadRecords(0, production_->revision(), compare).ok() &&
           equal_count == production_->revision() - 1;
  }

  void Check() {
    const std::optional<bool> is_right = Restore({});
    EXPECT_TRUE(is_right.value_or(!is_ordinary_));
    EXPECT_EQ(production_->leader().metrics["keyway_backup_other_histories"] != 0, !is_right.has_value());
    EXPECT_EQ(production_->event_counts["backup_gap"], 0);
    if (is_right) return;
    // A rewind names production's history. If that has several branches, one of them must have the data.
    const uint64_t history = production_->history.back().id;
    const std::optional<bool> is_rewind_right = Restore({.histories = {{history}}});
    const auto has_data = [&](const BackupHistory& branch) {
      return branch.history == history && Restore({.histories = {{branch.id}}}).value_or(false);
    };
    EXPECT_TRUE(is_rewind_right ? *is_rewind_right
                                : std::ranges::any_of(std::exchange(branches_, {}), has_data))
        << "Production is at revision " << production_->revision()
        << ". The destination has:" << DescribeFiles();
  }

 private:
  using Image = SimulatedCluster::Image;
  static constexpr Options kOptions = {
      .is_continuous = true, .upload_every_ms = 2'000, .period_ms = 86'400'000};

  [[nodiscard]] std::string DescribeFiles() const {
    std::string text;
    for (const auto& [name, bytes] : world_.files) text.append("\n").append(name);
    return text;
  }
  // Each procedure loses the last write and reuses its revision, which is the hardest case.
  Image BeginHistory(Image image, ForkKind kind) {
    image.writes.pop_back();
    const int64_t revision = std::ssize(image.writes) - 1;
    image.history.push_back({.id = world_.random(),
                             .derived_id = world_.random(),
                             .kind = kind,
                             .fork_revision = revision,
                             .ends = {{1, 1}}});
    if (kind != ForkKind::kFailover) image.cluster_id = world_.random();
    return image;
  }
  bool Replace(const Image& image) {
    stopped_ = production_->TakeImage();
    production_.emplace(&world_, image, kOptions);
    return false;
  }
  bool RunStray(const Image& image) {
    SimulatedCluster stray(&world_, image, kOptions);
    Settle(&stray, writers_ != Writers::kNone);
    stopped_ = stray.TakeImage();
    return true;
  }
  // Either cluster may get ahead of the other, before it looks at the destination.
  void Settle(SimulatedCluster* cluster, bool writes) {
    ++world_.now_ms;
    for (int64_t count = writes ? 1 + world_.DrawBelow(3) : 0; count > 0; --count) cluster->Put();
    for (int tick = 0; tick < 5; ++tick) {
      world_.now_ms += 30'000;
      cluster->TickMember(&cluster->leader());
    }
  }

  const Writers writers_;
  SimulatedWorld world_;
  std::optional<SimulatedCluster> production_;
  Image earlier_;                 // Production before the previous event.
  std::optional<Image> stopped_;  // The cluster that stopped last.
  std::vector<BackupHistory> branches_;
  bool is_ordinary_ = true;
};

// Returns whether a restore is wrong if production is lost after the last event, before its next look at the destination.
inline bool RunSequence(const std::vector<Event>& events, Writers writers) {
  std::string text = "writers " + std::to_string(static_cast<int>(writers));
  for (const Event event : events) text.append(", ").append(kEventNames[static_cast<size_t>(event)]);
  SCOPED_TRACE(text);
  Scenario scenario(writers);
  bool is_undecidable = false;
  for (size_t i = 0; i < events.size(); ++i) {
    const bool has_stray = scenario.Begin(events[i]);
    is_undecidable = has_stray && i + 1 == events.size() && !scenario.Restore({}).value_or(true);
    scenario.Finish();
  }
  scenario.Check();
  return is_undecidable;
}

// Reports every sequence that fails.
inline void RunSequencesEndingWith(Event last, size_t length) {
  std::vector<Event> events(length, last);
  size_t count = 1;
  for (size_t i = 1; i < length; ++i) count *= kEventNames.size();
  bool is_undecidable = false;
  for (size_t number = 0; number < count; ++number) {
    for (size_t i = 0, digits = number; i + 1 < length; ++i, digits /= kEventNames.size())
      events[i] = static_cast<Event>(digits % kEventNames.size());
    for (const Writers writers : {Writers::kNone, Writers::kStrays, Writers::kAll})
      is_undecidable |= RunSequence(events, writers);
  }
  // These leave the same files as a restart, a restore and a failover. A copy that returns with all writes is a clone.
  const bool is_expected = last == Event::kClone || last == Event::kDrill ||
                           last == Event::kDiscardedFailover || (last == Event::kReturn && length > 1);
  EXPECT_EQ(is_undecidable, is_expected) << kEventNames[static_cast<size_t>(last)];
}

inline void RunAllSequences(size_t length) {
  for (size_t last = 0; last < kEventNames.size(); ++last)
    RunSequencesEndingWith(static_cast<Event>(last), length);
}

}  // namespace keyway::backup
