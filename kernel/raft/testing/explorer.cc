// SPDX-License-Identifier: Apache-2.0
//
// One member has few states, and the cluster has their combinations. The search therefore numbers the members' states and
// the messages, runs Raft once for each pair of a state and an input, and combines the numbers.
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
#include "kernel/raft/testing/explored_member.h"
#include "kernel/raft/wire.h"

namespace keyway::raft {
namespace {

// The inputs of a member. The first ones are the kinds of ExploredEvent.
enum : uint8_t { kReceive = ExploredEvent::kCrash + 1, kFinishWrite, kApplyConfiguration };
constexpr const char* kInputNames[] = {"writes for", "proposes the change", "sends heartbeats",
                                       "reads",      "campaigns",           "crashes",
                                       "receives",   "finishes a write",    "applies the change"};

struct Input {
  uint8_t kind;
  uint32_t argument = 0;  // The origin of a write, or the number of a message.
};

using Messages = absl::InlinedVector<uint16_t, 16>;

struct Transition {
  bool is_possible = false;
  uint32_t next = 0;
  Messages messages;
  std::vector<ReadState> reads;
};

struct World {
  std::array<uint32_t, 4> members = {};
  uint8_t used_events = 0;  // One bit for each event.
  uint8_t shown_index = 0;  // The highest index that any member has applied.
  uint8_t read_floor = 0;   // shown_index when the read began.
  bool is_read_done = false;
  std::array<uint8_t, 8> committed_terms = {};  // By index.
  std::array<uint8_t, 8> leaders = {};          // By term.
  Messages appends;                             // Those that keep their order, sorted by link.
  Messages network;                             // All others, sorted by number.
  uint32_t last_step = 0;
};

struct TakenStep {
  uint32_t previous = 0, member = 0;
  Input input = {};
};

class Explorer {
 public:
  explicit Explorer(const Scenario& scenario)
      : scenario_(scenario), count_(scenario.first.voters.size() + scenario.first.learners.size()) {}

  Exploration Run() {
    KW_CHECK(scenario_.events.size() <= 8);
    KW_CHECK(std::ranges::count(scenario_.events, ExploredEvent::kRead, &ExploredEvent::kind) <= 1);
    World world;
    for (NodeId id = 1; id <= count_; ++id) {
      world.members[id - 1] = NumberMember(ExploredMember(id, &scenario_.first, &scenario_.changed));
    }
    Step(1, {ExploredEvent::kElection}, &world);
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
      if (Step(id, {kFinishWrite}, world)) return true;
    }
    const Messages& waiting = world->network.empty() ? world->appends : world->network;
    return !waiting.empty() && Step(messages_[waiting[0]].to, {kReceive, waiting[0]}, world);
  }

  uint32_t NumberMember(const ExploredMember& member) {
    const auto [found, is_new] = member_numbers_.try_emplace(member.Fingerprint(), members_.size());
    if (is_new) members_.push_back(member);
    return found->second;
  }

  uint16_t NumberMessage(Message message) {
    if (message.kind == MessageKind::kAppend) message.hint = 0;  // It only affects the log's retention.
    message.is_commit_durable = false;                           // Raft does not read it.
    std::string bytes;
    EncodeMessage(message, &bytes);
    const auto [found, is_new] = message_numbers_.try_emplace(bytes, messages_.size());
    if (is_new) messages_.push_back(std::move(message));
    KW_CHECK(found->second <= UINT16_MAX);
    return static_cast<uint16_t>(found->second);
  }

  bool Feed(Input input, ExploredMember* member) const {
    switch (input.kind) {
      case ExploredEvent::kWrite:
        return member->Propose(input.argument);
      case ExploredEvent::kChange:
        return member->ProposeConfiguration();
      case ExploredEvent::kHeartbeats:
        return member->SendHeartbeats();
      case ExploredEvent::kRead:
        return member->Read();
      case ExploredEvent::kElection:
        return member->Campaign();
      case ExploredEvent::kCrash:
        return member->Crash();
      case kReceive:
        return member->Receive(messages_[input.argument]);
      case kFinishWrite:
        return member->FinishWrite();
      default:
        return member->ApplyConfiguration();
    }
  }

  // The result is valid until the next call.
  const Transition& FindTransition(uint32_t state, Input input) {
    const auto [found, is_new] =
        transitions_.try_emplace(uint64_t{state} << 32 | input.argument << 8 | input.kind);
    Transition& transition = found->second;
    if (!is_new) return transition;
    ExploredMember member = members_[state];
    transition.is_possible = Feed(input, &member);
    if (!transition.is_possible) return transition;
    Output output = member.TakeOutput();
    transition.next = NumberMember(member);
    for (Message& message : output.messages) transition.messages.push_back(NumberMessage(std::move(message)));
    transition.reads = std::move(output.reads);
    return transition;
  }

  bool IsOrdered(uint32_t message) const {
    return scenario_.keeps_append_order && messages_[message].kind == MessageKind::kAppend;
  }
  std::pair<NodeId, NodeId> GetLink(uint32_t message) const {
    return {messages_[message].from, messages_[message].to};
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
    if (input.kind == kReceive) {
      Messages& waiting = IsOrdered(input.argument) ? world->appends : world->network;
      waiting.erase(std::ranges::find(waiting, input.argument));
    }
    for (const uint16_t message : transition.messages) Send(message, world);
    if (input.kind == ExploredEvent::kRead) world->read_floor = world->shown_index;
    CheckCommits(members_[transition.next].raft(), world);
    for (const ReadState& read : transition.reads) CheckRead(read, world);
    return true;
  }

  void CheckCommits(const Raft& raft, World* world) {
    if (raft.role() == Role::kLeader) {
      const uint8_t before = std::exchange(world->leaders[raft.term()], static_cast<uint8_t>(raft.id()));
      if (before != 0 && before != raft.id()) Fail("a term has two leaders");
    }
    for (uint64_t index = 1; index <= raft.commit_index(); ++index) {
      const auto term = static_cast<uint8_t>(*raft.TermAt(index));
      const uint8_t before = std::exchange(world->committed_terms[index], term);
      if (before != 0 && before != term) Fail("two different entries are committed at one index");
      result_.follower_commits += before == 0 && raft.role() != Role::kLeader;
      result_.later_commits += before == 0 && term > 1;
    }
    world->shown_index = std::max(world->shown_index, static_cast<uint8_t>(raft.applied_index()));
  }

  // Raft::HasApplied() releases a read at its index, or at the first entry of a later term.
  void CheckRead(const ReadState& read, World* world) {
    const uint8_t floor = world->read_floor;
    world->is_read_done = true;
    if (read.failed) return;
    ++result_.confirmed_reads;
    if (read.index < floor || read.term < world->committed_terms[floor]) Fail("a read is stale");
  }

  void Fail(const char* what) { result_.violation = what; }

  std::string DescribeSteps(const TakenStep& step) const {
    if (step.member == 0) return "";
    const auto [kind, argument] = step.input;
    std::string text = absl::StrCat(DescribeSteps(steps_[step.previous]), "\n  member ", step.member, " ",
                                    kInputNames[kind]);
    if (kind == ExploredEvent::kWrite) absl::StrAppend(&text, " ", argument);
    if (kind != kReceive) return text;
    const Message& message = messages_[argument];
    return absl::StrCat(text, " kind ", static_cast<int>(message.kind), " from ", message.from, ", term ",
                        message.term, ", index ", message.index, ", commit ", message.commit);
  }

  // A durable term never falls, so a message of an older term that changes nothing now never will. A reply to it
  // would only name the later term, as the request for a vote does.
  void DropOutdatedMessages(World* world) {
    const auto is_outdated = [&](uint32_t number) {
      const uint32_t state = world->members[messages_[number].to - 1];
      const Raft& raft = members_[state].raft();
      if (messages_[number].term >= raft.term() || !raft.IsTermDurable()) return false;
      return FindTransition(state, {kReceive, number}).next == state;
    };
    for (Messages* waiting : {&world->appends, &world->network}) {
      waiting->erase(std::remove_if(waiting->begin(), waiting->end(), is_outdated), waiting->end());
    }
  }

  // A message need never arrive, so a state adds nothing to a visited one that only has more messages under way.
  bool IsNew(const World& world) {
    auto& networks =
        visited_[std::tuple(world.members, world.used_events, world.shown_index, world.committed_terms,
                            world.leaders, world.read_floor, world.appends)];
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
    if (!result_.violation.empty()) result_.violation += DescribeSteps(step);
    DropOutdatedMessages(&world);
    if (world.is_read_done || !IsNew(world)) return;
    world.last_step = static_cast<uint32_t>(steps_.size());
    steps_.push_back(step);
    queue_.push_back(std::move(world));
  }

  void Visit(const World& world) {
    for (uint32_t event = 0; event < scenario_.events.size(); ++event) TryEvent(world, event);
    for (NodeId id = 1; id <= count_; ++id) {
      Try(world, id, {kFinishWrite});
      Try(world, id, {kApplyConfiguration});
    }
    for (const uint32_t message : world.network) Try(world, messages_[message].to, {kReceive, message});
    for (size_t i = 0; i < world.appends.size(); ++i) {
      const uint32_t message = world.appends[i];
      if (i == 0 || GetLink(world.appends[i - 1]) != GetLink(message))
        Try(world, messages_[message].to, {kReceive, message});
    }
  }

  void TryEvent(const World& world, uint32_t number) {
    const auto [kind, member] = scenario_.events[number];
    const auto bit = static_cast<uint8_t>(1 << number);
    if ((world.used_events & bit) != 0) return;
    for (uint32_t id = 1; id <= count_; ++id) {
      if (member != 0 && member != id) continue;
      if (kind != ExploredEvent::kWrite) {
        Try(world, id, {kind}, bit);
        continue;
      }
      for (NodeId leader = 1; leader <= count_; ++leader) Try(world, leader, {kind, id}, bit);
    }
  }

  using Bytes = std::array<uint8_t, 8>;
  using Key = std::tuple<std::array<uint32_t, 4>, uint8_t, uint8_t, Bytes, Bytes, uint8_t, Messages>;

  const Scenario& scenario_;
  const size_t count_;
  std::deque<ExploredMember> members_;
  std::vector<Message> messages_;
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
