// SPDX-License-Identifier: Apache-2.0
#include "backup/read/chain_choice.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "backup/read/history_list.h"
#include "backup/read/point_in_time.h"
#include "doctor/format.h"

namespace keyway {
namespace {

std::string OfferPoint(const BackupChain::Point& point) {
  return ". The last restorable time is " + DescribePoint(point) +
         ". To accept the loss of later changes, use --time " + FormatPointInTime(point.time_ms);
}

// Returns whether `later` took over from `earlier` although no label or record links them, as in release 0.4.
bool HasTakenOver(const BackupHistory& later, const BackupHistory& earlier) {
  if (FollowsByJump(later, earlier)) return true;
  if (later.cluster != 0 && later.cluster == earlier.cluster) {
    // Twins differ only in their incarnations.
    if (later.record.empty() || later.record.back().kind == ForkKind::kUnknown)
      return later.lineage != earlier.lineage || (!earlier.is_labeled && earlier.marks.empty());
  }
  return std::ranges::any_of(later.members, [&earlier](const std::string& member) {
    return member.find('=') != std::string::npos && earlier.members.contains(member);
  });
}

// Adds the ancestors that still ran after `branch` began. They are its rivals even if their files for the target have expired.
void AddSurvivingAncestors(const HistoryList& group, const BackupHistory& branch, std::set<uint64_t>* ids) {
  std::set<uint64_t> visited;
  for (uint64_t next = branch.parent; next != 0 && visited.insert(next).second;) {
    const uint64_t id = next;
    for (const BackupHistory* const ancestor : group) {
      if (ancestor->history != id) continue;
      if (!ancestor->EndsBefore(branch)) ids->insert(id);
      if (ancestor->parent != 0) next = ancestor->parent;
    }
  }
}

absl::Status MakeFaultStatus(const BackupFolder& folder, const BackupChain& faulty) {
  return {faulty.GetFaultStatus().code(), ExplainFault(folder, faulty)};
}

// One run of ChooseChain().
class ChainChooser {
 public:
  ChainChooser(BackupFolder* folder, const RestoreTarget& target) : folder_(*folder), target_(target) {
    for (const BackupHistory& history : folder_.histories) tree_.push_back(&history);
  }

  ChainChoice Run() {
    if (const BackupHistory* const history = ChooseHistory(); history != nullptr) {
      for (BackupChain& chain : folder_.chains) {
        if (chain.history == history->id) own_.push_back(&chain);
      }
      if (target_.revision != 0) ChooseByRevision();
      if (target_.revision == 0) ChooseByTime(target_.time_ms.value_or(INT64_MAX));
    }
    if (choice_.maybe_chain == nullptr && choice_.status.ok())
      choice_.status = absl::NotFoundError(ExplainNoMatch());
    if (!choice_.status.ok()) choice_.maybe_chain = nullptr;
    return std::move(choice_);
  }

 private:
  // Returns the histories that the target admits, in groups. An earlier group takes precedence.
  std::vector<HistoryList> ListAdmittedHistories() {
    std::vector<HistoryLimit> line = target_.histories;
    HistoryList all;
    for (BackupHistory& history : folder_.histories) {
      if (target_.cluster == 0 || history.cluster == target_.cluster) all.push_back(&history);
    }
    if (line.empty() || all.empty()) return {all};
    const bool is_found = std::ranges::count(all, line.front().id, &BackupHistory::history) != 0;
    // Manual backups have no labels, so a live cluster takes them as it takes a named file.
    const bool is_live = line.size() > 1;
    if (is_live && all.size() == 1 && all.front()->cluster == 0) return {all};
    std::vector<HistoryList> groups;
    for (size_t i = 0; i < line.size() && i < 2 * kForksKept; ++i) {
      const HistoryLimit limit = line[i];
      groups.emplace_back();
      for (BackupHistory* const history : all) {
        const bool is_derived = !is_found && !history->is_labeled &&
                                DeriveHistoryId(history->cluster, history->lineage, 0) == limit.id;
        if (history->id != limit.id && history->history != limit.id && !is_derived) continue;
        if (target_.revision <= limit.last_revision) groups.back().push_back(history);
        // The time before a later branch belongs to one of its siblings, and not to the parent.
        if (limit.id != history->history && limit.id != continuous::MakeTrunkId(history->history)) continue;
        if (history->parent != 0 && std::ranges::count(line, history->parent, &HistoryLimit::id) == 0)
          line.push_back({history->parent, std::min(limit.last_revision, history->fork_revision)});
      }
    }
    return groups;
  }

  // Returns the histories that have the target. A later full backup may still hold a revision, so that is the fallback.
  HistoryList ListFittingHistories() {
    const std::vector<HistoryList> groups = ListAdmittedHistories();
    for (const bool is_fallback : {false, true}) {
      for (HistoryList group : groups) {
        // The files do not show where siblings parted, so all of them fit if one does.
        std::set<uint64_t> fitting;
        for (const BackupHistory* const each : group) {
          const bool has_revision = target_.revision <= each->last.revision &&
                                    (is_fallback || target_.revision >= each->first.revision);
          if (target_.revision == 0 ? each->first.time_ms <= target_.time_ms.value_or(INT64_MAX)
                                    : has_revision) {
            fitting.insert(each->history);
            AddSurvivingAncestors(group, *each, &fitting);
          }
        }
        std::erase_if(group, [&](const BackupHistory* each) { return !fitting.contains(each->history); });
        if (!group.empty()) return group;
      }
    }
    return {};
  }

  // An idle writer needs some seconds to notice a new branch, and releases up to 0.5 never do. So the end of its files is
  // not believed if the members suggest that `later` ran beside it.
  bool MayHaveRunBeside(const BackupHistory& later, BackupHistory* earlier) {
    const ForkKind kind = later.record.empty() ? ForkKind::kUnknown : later.record.back().kind;
    if (later.parent == earlier->history && !later.record.empty() && later.record.back().continues_log())
      return false;
    // A cluster with only manual backups never shows that it has outlived a drill.
    const bool is_related = later.cluster != 0 && AreRelated(tree_, later, *earlier);
    const bool is_forced_alone = IsForcedAlone(later) && later.cluster == earlier->cluster;
    const bool is_elsewhere = kind != ForkKind::kFailover && !target_.members.empty() &&
                              !std::ranges::includes(target_.members, later.members);
    if (is_related && !is_forced_alone && !is_elsewhere) return false;
    folder_.ReadOrigin(earlier);
    if (!is_related && !HasTakenOver(later, *earlier)) return true;
    if (is_forced_alone && CountHistoryMembers(*earlier) >= 3) return true;
    return is_elsewhere && std::ranges::any_of(target_.members, [&](const std::string& member) {
             return earlier->members.contains(member) && !later.members.contains(member);
           });
  }

  // Returns whether `own` has replaced all other branches that fit.
  bool IsUnrivaled(BackupHistory* own, HistoryList others) {
    std::erase_if(others, [&](const BackupHistory* other) {
      const bool shares_revision =
          own->parent == other->id && target_.revision != 0 && target_.revision <= own->fork_revision;
      return other == own || shares_revision;
    });
    if (others.empty()) return true;
    const auto has_rival = [&] {
      return std::ranges::find_first_of(others, ListRivals(tree_, *own)) != others.end();
    };
    if (has_rival()) return false;
    folder_.ReadOrigin(own);  // This takes a download, and the record can only add rivals.
    return !has_rival() && std::ranges::none_of(others, [&](BackupHistory* other) {
      // The descendants of a labeled history name it in their records.
      return (other->is_labeled && MayHaveBegunEmptyAfter(folder_, *own, *other)) ||
             MayHaveRunBeside(*own, other);
    });
  }

  const BackupHistory* ChooseHistory() {
    const HistoryList fitting = ListFittingHistories();
    if (fitting.empty()) return nullptr;
    HistoryList left = fitting;
    std::erase_if(left, [&](BackupHistory* history) { return !IsUnrivaled(history, fitting); });
    if (left.size() != 1) {
      choice_.status =
          absl::FailedPreconditionError(folder_.where + " has backups of several histories that fit:" +
                                        OfferHistories(&folder_, fitting, target_.members) +
                                        "\n  Choose one with --history ID. For [cluster] restore_from, add "
                                        "\"--history=ID\" to restore_flags.");
      return nullptr;
    }
    if (!folder_.comparison_status.ok() && target_.histories.empty()) {
      choice_.status = absl::UnavailableError(
          "cannot compare the backups: " + std::string(folder_.comparison_status.message()) +
          ". Make the file readable and try again, or choose with --history ID:" +
          DescribeHistories(folder_, fitting));
      return nullptr;
    }
    HistoryList others;
    for (BackupHistory& history : folder_.histories) {
      const bool is_passed_over = target_.histories.empty() && std::ranges::count(fitting, &history) != 0;
      const bool is_child =
          history.parent == left.front()->history && !target_.time_ms && target_.revision == 0;
      if (&history != left.front() && (is_passed_over || is_child)) others.push_back(&history);
    }
    if (!others.empty()) {
      choice_.notes.push_back(
          "using history " + doctor::HexId(left.front()->id) +
          ". To use one of these instead, add --history ID:" + DescribeHistories(folder_, others));
    }
    if (std::string warning = WarnOfEmptyStart(&folder_, left.front()); !warning.empty())
      choice_.notes.push_back(std::move(warning));
    return left.front();
  }

  // Takes the newest chain that has the revision, or else the next full backup, whose history may have it.
  void ChooseByRevision() {
    const int64_t revision = choice_.cut.point.revision = target_.revision;
    BackupChain*& found = choice_.maybe_chain;
    for (BackupChain* const chain : own_) {
      if (!chain->is_usable() || chain->last.revision < revision) continue;
      if (found == nullptr || chain->first.revision <= std::max(revision, found->first.revision - 1))
        found = chain;
    }
    if (found != nullptr && found->first.revision <= revision) return;
    for (const BackupChain* const chain : own_) {
      const bool may_have = chain->is_start_unknown || chain->first.revision <= revision;
      if (!chain->fault.empty() && may_have && chain->newest.revision >= revision)
        choice_.status = MakeFaultStatus(folder_, *chain);
    }
  }

  // A date says that a revision existed by then. So if chains overlap, the highest revision is the right one.
  void ChooseByTime(int64_t time_ms) {
    const auto rank = [](const ChainCut& cut) {
      return std::tuple(cut.point.revision, cut.is_inside, cut.point.time_ms);
    };
    ChainCut best;
    for (BackupChain* const chain : own_) {
      std::optional<ChainCut> cut;
      if (chain->is_usable())
        cut = target_.time_ms ? FindCutAtTime(folder_, chain, time_ms) : ChainCut{.point = chain->last};
      if (!cut || (choice_.maybe_chain != nullptr && rank(*cut) < rank(best))) continue;
      best = *std::move(cut);
      choice_.maybe_chain = chain;
    }
    if (target_.time_ms) choice_.cut = best;
    if (!best.doubt.empty()) choice_.notes.push_back(best.doubt);
    if (best.is_inside || best.point.time_ms == time_ms) return;
    const BackupChain* next = nullptr;
    for (const BackupChain* const chain : own_) {
      const bool is_later = chain->first.time_ms > time_ms;
      const bool is_newer = chain->newest.revision == 0 || chain->newest.revision == best.point.revision
                                ? chain->newest.time_ms >= best.point.time_ms
                                : chain->newest.revision > best.point.revision;
      const bool may_cover = !is_later || (chain->is_start_unknown && next == nullptr);
      if (!chain->fault.empty() && is_newer && may_cover && chain->last.time_ms < time_ms &&
          choice_.status.ok())
        choice_.status = MakeFaultStatus(folder_, *chain);
      if (is_later && next == nullptr && chain->newest.revision >= best.point.revision) next = chain;
    }
    if (choice_.maybe_chain != nullptr && choice_.status.ok() && target_.time_ms)
      ReviewShortfall(best.point, next);
  }

  // Judges a time after the end of the chosen chain.
  void ReviewShortfall(const BackupChain::Point& reach, const BackupChain* maybe_next) {
    const std::string wanted = FormatPointInTime(*target_.time_ms);
    if (choice_.maybe_chain->kind != BackupChain::Kind::kContinuous) {
      choice_.notes.push_back("the last backup before " + wanted + " is from " + DescribePoint(reach) +
                              ". Any changes in between are missing");
    } else if (maybe_next != nullptr && HasGapBetween(*choice_.maybe_chain, *maybe_next)) {
      choice_.status = absl::NotFoundError("no backup covers " + wanted + ", because there is a gap until " +
                                           DescribePoint(maybe_next->first) + OfferPoint(reach));
    } else if (maybe_next == nullptr) {
      choice_.notes.push_back("the backup ends at " + DescribePoint(reach) + ". This is the state at " +
                              wanted + " only if nothing changed in between");
    }
  }

  std::string ExplainNoMatch() {
    std::string text = folder_.where + " has no backup";
    if (target_.cluster != 0) text += " of cluster " + doctor::HexId(target_.cluster);
    if (!target_.histories.empty()) text += " of history " + doctor::HexId(target_.histories.front().id);
    HistoryList all;
    for (BackupHistory& history : folder_.histories) all.push_back(&history);
    if (all.empty()) return text + ". Check the path, and run `keywayctl snapshot list`";
    if (target_.time_ms) text += " as old as " + FormatPointInTime(*target_.time_ms);
    if (target_.revision != 0) text += " with revision " + std::to_string(target_.revision);
    if (all.size() > 1 || target_.cluster != 0 || !target_.histories.empty())
      return text + ". These histories can be chosen with --history ID:" + DescribeHistories(folder_, all);
    return text + ". The first restorable time is " + DescribePoint(all.front()->first) +
           ", and the last restorable time is " + DescribePoint(all.front()->last);
  }

  BackupFolder& folder_;
  const RestoreTarget& target_;
  std::vector<const continuous::Branch*> tree_;
  std::vector<BackupChain*> own_;  // The chains of the chosen history, in the order of their first time.
  ChainChoice choice_;
};

}  // namespace

std::vector<HistoryLimit> ListHistoryLimits(const HistoryRecord& record, uint64_t cluster) {
  std::vector<HistoryLimit> line;
  int64_t last_revision = INT64_MAX;
  for (auto fork = record.rbegin(); fork != record.rend(); ++fork) {
    line.insert(line.end(), {{fork->id, last_revision}, {fork->derived_id, last_revision}});
    // Backups without a label do not show the epoch.
    if (fork->epoch != 0 && line.size() == 2) line.push_back({DeriveHistoryId(cluster, 0, 0), last_revision});
    last_revision = std::min(last_revision, fork->fork_revision);
  }
  return line;
}

ChainChoice ChooseChain(BackupFolder* folder, const RestoreTarget& target) {
  return ChainChooser(folder, target).Run();
}

std::string ExplainFault(const BackupFolder& folder, const BackupChain& faulty) {
  if (faulty.is_unreadable)
    return faulty.fault + ". The backup may be intact: make it readable, and try again";
  const BackupChain* before = nullptr;
  for (const BackupChain& chain : folder.chains) {
    if (!chain.is_usable() || chain.history != faulty.history) continue;
    const bool has_begun = chain.first.time_ms <= std::max(faulty.first.time_ms, faulty.last.time_ms);
    if (has_begun && (before == nullptr || chain.last.time_ms >= before->last.time_ms)) before = &chain;
  }
  if (before != nullptr) return faulty.fault + OfferPoint(before->last);
  return faulty.fault + ". No earlier time is restorable" +
         (folder.histories.size() > 1 ? " in its history" : "");
}

bool HasGapBetween(const BackupChain& earlier, const BackupChain& later) {
  return earlier.kind == BackupChain::Kind::kContinuous && earlier.history == later.history &&
         later.first.revision > earlier.last.revision;
}

}  // namespace keyway
