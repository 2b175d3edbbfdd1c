// SPDX-License-Identifier: Apache-2.0
#include "migrate/state.h"

#include "absl/strings/str_cat.h"
#include "keyway/migration.h"

namespace keyway::ctl::migrate {
namespace {

constexpr int kNoteKindShift = 36;

Situation InterpretUnmarked(const Marks& old_marks, const Marks& new_marks) {
  // The primary is fenced only while the other cluster is a copy, so somebody has removed a mark.
  if (old_marks.is_fenced || new_marks.is_fenced) return {Phase::kConflict, Side::kOld};
  if (new_marks.was_released) return {Phase::kFinished, Side::kNew};
  return {Phase::kUnstarted, Side::kOld};
}

}  // namespace

Situation InterpretMarks(const BySide<std::optional<Marks>>& marks) {
  for (const Side side : kSides) {
    if (!marks[side] || !marks[side]->has_taken_over) continue;
    return {marks[side]->is_copy ? Phase::kTakingOver : Phase::kTakenOver, side};
  }
  for (const Side side : kSides) {
    if (marks[side] && marks[side]->is_retired) return {Phase::kEnded, OtherSide(side)};
  }
  const auto is_copy = [&](Side side) { return marks[side] && marks[side]->is_copy; };
  const auto is_fenced = [&](Side side) { return marks[side] && marks[side]->is_fenced; };
  if (is_copy(Side::kOld) && is_copy(Side::kNew)) {
    // A cutover marks the fenced primary just before it opens the other cluster.
    if (is_fenced(Side::kOld) == is_fenced(Side::kNew)) return {Phase::kConflict, Side::kOld};
    return {Phase::kSwitching, is_fenced(Side::kOld) ? Side::kOld : Side::kNew};
  }
  for (const Side copy : kSides) {
    if (!is_copy(copy)) continue;
    const Side primary = OtherSide(copy);
    if (is_fenced(primary)) return {Phase::kSwitching, primary};
    return {is_fenced(copy) ? Phase::kCopyFenced : Phase::kFollowing, primary};
  }
  if (marks.old_side && marks.new_side) return InterpretUnmarked(*marks.old_side, *marks.new_side);
  const Side reachable = marks.old_side ? Side::kOld : Side::kNew;
  return {is_fenced(reachable) ? Phase::kSwitching : Phase::kUnknown, reachable};
}

bool IsServing(const BySide<std::optional<Marks>>& marks, Side side) {
  const Situation situation = InterpretMarks(marks);
  return marks[side] && !marks[side]->is_copy && !marks[side]->is_fenced && situation.primary == side &&
         situation.phase != Phase::kConflict;
}

std::string_view NamePhase(Phase phase) {
  constexpr std::string_view kNames[] = {"unknown",     "unstarted",  "following", "switching", "copy-fenced",
                                         "taking-over", "taken-over", "finished",  "ended",     "conflict"};
  return kNames[static_cast<size_t>(phase)];
}

std::string NameSide(Side side) { return side == Side::kOld ? "the old cluster" : "the new cluster"; }

std::string NameCutoverCommand(Side side, std::string_view flags) {
  return absl::StrCat("`keywayctl migrate cutover", side == Side::kOld ? " --back" : "", std::string(flags),
                      "`");
}

std::string ExplainSituation(const Situation& situation) {
  const std::string primary = NameSide(situation.primary);
  const std::string copy = NameSide(situation.copy());
  switch (situation.phase) {
    case Phase::kUnknown:
      return "The state is unknown while a cluster is unreachable.";
    case Phase::kUnstarted:
      return "No migration has started between these clusters. Start it with `keywayctl migrate trial`.";
    case Phase::kFollowing:
      return absl::StrCat("Clients use ", primary, ", and ", copy, " is its copy. ",
                          NameCutoverCommand(situation.copy()), " switches over.");
    case Phase::kSwitching:
      return absl::StrCat("A cutover is running or was interrupted, and no cluster accepts writes. ",
                          NameCutoverCommand(situation.copy()), " finishes it, and ",
                          NameCutoverCommand(situation.primary), " reopens ", primary, ".");
    case Phase::kCopyFenced:
      return absl::StrCat("Clients must use ", primary, ". While ", copy,
                          " is fenced, it receives no writes. As soon as all clients have moved, run "
                          "`keywayctl migrate unfence` to keep it current.");
    case Phase::kTakingOver:
      return absl::StrCat("A switch to ", primary, " that loses writes is running or was interrupted. ",
                          NameCutoverCommand(situation.primary, " --accept-loss"), " finishes it. If ", copy,
                          " is back, ", NameCutoverCommand(situation.copy()),
                          " cancels it, and loses nothing.");
    case Phase::kTakenOver:
      return absl::StrCat("Clients must use ", primary, ", which took over while ", copy,
                          " was unreachable. Keep the data of ", copy,
                          ": it may hold the only copy of its last writes. When it is reachable, `keywayctl "
                          "migrate status` lists them. `keywayctl migrate end` ends the migration.");
    case Phase::kFinished:
      return "The new cluster has been opened to clients, and the old cluster is not its copy. To make it "
             "one, run `keywayctl migrate trial --back`.";
    case Phase::kEnded:
      return absl::StrCat("The migration has ended. Clients use ", primary, ", and ", copy, " is retired.");
    case Phase::kConflict:
      break;
  }
  return absl::StrCat(
      "A role or an alarm of the migration was changed by hand, so it is unclear which cluster serves. "
      "Compare their revisions. Then run `keywayctl alarm disarm --lift-fence` on both, and leave the role ",
      std::string(migration::kCopyRole), " only on the cluster that clients do not use.");
}

int64_t MakeNoteId(NoteKind kind, int64_t value, bool is_alternate) {
  return migration::kLeasePrefix << migration::kLeasePrefixShift |
         static_cast<int64_t>(kind) << kNoteKindShift | (is_alternate ? kNoteValueMask + 1 : 0) |
         (value & kNoteValueMask);
}

bool IsNoteOfKind(int64_t lease, NoteKind kind) {
  return lease >> kNoteKindShift == MakeNoteId(kind, 0) >> kNoteKindShift;
}

int64_t ExpandRevision(int64_t value, int64_t nearby) {
  const int64_t ahead = (value - nearby) & kNoteValueMask;
  const int64_t earlier = nearby + ahead - kNoteValueMask - 1;
  return ahead > kNoteValueMask / 2 && earlier >= 0 ? earlier : nearby + ahead;
}

}  // namespace keyway::ctl::migrate
