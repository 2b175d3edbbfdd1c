// SPDX-License-Identifier: Apache-2.0
//
// The revision from which etcd's Go client would open a watch again, if its member ended the watch now.
//
// After an event, the client resumes at the next revision. Before the first event of a watch without a start revision, it
// resumes at the revision of the creation, and older clients resume at the revision of a progress notification too. They
// then receive the events of that revision, which are from before the watch or repeated.
#pragma once

#include <cstdint>

#include "kernel/watch/change_source.h"

namespace keyway::watch {

struct Watch;

class ResumePoint {
 public:
  // The client wants the events from `revision` on.
  void MoveBefore(int64_t revision) {
    revision_ = revision;
    may_repeat_ = false;
  }
  // The client was told that `watch` is at `revision`, and wants only later events.
  void MoveInto(int64_t revision, const Watch& watch, const ChangeSource& source);
  [[nodiscard]] bool IsAfter(int64_t revision) const { return revision_ > revision; }
  // Returns whether resuming would neither fail nor deliver an unwanted event.
  [[nodiscard]] bool IsExact(int64_t compact_revision) const {
    return revision_ >= compact_revision && !may_repeat_;
  }

 private:
  int64_t revision_ = 0;
  bool may_repeat_ = false;
};

}  // namespace keyway::watch
