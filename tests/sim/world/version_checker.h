// SPDX-License-Identifier: Apache-2.0
//
// VersionChecker checks the promises of a rolling upgrade while the simulated cluster runs:
//
//   - Until a leader proposes a version above 8, no member writes or sends anything that release 0.8 cannot read.
//   - A leader proposes a version only if every member has run a release that supports it since the leader's challenge.
//     The floor of the leader's own release needs no challenge.
//   - No member is ready below the floor of its release.
//
// A simulated member of release 0.8 runs today's decoders, which may accept more. So this class has its own description
// of that release's formats, which must not be updated when the kernel's formats grow.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "kernel/core/core.h"

namespace keyway::sim {

// Releases up to 0.8 serve at every cluster version.
constexpr core::Release MakeOldRelease(uint32_t supported_version) {
  return {.floor_version = kClusterVersionOldest, .supported_version = supported_version};
}
inline constexpr core::Release kRelease08 = MakeOldRelease(8);
inline constexpr core::Release kThisRelease;

class VersionChecker {
 public:
  // `frame` is a frame that a member sends. Its body may be cut off, unless it is a hello.
  void OnFrame(std::string_view frame, uint64_t now_ns);
  // `applied` is the point that a member writes to its store.
  void OnStored(const core::Applied& applied);
  void OnTurn(const core::Core& core, const core::Release& release);

  // Returns the highest cluster version that has reached the log of any member. An older release may be refused from
  // then on.
  uint32_t proposed_version() const { return proposed_version_; }
  // Returns the first violation, or an empty string.
  const std::string& violation() const { return violation_; }

 private:
  struct Seen {
    uint32_t supported = 0;    // From the last hello,
    uint64_t reported_ns = 0;  // which the member sent at this time.
    uint64_t challenge = 0, challenged_ns = 0;
    uint64_t checked_index = 0, checked_term = 0;  // The last entry of its log that was checked.
  };

  void CheckEntry(const core::Core& core, const core::Release& release, const raft::Entry& entry);
  void CheckFinalization(const core::Core& leader, uint32_t version);
  void RequireFinalization(const std::string& what);

  std::map<uint64_t, Seen> seen_;  // By member.
  uint32_t proposed_version_ = kClusterVersionOldest;
  std::string violation_;
};

}  // namespace keyway::sim
