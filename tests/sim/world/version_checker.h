// SPDX-License-Identifier: Apache-2.0
//
// VersionChecker checks the promises of a rolling upgrade while the simulated cluster runs:
//
//   - Until a leader proposes a new cluster version, no member writes or sends anything that release 0.1 cannot read.
//   - A leader proposes a version only if every member has run a release that supports it since the leader's challenge.
//
// A simulated member of release 0.1 runs today's decoders, which accept more. So this class has its own description of
// that release's formats, which must not be updated when the kernel's formats grow.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>

#include "kernel/core/core.h"

namespace keyway::sim {

class VersionChecker {
 public:
  // `frame` is a frame that a member sends. Its body may be cut off, unless it is a hello.
  void OnFrame(std::string_view frame, uint64_t now_ns);
  // `applied` is the encoded Applied value that a member writes to its store.
  void OnStored(std::string_view applied);
  void OnTurn(const core::Core& core);

  // Returns whether a new cluster version has reached the log of any member. A rollback may be refused from then on.
  bool has_finalization_begun() const { return has_finalization_begun_; }
  // Returns the first violation, or an empty string.
  const std::string& violation() const { return violation_; }

 private:
  struct Seen {
    uint32_t supported = 0;    // From the last hello with a report,
    uint64_t reported_ns = 0;  // which the member sent at this time.
    uint64_t challenge = 0, challenged_ns = 0;
    uint64_t checked_index = 0, checked_term = 0;  // The last entry of its log that was checked.
  };

  void CheckEntry(const core::Core& core, const raft::Entry& entry);
  void CheckFinalization(const core::Core& leader, uint32_t version);
  void RequireFinalization(const std::string& what);

  std::map<uint64_t, Seen> seen_;  // By member.
  bool has_finalization_begun_ = false;
  std::string violation_;
};

}  // namespace keyway::sim
