// SPDX-License-Identifier: Apache-2.0
//
// Random walks. Each seed leaves out about half of the kinds of event, because an event that is always present can mask a
// bug: frequent crashes, for example, end every term before a second membership change.
#include <algorithm>
#include <array>
#include <initializer_list>
#include <ostream>
#include <random>
#include <utility>
#include <vector>

#include "absl/container/inlined_vector.h"
#include "kernel/raft/testing/explored_member.h"
#include "kernel/raft/testing/explorer.h"

namespace keyway::raft {
namespace {

constexpr size_t kTurnsPerWalk = 600;
constexpr size_t kCalmTurnsPerMember = 6;  // The first election has about this many turns without faults.
constexpr size_t kWalkEntriesMax = 31;     // A longer log makes each step slower, and adds no new situations.
constexpr size_t kWalkMessagesMax = 60;

class Walker {
 public:
  Walker(uint64_t seed, Exploration* total, std::ostream* trace)
      : random_(seed), total_(total), trace_(trace) {}

  void Run() {
    ChooseCluster();
    ChooseEvents();
    if (trace_ != nullptr) TraceCluster();
    history_ = ExploredHistory(cluster_.first_checked_term());
    members_.reserve(cluster_.size());
    for (NodeId id = 1; id <= cluster_.size(); ++id) {
      summaries_[id - 1] = members_.emplace_back(id, &cluster_).Summarize();
      summary_pointers_.push_back(&summaries_[id - 1]);
    }
    TakeStep(1, {StepKind::kElection});
    for (size_t turn = 0; turn < kTurnsPerWalk && !is_over_; ++turn) {
      const bool is_calm = turn < kCalmTurnsPerMember * cluster_.size();
      if (!is_calm && OneIn(rarity_.fault_change)) ChangeFaults();
      const bool has_worked = (is_calm || !OneIn(rarity_.event)) && ContinueWork(is_calm);
      if (!has_worked && !is_calm) FireEvent();
    }
  }

 private:
  // Each of these happens once in this many opportunities.
  struct Rarities {
    size_t event, fault_change, loss, duplicate, reordering, apply;
  };

  size_t Draw(size_t bound) { return random_() % bound; }
  bool OneIn(size_t count) { return Draw(count) == 0; }
  size_t DrawFrom(std::initializer_list<size_t> values) { return values.begin()[Draw(values.size())]; }
  NodeId DrawMember() { return 1 + Draw(cluster_.size()); }

  // Returns any member if there is no leader. A deposed leader that still believes in its term counts.
  NodeId DrawLeader() {
    absl::InlinedVector<NodeId, kExploredMembersMax> leaders;
    for (const MemberSummary* member : summary_pointers_) {
      if (member->is_leader) leaders.push_back(member->id);
    }
    return leaders.empty() ? DrawMember() : leaders[Draw(leaders.size())];
  }

  void ChooseCluster() {
    cluster_.has_standby_site = OneIn(8);
    if (cluster_.has_standby_site) {
      cluster_.first = {{1}, {2, 3, 4}};
      cluster_.spare_count = DrawFrom({0, 0, 1});
    } else {
      const size_t voters = DrawFrom({1, 1, 2, 2, 3, 3, 3, 3, 3, 4, 5});
      const size_t learners =
          std::min(voters == 1 ? 1 : DrawFrom({0, 0, 1, 2}), kExploredMembersMax - voters);
      cluster_.first = {};
      for (NodeId id = 1; id <= voters + learners; ++id) {
        (id <= voters ? cluster_.first.voters : cluster_.first.learners).push_back(id);
      }
      cluster_.spare_count = std::min(DrawFrom({0, 0, 0, 1}), kExploredMembersMax - cluster_.size());
    }
    for (NodeId id = 1; id <= cluster_.size(); ++id) {
      if (OneIn(3)) cluster_.instant_disks.push_back(id);
      if (OneIn(3)) cluster_.late_appliers.push_back(id);
    }
    cluster_.splits_appends = OneIn(2);
  }

  void ChooseEvents() {
    using enum StepKind;
    events_ = {kWrite};
    if (cluster_.has_standby_site) events_.insert(events_.end(), 4, kTakeover);
    for (size_t number = 0; IsEvent(static_cast<StepKind>(number)); ++number) {
      const auto kind = static_cast<StepKind>(number);
      if (!cluster_.has_standby_site && (kind == kTakeover || kind == kCancelTakeover)) continue;
      const bool is_basic = kind == kWrite || kind == kElection || kind == kRead || kind == kHeartbeats;
      if (OneIn(is_basic ? 8 : 2)) continue;
      // Most membership changes are refused, so they are tried more often.
      const bool is_change = kind == kMakeVoter || kind == kMakeLearner || kind == kRemove;
      events_.insert(events_.end(), DrawFrom({1, 1, 2, 4}) * (is_basic || is_change ? 2 : 1), kind);
    }
    rarity_ = {.event = DrawFrom({2, 4, 8, 16}),
               .fault_change = DrawFrom({10, 25, 60}),
               .loss = DrawFrom({5, 20, 1000}),
               .duplicate = DrawFrom({10, 1000}),
               .reordering = DrawFrom({1, 4, 20}),
               .apply = DrawFrom({1, 1, 4, 16})};
  }

  bool IsBlocked(const ExploredMessage& sent) const { return blocked_[sent.message.from][sent.message.to]; }

  // Replaces the partition and the stalls. Blocked messages are lost, or arrive very late.
  void ChangeFaults() {
    if (OneIn(2)) std::erase_if(network_, [this](const ExploredMessage& sent) { return IsBlocked(sent); });
    MemberSet isolated;
    if (OneIn(3)) isolated.set(DrawLeader());
    if (OneIn(3)) isolated.set(DrawMember());
    const bool has_one_way_cuts = OneIn(6);
    for (NodeId id = 1; id <= cluster_.size(); ++id) {
      blocked_[id] = isolated[id] ? ~isolated : isolated;
      if (has_one_way_cuts && OneIn(2)) blocked_[id].set(DrawMember());
    }
    stalled_disks_.reset();
    stalled_applies_.reset();
    if (OneIn(2)) stalled_disks_.set(DrawMember());
    if (OneIn(2)) stalled_applies_.set(DrawMember()).set(DrawMember());
  }

  void FireEvent() {
    const StepKind kind = events_[Draw(events_.size())];
    const bool prefers_leader = NeedsLeader(kind) || (kind == StepKind::kRead && OneIn(2));
    const NodeId id = prefers_leader ? DrawLeader() : DrawMember();
    uint64_t argument = TakesMember(kind) ? DrawMember() : 0;
    if (kind == StepKind::kRead) argument = history_.next_read_context();
    TakeStep(id, {kind, argument});
  }

  // Takes a step that is no event. Returns false if there is none.
  bool ContinueWork(bool is_calm) {
    absl::InlinedVector<std::pair<NodeId, StepKind>, 3 * kExploredMembersMax> work;
    for (NodeId id = 1; id <= cluster_.size(); ++id) {
      const ExploredMember& member = members_[id - 1];
      if (member.has_unfinished_write() && !stalled_disks_[id]) work.emplace_back(id, StepKind::kFinishWrite);
      if (member.can_apply() && !stalled_applies_[id] && OneIn(rarity_.apply)) {
        work.emplace_back(id, StepKind::kApply);
      }
      if (member.is_holding_output() && OneIn(3)) work.emplace_back(id, StepKind::kTakeOutput);
    }
    deliverable_.clear();
    for (size_t at = 0; at < network_.size(); ++at) {
      if (!IsBlocked(network_[at])) deliverable_.push_back(at);
    }
    // The limit keeps a full network from starving the disks.
    const size_t choices = work.size() + std::min<size_t>(deliverable_.size(), 4);
    if (choices == 0) return false;
    if (const size_t choice = Draw(choices); choice < work.size()) {
      TakeStep(work[choice].first, {work[choice].second});
    } else {
      DeliverMessage(is_calm);
    }
    return true;
  }

  void DeliverMessage(bool is_calm) {
    const size_t at = deliverable_[OneIn(rarity_.reordering) ? Draw(deliverable_.size()) : 0];
    const ExploredMessage received = network_[at];
    if (!OneIn(rarity_.duplicate)) network_.erase(network_.begin() + static_cast<ptrdiff_t>(at));
    if (is_calm || !OneIn(rarity_.loss)) TakeStep(received.message.to, {StepKind::kReceive, 0, &received});
  }

  void TakeStep(NodeId id, const ExploredStep& step) {
    output_.messages.clear();
    output_.reads.clear();
    if (!members_[id - 1].TakeStep(step, &output_)) return;
    ++total_->states;
    for (ExploredMessage& sent : output_.messages) network_.push_back(std::move(sent));
    if (network_.size() > kWalkMessagesMax) network_.erase(network_.begin(), network_.begin() + 10);
    const MemberSummary& member = summaries_[id - 1] = members_[id - 1].Summarize();
    if (trace_ != nullptr) TraceStep(step, member);
    Violation violation = history_.RecordStep(step.kind, member, output_.reads, &total_->coverage);
    if (violation == Violation::kNone) violation = history_.FindDanger(summary_pointers_);
    if (violation != Violation::kNone) total_->violation = DescribeViolation(violation);
    is_over_ = violation != Violation::kNone || member.memory.end().second >= kWalkEntriesMax;
  }

  void TraceCluster() const {
    const auto trace_members = [this](const char* name, const std::vector<NodeId>& ids) {
      *trace_ << "; " << name << ":";
      for (const NodeId id : ids) *trace_ << " " << id;
    };
    *trace_ << cluster_.size() << " members";
    trace_members("voters", cluster_.first.voters);
    trace_members(cluster_.has_standby_site ? "standby site" : "learners", cluster_.first.learners);
    trace_members("instant disks", cluster_.instant_disks);
    trace_members("late appliers", cluster_.late_appliers);
    *trace_ << "\n";
  }

  void TraceStep(const ExploredStep& step, const MemberSummary& member) const {
    *trace_ << DescribeStep(member.id, step) << " -> " << (member.is_leader ? "leader in term " : "term ")
            << DescribeTerm(member.term) << ", commit " << member.commit_index << ", applied "
            << member.applied_index << ", stored " << member.disk.end().second << ", log";
    for (size_t index = 1; index < member.memory.terms.size(); ++index) {
      *trace_ << " " << DescribeTerm(member.memory.terms[index]);
    }
    *trace_ << "\n";
  }

  std::mt19937_64 random_;
  Exploration* const total_;
  std::ostream* const trace_;
  ExploredCluster cluster_;
  std::vector<StepKind> events_;  // A frequent kind is listed several times.
  Rarities rarity_ = {};

  std::vector<ExploredMember> members_;
  std::array<MemberSummary, kExploredMembersMax> summaries_;
  std::vector<const MemberSummary*> summary_pointers_;
  ExploredHistory history_;
  std::vector<ExploredMessage> network_;                    // In the order of sending.
  std::array<MemberSet, kExploredMembersMax + 1> blocked_;  // The receivers that each sender cannot reach.
  MemberSet stalled_disks_, stalled_applies_;
  bool is_over_ = false;

  // These buffers only save allocations.
  std::vector<size_t> deliverable_;
  StepOutput output_;
};

}  // namespace

void Walk(uint64_t seed, Exploration* total, std::ostream* trace) { Walker(seed, total, trace).Run(); }

}  // namespace keyway::raft
