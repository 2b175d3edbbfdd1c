// SPDX-License-Identifier: Apache-2.0
#include "kernel/watch/resume_point.h"

#include <cstddef>
#include <deque>
#include <string_view>

#include "kernel/watch/slice.h"
#include "kernel/watch/watch_registry.h"

namespace keyway::watch {
namespace {

bool IsEventOf(const Watch& watch, const mvcc::Change& change) {
  const uint32_t filter = change.kind == KW_EVENT_PUT ? KW_WATCH_NO_PUT : KW_WATCH_NO_DELETE;
  if ((watch.flags & filter) != 0) return false;
  const Group& group = *watch.group;
  const std::string_view key = mvcc::RecordKey(change.record.view());
  if (group.single) return key == group.start();
  return key >= group.start() && (group.unbounded() || key < group.end());
}

// A revision that has left the memory, or is too large for a quick search, counts as one with an event.
bool MayHaveEventAt(int64_t revision, const Watch& watch, const ChangeSource& source) {
  constexpr int64_t kEmptyRevision = 1;
  constexpr size_t kSearchedChangesMax = 64;
  if (revision <= kEmptyRevision) return false;
  if (revision < source.recent_from()) return true;
  const std::deque<mvcc::Change>& recent = source.recent();
  const size_t first = FirstAfter(recent, {revision - 1, kLastSub});
  for (size_t at = first; at < recent.size() && recent[at].revision.main == revision; ++at) {
    if (at - first == kSearchedChangesMax || IsEventOf(watch, recent[at])) return true;
  }
  return false;
}

}  // namespace

void ResumePoint::MoveInto(int64_t revision, const Watch& watch, const ChangeSource& source) {
  // A progress notification may be recorded after the events that followed it.
  if (!watch.is_redirectable || revision + 1 < revision_) return;
  revision_ = revision;
  may_repeat_ = MayHaveEventAt(revision, watch, source);
}

}  // namespace keyway::watch
