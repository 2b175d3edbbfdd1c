// SPDX-License-Identifier: Apache-2.0
//
// What a leader remembers, within its term, of the proposals that one other member has forwarded: which
// came, and which it has given up because that member asked for them and they had not come.
#pragma once

#include <cstdint>
#include <iterator>
#include <map>
#include <set>

namespace keyway::core {

class ForwardedIds {
 public:
  // Whether it came, or was given up.
  bool Knows(uint64_t id) const { return Came(id) || given_up_.contains(id); }
  bool Came(uint64_t id) const {
    auto after = runs_.upper_bound(id);
    return after != runs_.begin() && id <= std::prev(after)->second;
  }
  void Take(uint64_t id) {
    auto after = runs_.upper_bound(id);
    if (after != runs_.begin()) {
      auto before = std::prev(after);
      if (id <= before->second) return;
      // Each proposal that is refused or never sent leaves a gap, and a client can see to that. When there are too many,
      // those of a new one count as if they had come: who still waits for one hears that its outcome is not known.
      const uint64_t step_max = runs_.size() < kRunsMax ? 1 : kRunsMax;
      if (id - before->second <= step_max) {
        before->second = id;
        if (after != runs_.end() && after->first == id + 1) {
          before->second = after->second;
          runs_.erase(after);
        }
        return;
      }
    }
    uint64_t last = id;
    if (after != runs_.end() && after->first == id + 1) {
      last = after->second;
      runs_.erase(after);
    }
    runs_[id] = last;
  }
  // Whether it came; if not, it is refused should it still come. Yes as well if nothing more can be kept: nobody
  // proposes it again then, and who waits for it hears that its outcome is not known.
  bool CameOrGiveUp(uint64_t id) {
    if (Came(id) || IsFull()) return true;
    given_up_.insert(id);
    return false;
  }
  // More than a member that counts its proposals, and loses some now and then, comes to in a term.
  bool IsFull() const { return runs_.size() + given_up_.size() >= kKeptMax; }
  size_t run_count() const { return runs_.size(); }

 private:
  static constexpr size_t kKeptMax = 1 << 20;
  static constexpr size_t kRunsMax = kKeptMax / 2;

  std::map<uint64_t, uint64_t> runs_;  // First to last: ids ascend, so there are few.
  std::set<uint64_t> given_up_;
};

}  // namespace keyway::core
