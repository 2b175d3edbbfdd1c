// SPDX-License-Identifier: Apache-2.0
//
// TimesHost keeps this member's map between revisions and times, outside the replicated state. The kernel reports what it
// applies, and carries queries between members. tools/daemon/times implements the interface.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>

#include "kernel/base/reply.h"
#include "keyway/kernel.h"

namespace keyway::core {

// A report query whose metric prefixes start with this text is a query for times. No metric name contains it.
inline constexpr std::string_view kTimesQueryPrefix = "?times";

struct ApplyProgress {
  uint64_t incarnation = 0;
  int64_t revision = 0;
  bool has_leader = false, is_leader = false;
  // It has applied an entry of this term, and all entries that it knows to be committed.
  bool is_caught_up = false;
};

// The core thread calls these functions, so they must not block.
class TimesHost {
 public:
  virtual ~TimesHost() = default;

  // Called when the revision has changed, before any client can know it.
  virtual void NoteRevision(int64_t revision) = 0;
  // Called after each iteration of the event loop.
  virtual void NoteProgress(const ApplyProgress& progress) = 0;

  virtual std::string EncodeQuery(const kw_times_request& request) const = 0;
  // Returns this member's answer, which is never empty. `query` may come from another member.
  virtual std::string AnswerQuery(std::string_view query) const = 0;
  // The first answer is this member's. The others may be missing or malformed.
  virtual const kw_revision_times* MergeAnswers(const kw_times_request& request,
                                                std::span<const std::string_view> answers,
                                                Arena* arena) const = 0;
};

}  // namespace keyway::core
