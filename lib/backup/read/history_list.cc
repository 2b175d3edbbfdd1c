// SPDX-License-Identifier: Apache-2.0
#include "backup/read/history_list.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "absl/strings/str_cat.h"
#include "backup/read/backup_state.h"
#include "backup/read/point_in_time.h"
#include "doctor/format.h"
#include "keyway/prefix_copy_origin.h"

namespace keyway {
namespace {

// Only a replay tells the number of keys, so a larger chain is described by its size.
constexpr uint64_t kCountedChainBytesMax = 4 << 20;

std::vector<const continuous::Branch*> MakeTree(const BackupFolder& folder) {
  std::vector<const continuous::Branch*> tree;
  for (const BackupHistory& each : folder.histories) tree.push_back(&each);
  return tree;
}

// Returns whether `other` began before `history`, may have data, and has no known ancestor in common with it.
bool IsEarlierStranger(const BackupFolder& folder, const BackupHistory& history, const BackupHistory& other) {
  return other.first.time_ms < history.first.time_ms && other.last.revision != 1 &&
         !AreRelated(MakeTree(folder), history, other);
}

// Returns the histories with data that were in the folder when `history` began empty, the oldest first.
std::vector<const BackupHistory*> ListEarlierData(const BackupFolder& folder, const BackupHistory& history) {
  const std::vector<const continuous::Branch*> tree = MakeTree(folder);
  std::vector<const BackupHistory*> earlier;
  for (const BackupHistory& each : folder.histories) {
    if (BeganEmptyAfter(tree, history, each)) earlier.push_back(&each);
  }
  return earlier;
}

std::string DescribeOrigin(const BackupFolder& folder, const BackupHistory& history) {
  if (history.id != history.history)
    return "a branch of " + doctor::HexId(history.history) + " after a clone or a rollback";
  if (!ListEarlierData(folder, history).empty()) {
    return history.record.size() > 1 ? "descends from a history that began empty beside earlier data"
                                     : "began empty beside earlier data";
  }
  const ForkKind kind = history.record.empty() ? ForkKind::kUnknown : history.record.back().kind;
  const std::string start = kind == ForkKind::kUnknown
                                ? ""
                                : absl::StrCat("started by ", std::string(NameFork(history.record.back())));
  if (history.parent == 0) return start;
  return absl::StrCat(start.empty() ? "forked" : start, " from ", doctor::HexId(history.parent),
                      " at revision ", history.fork_revision);
}

std::string DescribeHistory(const BackupFolder& folder, const BackupHistory& history) {
  std::vector<std::string> facts = {"history " + doctor::HexId(history.id)};
  if (history.cluster != 0) facts.back() += " of cluster " + doctor::HexId(history.cluster);
  if (history.key_count)
    facts.push_back(absl::StrCat(*history.key_count, history.key_count == 1 ? " key" : " keys"));
  // The keys of a large history are not counted, so all histories need a size for a comparison.
  const auto is_large = [](const BackupHistory& each) { return each.chain_bytes > kCountedChainBytesMax; };
  if (history.chain_bytes != 0 && std::ranges::any_of(folder.histories, is_large))
    facts.push_back(doctor::ByteSize(history.chain_bytes) + " to restore");
  if (std::string origin = DescribeOrigin(folder, history); !origin.empty())
    facts.push_back(std::move(origin));
  facts.push_back("from " + DescribePoint(history.first) + " to " + DescribePoint(history.last));
  if (history.marked_ms > history.last.time_ms)
    facts.push_back("still running at " + FormatPointInTime(history.marked_ms));
  std::vector<std::string> members, writers;
  for (const std::string& member : history.members) {
    if (member.find('=') != std::string::npos) members.push_back(member);
  }
  for (const uint64_t writer : history.writers) writers.push_back(doctor::HexId(writer));
  if (!members.empty()) facts.push_back("with " + doctor::Joined(members, ", "));
  if (!writers.empty()) facts.push_back("written by member " + doctor::Joined(writers, ", "));
  if (!history.announcement.empty()) facts.push_back("with no file but " + history.announcement);
  return doctor::Joined(facts, ", ");
}

// Measures the chain that reaches furthest, and replays it if it is small. The count of keys stays unknown if that fails.
void MeasureHistory(BackupFolder* folder, BackupHistory* history) {
  const BackupChain* furthest = nullptr;
  for (const BackupChain& chain : folder->chains) {
    if (chain.history != history->id || !chain.is_usable()) continue;
    if (furthest == nullptr || chain.last.revision >= furthest->last.revision) furthest = &chain;
  }
  if (furthest == nullptr) return;
  history->chain_bytes = 0;
  for (const BackupChain::File& file : furthest->files)
    history->chain_bytes += folder->GetFileBytes(file.name);
  for (const continuous::SegmentName& segment : furthest->segments.segments)
    history->chain_bytes += segment.bytes;
  if (!folder->options.counts_keys || history->chain_bytes > kCountedChainBytesMax) return;
  BackupChain copy = *furthest;  // A fault would shorten the chain.
  BackupState state;
  if (state.Open(folder, &copy, {}).ok()) history->key_count = state.GetKeys().size();
}

// Returns whether an empty start may have been intended: it has outgrown the data before it, and has been succeeded since.
bool HasOutgrownEarlierData(const BackupFolder& folder, const BackupHistory& history,
                            const BackupHistory& newest) {
  return (history.history != newest.history || history.record.size() > 1) &&
         std::ranges::all_of(ListEarlierData(folder, history), [&](const BackupHistory* earlier) {
           if (std::max(history.chain_bytes, earlier->chain_bytes) > kCountedChainBytesMax)
             return history.chain_bytes > earlier->chain_bytes;
           return std::tie(history.key_count, history.last.revision) >
                  std::tie(earlier->key_count, earlier->last.revision);
         });
}

// Returns the history that the user most likely wants, and the reason. It is never an empty start beside earlier data, or a
// descendant of one. If no other history is likely, the result is null and the reason for that.
std::pair<const BackupHistory*, const char*> FindLikelyHistory(const BackupFolder& folder,
                                                               HistoryList histories,
                                                               const std::set<std::string>& members) {
  const char* reason = "its cluster ran last. Check that it is not a drill or a clone";
  const auto began_empty = [&](const BackupHistory* history) {
    return !ListEarlierData(folder, *history).empty();
  };
  if (std::ranges::any_of(histories, [&](const BackupHistory* history) {
        return began_empty(history) && HasOutgrownEarlierData(folder, *history, *histories.back());
      })) {
    return {nullptr,
            "a history that began empty has outgrown the data before it, and may be the intended one"};
  }
  if (std::erase_if(histories, began_empty) != 0) reason = "it has the data from before the empty start";
  if (histories.empty()) return {nullptr, "all of these lack the data of an earlier history in this folder"};
  // A rule counts only if it leaves a history.
  const auto rule_out = [&](const auto& is_unlikely, const char* why) {
    if (std::ranges::all_of(histories, is_unlikely)) return;
    if (std::erase_if(histories, is_unlikely) != 0) reason = why;
  };
  rule_out(
      [&](const BackupHistory* history) {
        return !history->members.empty() &&
               std::ranges::none_of(history->members, [&](const std::string& member) {
                 return member.find('=') != std::string::npos && members.contains(member);
               });
      },
      "it is the last one with the configured members");
  rule_out([](const BackupHistory* history) { return IsPrefixCopy(history->record); },
           "the other one has only the prefixes that were moved to a separate cluster");
  rule_out([](const BackupHistory* history) { return IsForcedAlone(*history); },
           "force_new_cluster has started the other one on a single member");
  const auto last_sign_ms = [](const BackupHistory* history) {
    return std::max(history->last.time_ms, history->marked_ms);
  };
  return {std::ranges::max(histories, {}, last_sign_ms), reason};
}

}  // namespace

std::string DescribeHistories(const BackupFolder& folder, const HistoryList& histories) {
  std::string text;
  for (const BackupHistory* const history : histories) text += "\n  " + DescribeHistory(folder, *history);
  return text;
}

std::string OfferHistories(BackupFolder* folder, const HistoryList& histories,
                           const std::set<std::string>& members) {
  for (BackupHistory* const history : histories) {
    folder->ReadOrigin(history);
    MeasureHistory(folder, history);
  }
  const auto [likely, reason] = FindLikelyHistory(*folder, histories, members);
  const std::string text = DescribeHistories(*folder, histories);
  if (likely == nullptr)
    return absl::StrCat(text, "\n  No history is suggested, because ", reason,
                        ". Compare the keys or sizes, and the times.");
  // Only its full backup tells whether a history without a parent began empty.
  if (likely->members.empty() && likely->parent == 0 && likely->history != histories.front()->history) {
    return text +
           "\n  The last one may have begun empty, but its backup is unreadable. If it is encrypted, add "
           "--encryption-key-file.";
  }
  for (const BackupHistory* const other : histories) {
    if (!MayHaveBegunEmptyAfter(*folder, *likely, *other)) continue;
    return absl::StrCat(text, "\n  No history is suggested, because history ", doctor::HexId(likely->id),
                        " may have begun empty: its backups do not show that it descends from history ",
                        doctor::HexId(other->id),
                        ". Compare the keys or sizes. If the members restarted on empty disks, choose the "
                        "history before that.");
  }
  return absl::StrCat(text, "\n  The likely choice is --history=", doctor::HexId(likely->id), ", because ",
                      reason, ".");
}

std::string WarnOfEmptyStart(BackupFolder* folder, BackupHistory* history) {
  const auto is_stranger = [&](const BackupHistory& each) {
    return IsEarlierStranger(*folder, *history, each);
  };
  if (std::ranges::none_of(folder->histories, is_stranger)) return "";  // This saves a download.
  folder->ReadOrigin(history);
  HistoryList earlier;
  const std::vector<const BackupHistory*> found = ListEarlierData(*folder, *history);
  for (BackupHistory& each : folder->histories) {
    const bool may_be_lost =
        std::ranges::count(found, &each) != 0 || MayHaveBegunEmptyAfter(*folder, *history, each);
    if (may_be_lost && each.EndsBefore(*history)) earlier.push_back(&each);
  }
  if (earlier.empty()) return "";
  const std::string start = FormatPointInTime(history->first.time_ms);
  std::string fact =
      " may have begun empty by " + start + ": its backups do not show that it has the earlier data";
  if (!found.empty()) {
    fact =
        history->record.size() > 1 ? " descends from a history that began empty" : " began empty at " + start;
    fact += ", and lacks the earlier data";
  }
  return "history " + doctor::HexId(history->id) + fact +
         ". For that data, use --history with one of these:" + DescribeHistories(*folder, earlier);
}

bool MayHaveBegunEmptyAfter(const BackupFolder& folder, const BackupHistory& history,
                            const BackupHistory& earlier) {
  const HistoryRecord& record = history.record;
  const bool is_origin_known = (!record.empty() && record.front().kind == ForkKind::kBootstrap) ||
                               std::ranges::any_of(record, &Fork::is_restore);
  return !is_origin_known && IsEarlierStranger(folder, history, earlier) && !FollowsByJump(history, earlier);
}

bool FollowsByJump(const BackupHistory& later, const BackupHistory& earlier) {
  return later.cluster != 0 && later.cluster == earlier.cluster && !earlier.is_labeled &&
         IsRevisionJump(earlier.last.revision, later.first.revision);
}

bool IsForcedAlone(const BackupHistory& history) {
  return !history.record.empty() && history.record.back().kind == ForkKind::kForced &&
         CountHistoryMembers(history) == 1;
}

size_t CountHistoryMembers(const BackupHistory& history) {
  return static_cast<size_t>(std::ranges::count_if(
      history.members, [](const std::string& member) { return member.find('=') == std::string::npos; }));
}

}  // namespace keyway
