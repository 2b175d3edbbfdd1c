// SPDX-License-Identifier: Apache-2.0
//
// What a swarm draws beside its usual faults, each to be switched by name. One that shows a defect which is
// known and not mended yet is off, so that the others go on to find theirs:
//
//   keyway-sim --draws                                  what there is; a star: on
//   keyway-sim --with slow-disks --seeds 1..1000        that one, too
//   keyway-sim --without strangers --seeds 1..1000      all but that one
//
// Each has randomness of its own: to switch one does not change what a seed draws of the others.
#pragma once

#include <cstdint>
#include <string_view>

namespace keyway::sim {

struct Swarm;

#define KW_SIM_DRAWS(X)                                                                                     \
  X(kCompactAhead, "compact-ahead", true, "compactions at revisions that are about to be given out")        \
  X(kInstallErrors, "install-errors", true, "a write of the engine fails within the install of a snapshot") \
  X(kInstallCrashes, "install-crashes", true, "a crash within a second after an install")                   \
  X(kEvenVoters, "even-voters", true, "two and four voters; the leader is removed")                         \
  X(kBandwidth, "bandwidth", true, "links that take time for each byte; nothing is sent twice")             \
  X(kSlowDisks, "slow-disks", true, "flushes that take equally long on all members, from 0.9 s on")         \
  X(kOldCopies, "old-copies", true, "a member comes back with an older copy of its data directory")         \
  X(kStrangers, "strangers", true, "frames from ids that are no members")                                   \
  X(kLargeTxns, "large-txns", true, "transactions that read more than the cache holds")                     \
  X(kLeavers, "leavers", true, "clients that do not wait for the answer")                                   \
  X(kSlices, "slices", true, "whatever is applied or read is done a few keys at a time")                    \
  X(kMistakes, "mistakes", true, "members are added where nobody can be, and while another one is down")    \
  X(kMadMembers, "mad-members", true, "a member sends what cannot be: its memory is damaged")               \
  X(kMostDamaged, "most-damaged", true, "in the end the engines of most members are damaged")               \
  X(kAutopilot, "autopilot", true,                                                                          \
    "the leader promotes learners and removes who is away, besides the operator")                           \
  X(kVolatileStores, "volatile-stores", true,                                                               \
    "engines of one member, or of all, that keep nothing over a restart")                                   \
  X(kSilences, "silences", true, "the transport tells of no frozen member, or also of those that are not")  \
  X(kMixedVersions, "mixed-versions", true,                                                                 \
    "the cluster starts on release 0.8 or earlier; members are upgraded and rolled back")                   \
  X(kLogRetention, "log-retention", true, "the log is retained for absent members, within a small budget")  \
  X(kReadReplicas, "read-replicas", true, "several learners, which serve the clients as read replicas")     \
  X(kIndexCheckpoints, "index-checkpoints", true, "frequent index checkpoints of tiny segments")     \
  X(kSettings, "settings", true, "cluster settings are set and reset, and files are reloaded") \
  X(kSites, "sites", true, "two sites with leader priorities; the operator switches over and back")

enum class Draw : uint8_t {
#define KW_SIM_DRAW_ID(id, name, is_on, what) id,
  KW_SIM_DRAWS(KW_SIM_DRAW_ID)
#undef KW_SIM_DRAW_ID
};

struct DrawEntry {
  Draw id;
  std::string_view name;
  bool is_on;  // If nothing else is asked for.
  std::string_view what;
};
inline constexpr DrawEntry kDraws[] = {
#define KW_SIM_DRAW_ENTRY(id, name, is_on, what) {Draw::id, name, is_on, what},
    KW_SIM_DRAWS(KW_SIM_DRAW_ENTRY)
#undef KW_SIM_DRAW_ENTRY
};

class Draws {
 public:
  Draws() {
    for (const DrawEntry& entry : kDraws) Set(entry.id, entry.is_on);
  }
  bool Has(Draw id) const { return (bits_ >> static_cast<int>(id) & 1) != 0; }
  void Set(Draw id, bool is_on) {
    const uint32_t bit = uint32_t{1} << static_cast<int>(id);
    bits_ = is_on ? bits_ | bit : bits_ & ~bit;
  }

 private:
  uint32_t bits_ = 0;
};

// What `seed` draws of those that are on.
void AddDraws(uint64_t seed, const Draws& draws, Swarm* swarm);

}  // namespace keyway::sim
