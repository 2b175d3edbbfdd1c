// SPDX-License-Identifier: Apache-2.0
//
// The state of a migration, and what it means. Nothing here does I/O.
//
// The state lives in the two clusters, outside the key space, so it uses no revision and needs no local file.
//
//   Marks  decide which cluster serves. They are roles and an alarm, which only root can change, even behind a fence.
//   Notes  carry numbers. Each is a lease without keys. Its ID is the prefix of keyway/migration.h (24 bits), the kind
//          (4), a bit that lets two versions coexist (1) and the value (35). Its TTL is kNoteTtlBaseS plus `extra`.
//
// This is format 1. A later format N must add the role kFormatRolePrefix + N to both clusters before any other change.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace keyway::ctl::migrate {

// --from names the old cluster and --endpoints the new one, whichever of them serves.
enum class Side : uint8_t { kOld, kNew };
inline constexpr Side kSides[] = {Side::kOld, Side::kNew};

constexpr Side OtherSide(Side side) { return side == Side::kOld ? Side::kNew : Side::kOld; }

template <typename Value>
struct BySide {
  Value old_side, new_side;

  Value& operator[](Side side) { return side == Side::kOld ? old_side : new_side; }
  const Value& operator[](Side side) const { return side == Side::kOld ? old_side : new_side; }
  bool operator==(const BySide&) const = default;
};

inline constexpr std::string_view kFormatRolePrefix = "keyway-migration-format-";
// The cluster has replaced an unreachable primary, and lacks that cluster's last writes.
inline constexpr std::string_view kTakeoverRole = "keyway-migration-takeover";
// The cluster was the copy when the operator ended the migration.
inline constexpr std::string_view kRetiredRole = "keyway-migration-retired";
// A copy has one such role for each client URL of the other cluster. That cluster's ID, a dash and the URL follow.
inline constexpr std::string_view kMemberRolePrefix = "keyway-migration-member-";
// No API sets the revision, so a takeover skips each revision with a write of this key.
inline constexpr std::string_view kFillerKey{"\0keyway-migration-bump", 22};

struct Marks {
  bool is_copy = false;
  bool is_fenced = false;
  bool has_taken_over = false;
  bool is_retired = false;
  bool was_released = false;  // From the note kReleased. It matters only if neither cluster is a copy.

  bool operator==(const Marks&) const = default;
};

enum class Phase : uint8_t {
  kUnknown,     // The reachable cluster alone does not show the state.
  kUnstarted,   // Neither cluster has been part of a migration.
  kFollowing,   // The primary serves, and the copy can receive its writes.
  kSwitching,   // A cutover has fenced the primary, and has not opened the copy. No cluster accepts writes.
  kCopyFenced,  // A cutover is complete, and the former primary is still fenced against its clients.
  kTakingOver,  // The copy is replacing an unreachable primary.
  kTakenOver,
  kFinished,  // The new cluster was opened, and the old one is no copy of it.
  kEnded,
  kConflict,  // No sequence of commands leaves these marks.
};

struct Situation {
  Phase phase = Phase::kUnknown;
  Side primary = Side::kOld;  // The cluster that has all acknowledged writes, or that was chosen to.

  [[nodiscard]] Side copy() const { return OtherSide(primary); }
  [[nodiscard]] bool has_copy() const {
    return phase == Phase::kFollowing || phase == Phase::kSwitching || phase == Phase::kCopyFenced;
  }
  bool operator==(const Situation&) const = default;
};

// An unreachable cluster has no marks.
Situation InterpretMarks(const BySide<std::optional<Marks>>& marks);
// Returns whether the marks prove that `side` is the primary, and accepts writes.
bool IsServing(const BySide<std::optional<Marks>>& marks, Side side);
// Returns the name that status and metrics show.
std::string_view NamePhase(Phase phase);
// Returns sentences that describe the situation, and say what to do next.
std::string ExplainSituation(const Situation& situation);
// Returns "the old cluster" or "the new cluster".
std::string NameSide(Side side);
// Returns the command that makes `side` the primary, in backticks.
std::string NameCutoverCommand(Side side, std::string_view flags = "");

enum class NoteKind : uint8_t {
  kWriterLock = 1,  // The locks have random values and short TTLs. See lease_lock.h.
  kCutoverLock,     // Its version bit is set if the holder has the lock on both clusters.
  kReleased,  // Clients may have written here. The value is the cluster's ID, and `extra` its ReadAuthStamp(), or 0.
  kVerified,         // The copy was equal to the primary at this revision, at the Unix time `extra`.
  kPrimarySeen,      // The primary had this revision at the Unix time `extra`.
  kPeakRate,         // The most revisions per second that the primary has produced.
  kDiverged,         // The copy has foreign writes. They are not older than this revision.
  kTakeover,         // The last revision that this cluster shares with the primary that it replaced.
  kWayBackExpected,  // See keyway/migration.h. This note and the next three exist only on the new cluster.
  kWayBackCurrent,
  kTrial,  // A trial reaches both clusters. The value identifies its machine, and the TTL is short.
  kSecondTrialExpected,  // Trials have run on two machines at once.
  // On the primary: a checksum of the other cluster's users when a cutover fenced it. `extra` is one of their version.
  kFencedUsers,
};

struct Note {
  int64_t value = 0;
  int64_t extra = 0;
};

inline constexpr int64_t kNoteTtlBaseS = 1'000'000'000;
inline constexpr int64_t kNoteValueMask = (int64_t{1} << 35) - 1;

int64_t MakeNoteId(NoteKind kind, int64_t value, bool is_alternate = false);
bool IsNoteOfKind(int64_t lease, NoteKind kind);
// Returns the revision that has the lower bits `value` and is closest to `nearby`.
int64_t ExpandRevision(int64_t value, int64_t nearby);

}  // namespace keyway::ctl::migrate
