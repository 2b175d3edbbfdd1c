// SPDX-License-Identifier: Apache-2.0
//
// The exhaustive search. One member has few states, and the cluster has their combinations. The search therefore numbers the
// members' states, the messages and the histories, runs Raft once for each pair of a state and an input, and combines
// the numbers.
#include "kernel/raft/testing/explorer.h"

#include <algorithm>
#include <array>
#include <deque>
#include <tuple>
#include <utility>

#include "absl/container/flat_hash_map.h"
#include "absl/container/inlined_vector.h"
#include "absl/strings/str_cat.h"
#include "kernel/base/check.h"
#include "kernel/base/coding.h"
#include "kernel/raft/testing/explored_member.h"
#include "kernel/raft/wire.h"

namespace keyway::raft {
namespace {

struct Input {
  StepKind kind;
  uint32_t argument = 0;  // For kReceive, this is the number of the message.
};

using Messages = absl::InlinedVector<uint16_t, 16>;

struct Transition {
  bool is_possible = false;
  uint32_t next = 0;
  Messages messages;
  std::vector<ReadState> reads;
};

using MemberNumbers = std::array<uint32_t, kExploredMembersMax>;

struct World {
  MemberNumbers members = {};
  uint32_t history = 0;
  uint8_t used_events = 0;  // One bit for each event.
  bool is_read_done = false;
  Messages appends;  // Those that keep their order, sorted by link.
  Messages network;  // All others, sorted by number.
  uint32_t last_step = 0;
};

struct TakenStep {
  uint32_t previous = 0, member = 0;
  Input input = {};
};

class Explorer {
 public:
  explicit Explorer(const Scenario& scenario) : scenario_(scenario), count_(scenario.cluster.size()) {}

  Exploration Run() {
    KW_CHECK(scenario_.events.size() <= 8);
    KW_CHECK(std::ranges::count(scenario_.events, StepKind::kRead, &ExploredEvent::kind) <= 1);
    for (const ExploredEvent& event : scenario_.events) KW_CHECK(event.kind < StepKind::kTick);
    World world;
    world.history = NumberHistory(ExploredHistory(scenario_.cluster.first_checked_term()));
    for (NodeId id = 1; id <= count_; ++id) {
      world.members[id - 1] = NumberMember(ExploredMember(id, &scenario_.cluster));
    }
    Step(1, {StepKind::kElection}, &world);
    while (Settle(&world)) {
    }
    KW_CHECK(members_[world.members[0]].raft().committed_in_term());
    // Breadth first, which finds the shortest violation and lets IsNew() skip the most.
    for (queue_.push_back(world); !queue_.empty() && result_.violation.empty(); queue_.pop_front()) {
      Visit(queue_.front());
    }
    result_.states = steps_.size();
    return result_;
  }

 private:
  bool Settle(World* world) {
    for (NodeId id = 1; id <= count_; ++id) {
      if (Step(id, {StepKind::kFinishWrite}, world) || Step(id, {StepKind::kApply}, world)) return true;
    }
    const Messages& waiting = world->network.empty() ? world->appends : world->network;
    return !waiting.empty() && Step(GetReceiver(waiting[0]), {StepKind::kReceive, waiting[0]}, world);
  }

  uint32_t NumberMember(const ExploredMember& member) {
    const auto [found, is_new] = member_numbers_.try_emplace(member.Fingerprint(), members_.size());
    if (is_new) {
      members_.push_back(member);
      summaries_.push_back(member.Summarize());
    }
    return found->second;
  }

  uint32_t NumberHistory(const ExploredHistory& history) {
    const auto [found, is_new] = history_numbers_.try_emplace(history, histories_.size());
    if (is_new) histories_.push_back(history);
    return found->second;
  }

  uint16_t NumberMessage(ExploredMessage sent) {
    Message& message = sent.message;
    if (message.kind == MessageKind::kAppend) message.hint = 0;  // It only affects the log's retention.
    message.is_commit_durable = false;                           // Raft does not read it.
    std::string bytes;
    EncodeMessage(message, &bytes);
    PutVarint(&bytes, sent.fork_index);
    const auto [found, is_new] = message_numbers_.try_emplace(bytes, messages_.size());
    if (is_new) messages_.push_back(std::move(sent));
    KW_CHECK(found->second <= UINT16_MAX);
    return static_cast<uint16_t>(found->second);
  }

  // The result is valid until the next message is numbered.
  ExploredStep ToStep(Input input) const {
    if (input.kind == StepKind::kReceive) return {input.kind, 0, &messages_[input.argument]};
    return {input.kind, input.argument};
  }

  // The result is valid until the next call.
  const Transition& FindTransition(uint32_t state, Input input) {
    const auto [found, is_new] = transitions_.try_emplace(uint64_t{state} << 32 | input.argument << 8 |
                                                          static_cast<uint8_t>(input.kind));
    Transition& transition = found->second;
    if (!is_new) return transition;
    ExploredMember member = members_[state];
    StepOutput output;
    transition.is_possible = member.TakeStep(ToStep(input), &output);
    if (!transition.is_possible) return transition;
    transition.next = NumberMember(member);
    for (ExploredMessage& sent : output.messages)
      transition.messages.push_back(NumberMessage(std::move(sent)));
    transition.reads = std::move(output.reads);
    return transition;
  }

  bool IsOrdered(uint32_t message) const {
    return scenario_.keeps_append_order && messages_[message].message.kind == MessageKind::kAppend;
  }
  NodeId GetReceiver(uint32_t message) const { return messages_[message].message.to; }
  std::pair<NodeId, NodeId> GetLink(uint32_t message) const {
    return {messages_[message].message.from, GetReceiver(message)};
  }

  void Send(uint16_t message, World* world) const {
    if (IsOrdered(message)) {
      const auto link = [this](uint16_t other) { return GetLink(other); };
      world->appends.insert(std::ranges::upper_bound(world->appends, GetLink(message), {}, link), message);
    } else {
      world->network.insert(std::ranges::upper_bound(world->network, message), message);
    }
  }

  bool Step(NodeId id, Input input, World* world) {
    const Transition& transition = FindTransition(world->members[id - 1], input);
    if (!transition.is_possible) return false;
    world->members[id - 1] = transition.next;
    if (input.kind == StepKind::kReceive) {
      Messages& waiting = IsOrdered(input.argument) ? world->appends : world->network;
      waiting.erase(std::ranges::find(waiting, input.argument));
    }
    for (const uint16_t message : transition.messages) Send(message, world);
    ExploredHistory history = histories_[world->history];
    Report(history.RecordStep(input.kind, summaries_[transition.next], transition.reads, &result_.coverage));
    if (history != histories_[world->history]) world->history = NumberHistory(history);
    if (!transition.reads.empty()) world->is_read_done = true;
    return true;
  }

  Violation FindDanger(const World& world) const {
    std::array<const MemberSummary*, kExploredMembersMax> members = {};
    for (size_t i = 0; i < count_; ++i) members[i] = &summaries_[world.members[i]];
    return histories_[world.history].FindDanger({members.data(), count_});
  }

  void Report(Violation violation) {
    if (violation != Violation::kNone) result_.violation = DescribeViolation(violation);
  }

  std::string DescribeSteps(const TakenStep& step) const {
    if (step.member == 0) return "";
    return absl::StrCat(DescribeSteps(steps_[step.previous]), "\n  ",
                        DescribeStep(step.member, ToStep(step.input)));
  }

  // A durable term never falls, so a message of an older term that changes nothing now never will. A reply to it
  // would only name the later term, as the request for a vote does.
  void DropOutdatedMessages(World* world) {
    const auto is_outdated = [&](uint32_t number) {
      const uint32_t state = world->members[GetReceiver(number) - 1];
      const Raft& raft = members_[state].raft();
      if (messages_[number].message.term >= raft.term() || !raft.IsTermDurable()) return false;
      return FindTransition(state, {StepKind::kReceive, number}).next == state;
    };
    for (Messages* waiting : {&world->appends, &world->network}) {
      waiting->erase(std::remove_if(waiting->begin(), waiting->end(), is_outdated), waiting->end());
    }
  }

  // A message need never arrive, so a state adds nothing to a visited one that only has more messages under way.
  bool IsNew(const World& world) {
    auto& networks = visited_[Key(world.members, world.history, world.used_events, world.appends)];
    const auto covers = [&](const auto& known) { return std::ranges::includes(known, world.network); };
    if (std::ranges::any_of(networks, covers)) return false;
    std::erase_if(networks, [&](const auto& known) { return std::ranges::includes(world.network, known); });
    networks.push_back(world.network);
    return true;
  }

  void Try(const World& before, NodeId id, Input input, uint8_t event_bit = 0) {
    if (!result_.violation.empty()) return;
    World world = before;
    world.used_events |= event_bit;
    if (!Step(id, input, &world)) return;
    const TakenStep step = {before.last_step, static_cast<uint32_t>(id), input};
    DropOutdatedMessages(&world);
    const bool is_new = !world.is_read_done && IsNew(world);
    if (is_new && result_.violation.empty()) Report(FindDanger(world));
    if (!result_.violation.empty()) result_.violation += DescribeSteps(step);
    if (!is_new) return;
    world.last_step = static_cast<uint32_t>(steps_.size());
    steps_.push_back(step);
    queue_.push_back(std::move(world));
  }

  void Visit(const World& world) {
    for (uint32_t event = 0; event < scenario_.events.size(); ++event) TryEvent(world, event);
    for (NodeId id = 1; id <= count_; ++id) {
      const ExploredMember& member = members_[world.members[id - 1]];
      if (member.has_unfinished_write()) Try(world, id, {StepKind::kFinishWrite});
      if (member.can_apply()) Try(world, id, {StepKind::kApply});
      if (member.is_holding_output()) Try(world, id, {StepKind::kTakeOutput});
    }
    for (const uint32_t message : world.network)
      Try(world, GetReceiver(message), {StepKind::kReceive, message});
    for (size_t i = 0; i < world.appends.size(); ++i) {
      const uint32_t message = world.appends[i];
      if (i == 0 || GetLink(world.appends[i - 1]) != GetLink(message))
        Try(world, GetReceiver(message), {StepKind::kReceive, message});
    }
  }

  void TryEvent(const World& world, uint32_t number) {
    const auto [kind, member] = scenario_.events[number];
    const auto bit = static_cast<uint8_t>(1 << number);
    if ((world.used_events & bit) != 0) return;
    for (uint32_t id = 1; id <= count_; ++id) {
      if (member != 0 && member != id) continue;
      if (!TakesMember(kind)) {
        Try(world, id, {kind, kind == StepKind::kRead ? 1U : 0U}, bit);
        continue;
      }
      for (NodeId leader = 1; leader <= count_; ++leader) Try(world, leader, {kind, id}, bit);
    }
  }

  using Key = std::tuple<MemberNumbers, uint32_t, uint8_t, Messages>;

  const Scenario& scenario_;
  const size_t count_;
  std::deque<ExploredMember> members_;
  std::vector<MemberSummary> summaries_;  // One for each of members_.
  std::vector<ExploredMessage> messages_;
  std::vector<ExploredHistory> histories_;
  absl::flat_hash_map<ExploredHistory, uint32_t> history_numbers_;
  absl::flat_hash_map<std::string, uint32_t> member_numbers_, message_numbers_;
  absl::flat_hash_map<uint64_t, Transition> transitions_;
  absl::flat_hash_map<Key, std::vector<Messages>> visited_;
  std::deque<World> queue_;
  std::vector<TakenStep> steps_ = {TakenStep()};
  Exploration result_;
};

}  // namespace

Exploration Explore(const Scenario& scenario) { return Explorer(scenario).Run(); }

}  // namespace keyway::raft
