// SPDX-License-Identifier: Apache-2.0
#include "kernel/raft/testing/explored_steps.h"

#include <iterator>

#include "absl/strings/str_cat.h"

namespace keyway::raft {
namespace {

constexpr const char* kStepNames[] = {
    "proposes a write for",
    "proposes as a voter",
    "proposes as a learner",
    "proposes to remove",
    "transfers leadership to",
    "loses the connection to",
    "sends heartbeats",
    "steps down",
    "begins read",
    "campaigns",
    "times out",
    "loses the connection to its leader",
    "crashes",
    "restarts with a damaged log",
    "writes a checkpoint",
    "holds its output",
    "begins a takeover",
    "cancels its takeover",
    "ticks",
    "receives",
    "finishes a write",
    "applies an entry",
    "releases its output",
};
static_assert(std::size(kStepNames) == kStepKindCount);

constexpr const char* kMessageNames[] = {
    "PreVote",   "PreVoteResponse",   "Vote",      "VoteResponse",      "Append",     "AppendResponse",
    "Heartbeat", "HeartbeatResponse", "ReadIndex", "ReadIndexResponse", "TimeoutNow", "Announcement",
};
static_assert(std::size(kMessageNames) == static_cast<size_t>(MessageKind::kLast));

}  // namespace

std::string_view DescribeKind(StepKind kind) { return kStepNames[static_cast<size_t>(kind)]; }

std::string DescribeTerm(uint64_t term) {
  return EpochOf(term) == 0 ? absl::StrCat(term) : absl::StrCat("F", term - FirstTermOf(kExploredEpoch));
}

std::string DescribeStep(NodeId member, const ExploredStep& step) {
  std::string text = absl::StrCat("member ", member, " ", kStepNames[static_cast<size_t>(step.kind)]);
  if (step.received == nullptr) return step.argument == 0 ? text : absl::StrCat(text, " ", step.argument);
  const Message& message = step.received->message;
  absl::StrAppend(&text, " ", kMessageNames[static_cast<size_t>(message.kind) - 1],
                  message.reject ? " (rejection)" : "", " from ", message.from, ", term ",
                  DescribeTerm(message.term), ", index ", message.index, ", commit ", message.commit);
  if (!message.entries.empty()) absl::StrAppend(&text, ", entries to ", message.entries.back().index);
  return text;
}

}  // namespace keyway::raft
