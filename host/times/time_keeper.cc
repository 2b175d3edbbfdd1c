// SPDX-License-Identifier: Apache-2.0
//
// The messages between members consist of varints after their prefix. Readers ignore further bytes.
//
//   query:  "?times" | the sender's clock | time | count | revisions | the revision after which notes are wanted
//   answer: "!times" | the sender's clock | revision | current until | oldest | (earliest | latest) for each revision |
//           count of notes, each: revision | latest, both as the difference from the previous note | latest - earliest
//
// The last field of the query and the notes of the answer are optional.
#include "host/times/time_keeper.h"

#include <algorithm>
#include <cstdlib>
#include <optional>
#include <utility>

#include "kernel/base/coding.h"
#include "keyway/member_queries.h"

namespace keyway::times {
namespace {

constexpr std::string_view kTimesAnswerPrefix = "!times";
constexpr uint64_t kSecondUs = 1'000'000;
// A follower learns of its backlog only from the leader's next appends, so it waits this long before it counts as current.
constexpr uint64_t kSettleUs = 2 * kSecondUs;
constexpr int64_t kJumpUsMin = 2 * kSecondUs;
// A clock that stays behind the newest note for this long is taken to be right.
constexpr uint64_t kSetBackUsMax = 60 * kSecondUs;
constexpr uint64_t kSkewUsMax = kSecondUs;
// No real time or revision is larger, and sums of such numbers cannot overflow.
constexpr uint64_t kNumberMax = uint64_t{1} << 62;

struct MemberAnswer {
  uint64_t clock_us = 0;
  int64_t revision = 0;
  uint64_t current_until_us = 0, oldest_us = 0;
  std::vector<Note> times, notes;
};

uint64_t ReadNumber(Reader* reader) { return std::min(reader->Varint(), kNumberMax); }

std::optional<MemberAnswer> ParseAnswer(std::string_view bytes, size_t revision_count) {
  if (!bytes.starts_with(kTimesAnswerPrefix)) return std::nullopt;
  Reader reader(bytes.substr(kTimesAnswerPrefix.size()));
  MemberAnswer answer;
  answer.clock_us = ReadNumber(&reader);
  answer.revision = static_cast<int64_t>(ReadNumber(&reader));
  answer.current_until_us = ReadNumber(&reader);
  answer.oldest_us = ReadNumber(&reader);
  answer.times.resize(revision_count);
  for (Note& time : answer.times) {
    time.earliest_us = ReadNumber(&reader);
    time.latest_us = ReadNumber(&reader);
  }
  Note note = {};
  const uint64_t note_count = reader.empty() ? 0 : std::min<uint64_t>(reader.Varint(), KW_TIMES_NOTES_MAX);
  while (answer.notes.size() < note_count && reader.ok()) {
    note.revision = static_cast<int64_t>(
        std::min(static_cast<uint64_t>(note.revision) + ReadNumber(&reader), kNumberMax));
    note.latest_us = std::min(note.latest_us + ReadNumber(&reader), kNumberMax);
    note.earliest_us = note.latest_us - std::min(ReadNumber(&reader), note.latest_us);
    answer.notes.push_back(note);
  }
  if (!reader.ok()) return std::nullopt;
  return answer;
}

// Leaves out the members whose clocks disagree with the largest group. In a tie, the first member's clock counts.
// Returns whether that group is a majority of the answers.
bool DropSkewedAnswers(std::vector<MemberAnswer>* answers) {
  const auto agrees = [](const MemberAnswer& answer, uint64_t clock_us) {
    return answer.clock_us <= clock_us + kSkewUsMax && clock_us <= answer.clock_us + kSkewUsMax;
  };
  uint64_t reference_us = 0;
  ptrdiff_t most = 0;
  for (const MemberAnswer& one : *answers) {
    const ptrdiff_t count = std::ranges::count_if(
        *answers, [&](const MemberAnswer& other) { return agrees(other, one.clock_us); });
    if (count > most) reference_us = one.clock_us;
    most = std::max(most, count);
  }
  const size_t dropped =
      std::erase_if(*answers, [&](const MemberAnswer& answer) { return !agrees(answer, reference_us); });
  return answers->size() > dropped;
}

// 0 stands for an unknown time.
uint64_t PickEarlier(uint64_t one_us, uint64_t other_us) {
  return one_us == 0 || other_us == 0 ? one_us + other_us : std::min(one_us, other_us);
}

void TightenNote(const Note& other, Note* note) {
  note->latest_us = PickEarlier(note->latest_us, other.latest_us);
  note->earliest_us = std::min(std::max(note->earliest_us, other.earliest_us), note->latest_us);
}

// Returns one note for each revision at which a member's note ends, with the tightest bounds of all members.
std::vector<Note> MergeNotes(const std::vector<MemberAnswer>& answers) {
  std::vector<std::span<const Note>> unread;
  for (const MemberAnswer& answer : answers) {
    if (!answer.notes.empty()) unread.emplace_back(answer.notes);
  }
  std::vector<Note> merged;
  // A truncated answer has KW_TIMES_NOTES_MAX notes, so the result never reaches beyond it.
  while (!unread.empty() && merged.size() < KW_TIMES_NOTES_MAX) {
    Note note = {.revision = INT64_MAX};
    for (const std::span<const Note> notes : unread) {
      note.revision = std::min(note.revision, notes.front().revision);
      TightenNote(notes.front(), &note);
    }
    for (std::span<const Note>& notes : unread) {
      if (notes.front().revision == note.revision) notes = notes.subspan(1);
    }
    std::erase_if(unread, [](std::span<const Note> notes) { return notes.empty(); });
    merged.push_back(note);
  }
  return merged;
}

std::vector<MemberAnswer> ParseAnswers(const kw_times_request& request,
                                       std::span<const std::string_view> answers) {
  std::vector<MemberAnswer> parsed;
  for (const std::string_view bytes : answers) {
    if (auto answer = ParseAnswer(bytes, request.revision_count)) parsed.push_back(*std::move(answer));
  }
  return parsed;
}

// Drops the notes of an earlier run whose clock was ahead. Notes from the future can also mean that the clock is behind
// now, so their period must fit between the note before them and the present.
void DropNotesOfFastClock(uint64_t now_us, TimeMap* map) {
  constexpr uint64_t kZoneErrorUsMax = kSecondUs * 26 * 3600;
  const uint64_t newest_us = map->newest().latest_us;
  if (newest_us < now_us + kJumpUsMin) return;
  const std::span<const Note> past = map->FindUpToTime(now_us);
  const uint64_t period_us = newest_us - map->notes()[past.size()].latest_us;
  if (past.empty() ? newest_us - now_us <= kZoneErrorUsMax : period_us <= now_us - past.back().latest_us)
    map->DropAfterRevision(past.empty() ? 0 : past.back().revision);
}

}  // namespace

TimeKeeper::TimeKeeper(const SavedNotes& saved, uint64_t tick_ms, Clock* clock, Logger* logger)
    : clock_(clock),
      logger_(logger),
      pause_us_max_(std::max(kSecondUs, 3000 * tick_ms)),
      incarnation_(saved.incarnation) {
  for (const Note& note : saved.notes) map_.Add(note);
  DropNotesOfFastClock(clock_->WallNs() / 1000, &map_);
  saved_revision_ = map_.newest().revision;
  current_until_us_ = map_.newest().earliest_us;
  // A clock that is still behind the newest note has jumped back while the member was down.
  clock_offset_us_ = static_cast<int64_t>(std::max(clock_->WallNs() / 1000, map_.newest().latest_us)) -
                     static_cast<int64_t>(clock_->MonoNs() / 1000);
}

// ---- taking notes ----------------------------------------------------------------------------------------

void TimeKeeper::NoteRevision(int64_t revision) {
  if (has_progress_) Record(revision, clock_->MonoNs() / 1000);
}

void TimeKeeper::NoteProgress(const ApplyProgress& progress) {
  if (progress.incarnation != incarnation_) {  // The store was restored, recovered or emptied.
    DropAfterRevision(0);
    const std::lock_guard lock(mutex_);
    incarnation_ = progress.incarnation;
    has_dropped_ = true;
    changed_.notify_one();
  }
  const uint64_t mono_us = clock_->MonoNs() / 1000;
  // What this iteration has applied is judged by the state at its start.
  Record(progress.revision, mono_us);
  if (progress.is_caught_up) caught_up_us_ = mono_us;
  if (progress.is_leader_remote && progress.confirmed_us != 0 && set_back_since_us_ == 0) {
    current_until_us_ =
        std::max(current_until_us_, progress.confirmed_us + static_cast<uint64_t>(clock_offset_us_));
  }
  if (!progress.has_leader || progress.is_leader_remote || mono_us - progress_us_ > pause_us_max_ ||
      mono_us - caught_up_us_ > pause_us_max_) {
    following_since_us_ = 0;
  } else if (following_since_us_ == 0) {
    following_since_us_ = mono_us;
  }
  has_progress_ = true;
  progress_us_ = mono_us;
  is_leading_ = progress.is_leader && progress.is_caught_up;
  // A leader has every revision, so the store was replaced by an older copy of itself.
  if (is_leading_ && progress.revision < map_.newest().revision) DropAfterRevision(progress.revision);
}

bool TimeKeeper::IsCurrent(uint64_t mono_us) const {
  return is_leading_ || (following_since_us_ != 0 && mono_us - following_since_us_ >= kSettleUs &&
                         mono_us - progress_us_ <= pause_us_max_);
}

void TimeKeeper::Record(int64_t revision, uint64_t mono_us) {
  const uint64_t now_us = ReadClock(mono_us);
  if (set_back_since_us_ != 0) return;
  const Note newest = map_.newest();
  if (!std::exchange(has_gap_, false) && IsCurrent(mono_us)) current_until_us_ = now_us;
  if (revision <= newest.revision) return;
  const std::lock_guard lock(mutex_);
  if (newest.revision <= saved_revision_) changed_.notify_one();
  map_.Add({revision, std::clamp(current_until_us_, newest.earliest_us, now_us), now_us});
}

uint64_t TimeKeeper::ReadClock(uint64_t mono_us) {
  const uint64_t now_us = clock_->WallNs() / 1000;
  const int64_t offset_us = static_cast<int64_t>(now_us) - static_cast<int64_t>(mono_us);
  int64_t jump_us = offset_us - clock_offset_us_;
  // This thread may have been suspended between the two readings.
  if (std::abs(jump_us) >= kJumpUsMin && clock_->MonoNs() / 1000 - mono_us > kSecondUs / 2) {
    jump_us = 0;
  } else {
    clock_offset_us_ = offset_us;
  }
  if (std::abs(jump_us) >= kJumpUsMin) {
    Log(logger_, KW_LOG_WARN, "clock_jumped", {{"by_ms", jump_us / 1000}});
    // The notes between a jump and its correction have wrong times.
    const bool is_undone =
        jump_us_ != 0 && (jump_us < 0) != (jump_us_ < 0) && std::abs(jump_us) > std::abs(jump_us_) / 2;
    if (is_undone) DropAfterRevision(jump_revision_);
    jump_us_ = is_undone ? 0 : jump_us;
    jump_at_us_ = mono_us;
    jump_revision_ = map_.newest().revision;
  }
  if (now_us >= map_.newest().latest_us) {
    set_back_since_us_ = 0;
  } else if (set_back_since_us_ == 0) {
    set_back_since_us_ = mono_us;
    has_gap_ = true;
  } else if (mono_us - set_back_since_us_ > kSetBackUsMax) {
    const std::span<const Note> kept = map_.FindUpToTime(now_us);
    jump_revision_ = kept.empty() ? 0 : kept.back().revision;
    DropAfterRevision(jump_revision_);
    set_back_since_us_ = 0;
  }
  return now_us;
}

void TimeKeeper::DropAfterRevision(int64_t revision) {
  const std::lock_guard lock(mutex_);
  map_.DropAfterRevision(revision);
  has_dropped_ = true;
  changed_.notify_one();
  has_gap_ = true;
  current_until_us_ = map_.newest().earliest_us;
}

SavedNotes TimeKeeper::TakeUnsaved(bool* is_whole) {
  const std::lock_guard lock(mutex_);
  *is_whole = std::exchange(has_dropped_, false) || *is_whole;
  const std::span<const Note> notes = map_.FindAfterRevision(*is_whole ? 0 : saved_revision_);
  saved_revision_ = map_.newest().revision;
  return {incarnation_, {notes.begin(), notes.end()}};
}

void TimeKeeper::WaitForUnsaved(const std::stop_token& stop) {
  std::unique_lock lock(mutex_);
  changed_.wait(lock, stop, [this] { return has_dropped_ || map_.newest().revision > saved_revision_; });
}

// ---- queries ---------------------------------------------------------------------------------------------

std::string TimeKeeper::EncodeQuery(const kw_times_request& request) const {
  std::string query(kTimesQuery);
  PutVarint(&query, clock_->WallNs() / 1000);
  PutVarint(&query, request.time_us);
  PutVarint(&query, request.revision_count);
  for (const int64_t revision : std::span(request.revisions, request.revision_count)) {
    PutVarint(&query, static_cast<uint64_t>(std::max<int64_t>(revision, 0)));
  }
  if (request.after_revision > 0) PutVarint(&query, static_cast<uint64_t>(request.after_revision));
  return query;
}

std::string TimeKeeper::AnswerQuery(std::string_view query) const {
  Reader reader(query.substr(kTimesQuery.size()));
  const uint64_t now_us = clock_->WallNs() / 1000;
  // If this clock is a little behind the sender's, the notes would date revisions too early.
  const uint64_t sent_us = ReadNumber(&reader);
  const uint64_t behind_us = sent_us > now_us && sent_us - now_us <= kSkewUsMax ? sent_us - now_us : 0;
  const auto to_sender = [&](uint64_t time_us) { return time_us == 0 ? 0 : time_us + behind_us; };
  const uint64_t time_us = std::max(ReadNumber(&reader), behind_us) - behind_us;

  const std::span<const Note> notes = map_.notes();
  const size_t known = map_.FindUpToTime(time_us).size();
  uint64_t until_us = current_until_us_;
  if (known < notes.size()) {
    until_us = notes[known].earliest_us;
  } else if (IsCurrent(clock_->MonoNs() / 1000) && !has_gap_) {
    until_us = now_us;
  }
  std::string answer(kTimesAnswerPrefix);
  PutVarint(&answer, now_us);
  PutVarint(&answer, known == 0 ? 0 : static_cast<uint64_t>(notes[known - 1].revision));
  PutVarint(&answer, to_sender(std::min(until_us, time_us)));
  PutVarint(&answer, notes.empty() ? 0 : to_sender(notes.front().latest_us));
  for (uint64_t left = std::min<uint64_t>(reader.Varint(), KW_TIMES_REVISIONS_MAX); left > 0; --left) {
    const auto revision = static_cast<int64_t>(ReadNumber(&reader));
    const std::span<const Note> covering = map_.FindAfterRevision(revision - 1);
    const Note note = revision == 0 || covering.empty() ? Note{} : covering.front();
    PutVarint(&answer, to_sender(note.earliest_us));
    PutVarint(&answer, to_sender(note.latest_us));
  }
  if (reader.empty()) return answer;
  const std::span<const Note> after = map_.FindAfterRevision(static_cast<int64_t>(ReadNumber(&reader)));
  const size_t count = std::min<size_t>(after.size(), KW_TIMES_NOTES_MAX);
  PutVarint(&answer, count);
  Note previous = {};
  for (const Note& note : after.first(count)) {
    PutVarint(&answer, static_cast<uint64_t>(note.revision - previous.revision));
    PutVarint(&answer, to_sender(note.latest_us) - to_sender(previous.latest_us));
    PutVarint(&answer, note.latest_us - note.earliest_us);
    previous = note;
  }
  return answer;
}

bool TimeKeeper::AreAnswersEnough(const kw_times_request& request, std::span<const std::string_view> answers,
                                  size_t quorum) {
  if (request.after_revision <= 0) return false;
  std::vector<MemberAnswer> parsed = ParseAnswers(request, answers);
  return DropSkewedAnswers(&parsed) && parsed.size() >= quorum &&
         std::ranges::all_of(MergeNotes(parsed), [](const Note& note) {
           return note.latest_us - note.earliest_us <= kSkewUsMax;
         });
}

const kw_revision_times* TimeKeeper::MergeAnswers(const kw_times_request& request,
                                                  std::span<const std::string_view> answers,
                                                  Arena* arena) const {
  std::vector<MemberAnswer> parsed = ParseAnswers(request, answers);
  const bool is_alone = parsed.size() == 1;
  const bool has_majority = DropSkewedAnswers(&parsed);
  auto* const merged = arena->New<kw_revision_times>();
  merged->size = sizeof *merged;
  std::vector<Note> entries(request.revision_count);
  for (size_t i = 0; i < entries.size(); ++i) entries[i].revision = request.revisions[i];
  for (const MemberAnswer& answer : parsed) {
    merged->revision = std::max(merged->revision, answer.revision);
    merged->current_until_us = std::max(merged->current_until_us, answer.current_until_us);
    merged->oldest_us = PickEarlier(merged->oldest_us, answer.oldest_us);
    for (size_t i = 0; i < entries.size(); ++i) TightenNote(answer.times[i], &entries[i]);
  }
  if (request.after_revision > 0) entries = MergeNotes(parsed);
  if (!has_majority) {
    merged->current_until_us = 0;
    for (Note& entry : entries) entry.earliest_us = 0;
  }
  const uint64_t mono_us = clock_->MonoNs() / 1000;
  const bool has_jumped = is_alone && jump_us_ != 0 && mono_us - jump_at_us_ <= kSetBackUsMax;
  merged->is_now_uncertain = !has_majority || has_jumped ? 1 : 0;
  merged->now_us = parsed.empty() ? 0 : parsed.front().clock_us;
  // A date that is too late only makes a restore older, but one that is too early lets it include later changes.
  if (has_jumped && jump_us_ < 0) merged->now_us += static_cast<uint64_t>(-jump_us_);
  Note* const copy = arena->NewArray<Note>(entries.size());
  std::ranges::copy(entries, copy);
  merged->entries = copy;
  merged->entry_count = entries.size();
  return merged;
}

}  // namespace keyway::times
