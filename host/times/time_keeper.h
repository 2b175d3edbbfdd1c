// SPDX-License-Identifier: Apache-2.0
//
// TimeKeeper keeps this member's map between revisions and times, outside the replicated state. It notes when this member
// applies revisions, and answers queries.
//
// That a revision existed when this member applied it is always true. That it did not exist before is true only while the
// member is current: it leads, or it has followed a leader without a pause or a backlog. At other times, a note's earliest
// time is the last moment at which the member was current. The members' answers are combined by taking the tightest bounds.
#pragma once

#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <mutex>
#include <span>
#include <stop_token>
#include <string>
#include <string_view>
#include <vector>

#include "host/times/time_map.h"
#include "kernel/base/clock.h"
#include "kernel/base/log.h"
#include "kernel/base/reply.h"

namespace keyway::times {

struct ApplyProgress {
  uint64_t incarnation = 0;
  int64_t revision = 0;
  bool has_leader = false, is_leader = false;
  // It has applied an entry of this term, and all entries that it knows to be committed.
  bool is_caught_up = false;
  // The link to a leader in another site may hide a backlog, so the member is current only as of `confirmed_us`.
  bool is_leader_remote = false;
  uint64_t confirmed_us = 0;  // See FreshnessProbe. It is a time of the monotonic clock, or 0.
};

// Notes on their way to or from the file.
struct SavedNotes {
  uint64_t incarnation = 0;  // Identifies the store whose history they describe.
  std::vector<Note> notes;
};

// The class belongs to the core thread, except for TakeUnsaved() and WaitForUnsaved(). A mutex guards the writes of what
// those functions read.
class TimeKeeper {
 public:
  // `clock` and `logger` must outlive this object. `tick_ms` is the longest normal pause of the event loop.
  TimeKeeper(const SavedNotes& saved, uint64_t tick_ms, Clock* clock, Logger* logger);

  // Call it when the revision has changed, before any client can know it.
  void NoteRevision(int64_t revision);
  // Call it after each iteration of the event loop.
  void NoteProgress(const ApplyProgress& progress);

  [[nodiscard]] std::string EncodeQuery(const kw_times_request& request) const;
  // Returns this member's answer, which is never empty. `query` may come from another member.
  [[nodiscard]] std::string AnswerQuery(std::string_view query) const;
  // Returns whether a request for notes need not wait for more answers, because `quorum` members agree on the time of day,
  // and their notes are precise. Every backup upload makes such a request, so one silent member must not delay it.
  static bool AreAnswersEnough(const kw_times_request& request, std::span<const std::string_view> answers,
                               size_t quorum);
  // The first answer is this member's. The others may be missing or malformed.
  const kw_revision_times* MergeAnswers(const kw_times_request& request,
                                        std::span<const std::string_view> answers, Arena* arena) const;

  // Returns the notes since the last call. It returns all notes, and sets `*is_whole`, if that is set already or if notes
  // were dropped.
  SavedNotes TakeUnsaved(bool* is_whole);
  // Blocks until notes have been added or dropped since that call, or a stop is requested.
  void WaitForUnsaved(const std::stop_token& stop);

 private:
  // Returns the time of day, after handling any jump of the clock.
  uint64_t ReadClock(uint64_t mono_us);
  void DropAfterRevision(int64_t revision);
  [[nodiscard]] bool IsCurrent(uint64_t mono_us) const;
  void Record(int64_t revision, uint64_t mono_us);

  Clock* const clock_;
  Logger* const logger_;
  const uint64_t pause_us_max_;

  std::mutex mutex_;
  std::condition_variable_any changed_;
  TimeMap map_;
  uint64_t incarnation_;
  int64_t saved_revision_ = 0;
  bool has_dropped_ = false;

  bool has_progress_ = false, is_leading_ = false;
  bool has_gap_ = true;  // Revisions may have been applied without a note.
  // These are times of the monotonic clock. 0 means that the condition does not hold.
  uint64_t progress_us_ = 0, caught_up_us_ = 0, following_since_us_ = 0, set_back_since_us_ = 0;
  uint64_t jump_at_us_ = 0;
  uint64_t current_until_us_ = 0;  // No revision after the newest note's was written before this time of day.
  int64_t clock_offset_us_ = 0;    // The time of day minus the monotonic time.
  int64_t jump_us_ = 0;            // The last jump of the clock, unless it has been undone.
  int64_t jump_revision_ = 0;      // The newest revision that was noted before that jump.
};

}  // namespace keyway::times
