// SPDX-License-Identifier: Apache-2.0
#include "backup/continuous/branches.h"

#include <algorithm>
#include <set>
#include <utility>

#include "backup/continuous/chain_walk.h"
#include "backup/status.h"

namespace keyway::continuous {
namespace {

// Returns the branch's history and its known ancestors.
std::set<uint64_t> ListAncestry(Tree tree, const Branch& branch) {
  std::set<uint64_t> ids = {branch.history};
  for (uint64_t id = branch.parent; id != 0 && ids.insert(id).second;) {
    const auto found = std::ranges::find(tree, id, &Branch::history);
    id = found == tree.end() ? 0 : (*found)->parent;
  }
  for (const Fork& fork : branch.record) ids.insert({fork.id, fork.restored_id});
  ids.erase(0);
  return ids;
}

// Returns the first branch of the history in which the line of `own` was bootstrapped, or null.
const Branch* FindBootstrap(Tree tree, const Branch& own) {
  if (own.record.empty() || own.record.front().kind != ForkKind::kBootstrap) return nullptr;
  const Fork& fork = own.record.front();
  const Branch* first = nullptr;
  for (const Branch* const each : tree) {
    if (each->history == 0 || (each->history != fork.id && each->history != fork.derived_id)) continue;
    if (first == nullptr || each->first.time_ms < first->first.time_ms) first = each;
  }
  return first;
}

// Returns the branch that shows the start of `own`, if all its data was written after a bootstrap that does not descend
// from `other`. Otherwise it returns null.
const Branch* FindStartWithout(Tree tree, const Branch& own, const Branch& other) {
  const bool may_be_ancestor = !other.is_labeled && own.record.size() > 1;
  if (own.record.empty() || own.record.front().kind != ForkKind::kBootstrap || may_be_ancestor ||
      AreRelated(tree, own, other)) {
    return nullptr;
  }
  const Branch* const start = own.record.size() > 1 ? FindBootstrap(tree, own) : nullptr;
  const bool follows_other =
      start != nullptr && other.last.revision > 1 && other.first.time_ms < start->first.time_ms;
  if (follows_other) return start;
  // A restore brings data from elsewhere, unless it has restored a start beside `other`.
  return std::ranges::none_of(own.record, &Fork::is_restore) ? &own : nullptr;
}

bool ReplacesBranch(Tree tree, const Branch& own, const Branch& other) {
  // A clone and a rollback leave the same files, and so do their originals.
  const bool is_sibling_or_descendant = ListAncestry(tree, other).contains(own.history);
  if (is_sibling_or_descendant || !other.EndsBefore(own)) return false;
  // A cluster that began empty is no substitute for the data of another, and neither are its descendants.
  return FindStartWithout(tree, own, other) == nullptr;
}

// Compares a path with the last step of another, and stops once it has passed that step.
class PathComparer final : public StepVisitor {
 public:
  explicit PathComparer(const LastStep& end) : end_(end) {}

  bool BeginStep(const Step& step) override {
    raft_index_ = step.raft_index;
    revision_ = step.revision;
    return true;
  }
  bool AddRecord(const kw_snapshot_record& record) override {
    if (end_.point.revision_hashes.contains(record.revision)) seen_.HashRecord(record);
    return true;
  }
  bool EndStep(const ResumePoint& point) override {
    // The hashes of a chain's first step reach back into the full backup.
    seen_.revision_hashes.insert(point.revision_hashes.begin(), point.revision_hashes.end());
    for (const auto& [revision, hash] : std::exchange(seen_.revision_hashes, {})) {
      const auto other = end_.point.revision_hashes.find(revision);
      differs_ |= other != end_.point.revision_hashes.end() && other->second != hash;
    }
    differs_ |= raft_index_ == end_.step.raft_index && point.state_digest != end_.point.state_digest;
    return !differs_ && revision_ <= end_.step.revision;
  }
  [[nodiscard]] bool differs() const { return differs_; }

 private:
  const LastStep& end_;
  ResumePoint seen_;
  uint64_t raft_index_ = 0;
  int64_t revision_ = 0;
  bool differs_ = false;
};

}  // namespace

void Branch::Extend(Point from, Point to) {
  first.time_ms = std::min(first.time_ms, from.time_ms);
  if (first.revision == 0 || (from.revision != 0 && from.revision < first.revision))
    first.revision = from.revision;
  // A wrong clock may have dated any chain, but within a branch the revisions only rise.
  if (std::pair(to.revision, to.time_ms) > std::pair(last.revision, last.time_ms)) last = to;
}

bool Branch::EndsBefore(const Branch& other) const {
  return std::max(last.time_ms, marked_ms) <= other.first.time_ms;
}

bool AreRelated(Tree tree, const Branch& own, const Branch& other) {
  const std::set<uint64_t> ids = ListAncestry(tree, own);
  return std::ranges::any_of(ListAncestry(tree, other), [&ids](uint64_t id) { return ids.contains(id); });
}

bool BeganEmptyAfter(Tree tree, const Branch& own, const Branch& earlier) {
  // Clients can write before the first full backup. Far more revisions mean that the first chains have expired, so that
  // `own` may be the older branch.
  constexpr int64_t kEarlyRevisionsMax = 1000;
  const Branch* const start = FindStartWithout(tree, own, earlier);
  return start != nullptr && start->first.revision < std::max(earlier.last.revision, kEarlyRevisionsMax) &&
         earlier.last.revision > 1 && earlier.first.time_ms < start->first.time_ms;
}

std::vector<const Branch*> ListRivals(Tree tree, const Branch& own) {
  std::vector<const Branch*> rivals;
  for (const Branch* const other : tree) {
    if (other != &own && !ReplacesBranch(tree, own, *other)) rivals.push_back(other);
  }
  return rivals;
}

absl::StatusOr<bool> Diverges(const SegmentSource& source, const SegmentName& end, const Chain& chain) {
  if (end.revision > chain.end_revision()) return true;
  LastStep last;
  if (const ReadResult read = ReadSegment(source, end, &last); !read.ok()) return ToStatus(read);
  // The hashes of an earlier step cover the revisions that the step with the end's revision does not hold.
  const auto reaching = std::ranges::lower_bound(chain.segments, end.revision, {}, &SegmentName::revision);
  const auto first = static_cast<size_t>(std::max<ptrdiff_t>(reaching - chain.segments.begin() - 1, 0));
  PathComparer comparer(last);
  if (const ReadResult read = WalkChain(source, chain, &comparer, first); !read.ok()) return ToStatus(read);
  return comparer.differs();
}

}  // namespace keyway::continuous
