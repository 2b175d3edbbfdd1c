// SPDX-License-Identifier: Apache-2.0
//
// What keyway.log-store/1 promises.
#include <filesystem>
#include <memory>

#include "crash.h"
#include "kv_store_fixture.h"
#include "log.h"
#include "shortest.h"

namespace keyway::validator {
namespace {

class LogStore : public ::testing::Test {
 protected:
  ~LogStore() override { log_.Stop(); }
  const kw_descriptor& plugin() const { return Provider(KW_LOG_STORE); }
  int32_t Open() { return log_.Open(plugin(), directory_); }
  void ExpectBounds(uint64_t first, uint64_t last, uint64_t base_term) {
    EXPECT_EQ(log_.bounds.first, first);
    EXPECT_EQ(log_.bounds.last, last);
    EXPECT_EQ(log_.bounds.base_term, base_term);
  }
  void ExpectState(const kw_hard_state& expected) {
    EXPECT_EQ(log_.state.term, expected.term);
    EXPECT_EQ(log_.state.vote, expected.vote);
    EXPECT_EQ(log_.state.commit, expected.commit);
  }

  std::string directory_ = Scratch() + "/log";
  Log log_;
};

std::vector<Entry> Numbered(uint64_t begin, uint64_t end, uint64_t term) {
  std::vector<Entry> entries;
  for (uint64_t i = begin; i < end; ++i) {
    entries.push_back(
        {term, static_cast<uint32_t>(i % 3), "entry " + std::to_string(i) + std::string(i % 400, '.')});
  }
  return entries;
}

// ---- random use ----------------------------------------------------------------------------------

// Indexes are relative to what is there, so that any part of a sequence makes sense.
struct LogStep {
  enum Kind { kAppend, kTruncate, kReset, kReopen } kind = kAppend;
  std::vector<std::string> ops = {};  // The data of the entries.
  uint64_t back = 0;  // APPEND: replaces so many. TRUNCATE: keeps so many. RESET: so far ahead.

  std::string ToString() const {
    const std::string number = std::to_string(back);
    if (kind == kReopen) return "restart";
    if (kind == kTruncate) return "truncate_prefix, keeping " + number + " entries";
    if (kind == kReset) return "reset to " + number + " past the next index";
    return "append " + std::to_string(ops.size()) + " entries" +
           (back == 0 ? "" : " over the last " + number);
  }
};

// `data_bytes_max`: of a few entries; most are small.
std::vector<LogStep> RandomLogSteps(uint64_t seed, size_t count, size_t data_bytes_max = 9000) {
  std::mt19937_64 random(seed);
  std::vector<LogStep> steps;
  for (size_t i = 0; i < count; ++i) {
    const uint64_t dice = random() % 100;
    if (dice < 6) {
      steps.push_back({LogStep::kTruncate, {}, random() % 20});
    } else if (dice < 8) {
      steps.push_back({LogStep::kReset, {}, random() % 10});
    } else if (dice < 12) {
      steps.push_back({LogStep::kReopen});
    } else {
      LogStep step = {LogStep::kAppend, {}, dice < 25 ? random() % 5 : 0};
      for (uint64_t entry = 1 + random() % 5; entry > 0; --entry) {
        step.ops.emplace_back(random() % (dice == 30 ? data_bytes_max : 300), static_cast<char>('a' + entry));
      }
      steps.push_back(step);
    }
  }
  return steps;
}

// A log and what it should hold: entries behind `base`, of which those from first_kept on are sure to be there.
class LogPlayer {
 public:
  LogPlayer(const kw_descriptor& plugin, std::string directory)
      : plugin_(plugin), directory_(std::move(directory)), code_(log_.Open(plugin_, directory_)) {}

  // What is wrong after it; empty if nothing.
  std::string Do(const LogStep& step) {
    const uint64_t last = base_ + entries_.size();
    if (step.kind == LogStep::kAppend) {
      const uint64_t index = last + 1 - std::min(step.back, last + 1 - first_kept_);
      if (index <= last || state_.term == 0) ++state_.term;
      entries_.resize(index - 1 - base_);
      std::vector<Entry> entries;
      for (const std::string& data : step.ops) entries.push_back({state_.term, 1, data});
      entries_.insert(entries_.end(), entries.begin(), entries.end());
      state_.commit = index - 1;
      if (code_ == KW_OK) code_ = log_.Append(index, entries, &state_);
    } else if (step.kind == LogStep::kTruncate) {
      first_kept_ = std::max(first_kept_, last + 1 - std::min(step.back, last));
      if (code_ == KW_OK) code_ = log_.TruncatePrefix(first_kept_);
    } else if (step.kind == LogStep::kReset) {
      base_ = last + 1 + step.back;
      base_term_ = std::max<uint64_t>(state_.term, 1);
      first_kept_ = base_ + 1;
      entries_.clear();
      if (code_ == KW_OK) code_ = log_.Reset(base_, base_term_);
    } else if (code_ == KW_OK) {
      code_ = log_.Open(plugin_, directory_);
      if (code_ == KW_OK && !IsRecovered()) return "recover() returned wrong bounds or a wrong hard state";
    }
    return code_ == KW_OK ? "" : "code " + std::to_string(code_) + " " + log_.error.text;
  }
  // What it says after it, as text, for a comparison with another log. How much it still has below what was truncated is
  // its own affair.
  std::string Answers() {
    std::string text = "bounds ..." + std::to_string(log_.bounds.last) + ", hard state " +
                       std::to_string(log_.state.term) + " " + std::to_string(log_.state.vote) + " " +
                       std::to_string(log_.state.commit);
    const uint64_t end = base_ + entries_.size() + 1;
    for (const Entry& entry : log_.Read(first_kept_, end)) {
      text += ", " + std::to_string(entry.data.size()) + " bytes of term " + std::to_string(entry.term) +
              " kind " + std::to_string(entry.kind) + " crc " +
              std::to_string(kw_crc32c(0, entry.data.data(), entry.data.size()));
    }
    text += ", then code " + std::to_string(log_.code);
    log_.ReadOnce(end, end + 1, 1);
    return text + ", reading past the end: code " + std::to_string(log_.code);
  }
  std::string Compare() {
    const uint64_t end = base_ + entries_.size() + 1;
    const std::vector<Entry> got = log_.Read(first_kept_, end);
    if (log_.code != KW_OK) return "read returned " + std::to_string(log_.code) + " " + log_.error.text;
    for (size_t i = 0; i < got.size(); ++i) {
      if (got[i] == entries_[first_kept_ + i - base_ - 1]) continue;
      return "entry " + std::to_string(first_kept_ + i) + " differs from the appended entry";
    }
    return "";
  }

 private:
  bool IsRecovered() const {
    const kw_log_bounds& bounds = log_.bounds;
    if (bounds.first <= base_ || bounds.first > first_kept_ || bounds.last != base_ + entries_.size())
      return false;
    const uint64_t base_term =
        bounds.first == base_ + 1 ? base_term_ : entries_[bounds.first - base_ - 2].term;
    return bounds.base_term == base_term && log_.state.term == state_.term &&
           log_.state.commit == state_.commit;
  }

  const kw_descriptor& plugin_;
  const std::string directory_;
  Log log_;
  int32_t code_;
  uint64_t base_ = 0, base_term_ = 0, first_kept_ = 1;
  kw_hard_state state_ = {0, 0, 0};
  std::vector<Entry> entries_;
};

// Completions are seen by the checking host.
PROMISE(LogStore, KeepsTheContract,
        "abi.h: the rules for threads, lifetimes, result codes and errors (see RULES.md)") {
  const kw_descriptor& checked = CheckedProvider(KW_LOG_STORE);
  ASSERT_EQ(log_.Open(checked, directory_), KW_OK) << log_.error.text;
  std::deque<Log::Appending> together(100);
  uint64_t next = 0;
  for (Log::Appending& append : together) {
    ++next;
    log_.Begin(&append, next, {{1, 1, std::string(next, 't')}}, nullptr);
  }
  for (Log::Appending& append : together) EXPECT_EQ(append.Wait(), KW_OK);
  log_.Stop();

  LogPlayer player(checked, directory_ + "-random");
  for (const LogStep& step : RandomLogSteps(static_cast<uint64_t>(flags.seed), 100)) {
    player.Do(step);
    player.Compare();
  }
}

// ---- one promise at a time ---------------------------------------------------------------------------

PROMISE(LogStore, BeginsEmpty, "recover: a new log returns {0,0,0} and {1,0,0}") {
  ASSERT_EQ(Open(), KW_OK) << log_.error.text;
  ExpectBounds(1, 0, 0);
  ExpectState({0, 0, 0});
}

PROMISE(LogStore, ReadsWhatWasAppended,
        "read: returns at least one entry of [begin, end), and more only within bytes_max") {
  ASSERT_EQ(Open(), KW_OK) << log_.error.text;
  const std::vector<Entry> entries = Numbered(1, 301, 1);
  ASSERT_EQ(log_.Append(1, entries), KW_OK);

  EXPECT_TRUE(log_.Read(1, 301) == entries) << log_.error.text;
  EXPECT_EQ(log_.ReadOnce(300, 301, 0).size(), 1u) << "the first entry must be returned, whatever its size";
  size_t bytes = 0;
  for (const Entry& entry : log_.ReadOnce(100, 301, 5000)) bytes += entry.data.size();
  EXPECT_LE(bytes, 5000u);
  log_.ReadOnce(301, 302, 5000);
  EXPECT_EQ(log_.code, KW_OUT_OF_RANGE) << "above the last entry";
}

PROMISE(LogStore, ReplacesFromTheFirstIndexGiven,
        "append: drops stored entries with index >= entries[0].index") {
  ASSERT_EQ(Open(), KW_OK) << log_.error.text;
  ASSERT_EQ(log_.Append(1, Numbered(1, 21, 1)), KW_OK);
  ASSERT_EQ(log_.Append(11, Numbered(100, 103, 2)), KW_OK);
  for (const bool is_reopened : {false, true}) {
    if (is_reopened) {
      ASSERT_EQ(Open(), KW_OK) << log_.error.text;
      ExpectBounds(1, 13, 0);
    }
    EXPECT_TRUE(log_.Read(1, 11) == Numbered(1, 11, 1)) << log_.error.text;
    EXPECT_TRUE(log_.Read(11, 14) == Numbered(100, 103, 2)) << log_.error.text;
    log_.ReadOnce(14, 15, 100);
    EXPECT_EQ(log_.code, KW_OUT_OF_RANGE) << "entry 14 was dropped";
  }
}

// A member that forgets its vote votes again in the same term, and there are two leaders.
PROMISE(LogStore, KeepsTheHardState, "append: stores *hard_state unless NULL, also without entries") {
  ASSERT_EQ(Open(), KW_OK) << log_.error.text;
  uint64_t next = 1;
  for (const bool has_entries : {false, true}) {
    const uint64_t term = has_entries ? 4 : 3;
    const kw_hard_state states[] = {{term, 0, 0}, {term, 7, 0}, {term, 7, has_entries ? 3u : 0u}};
    for (const kw_hard_state& state : states) {
      const uint64_t end = next + (has_entries ? 3 : 0);
      ASSERT_EQ(log_.Append(next, Numbered(next, end, term), &state), KW_OK);
      next = end;
      ASSERT_EQ(Open(), KW_OK) << log_.error.text;
      ExpectState(state);
      if (HasFailure()) return;
    }
  }
  ASSERT_EQ(log_.Append(next, Numbered(next, next + 1, 4)), KW_OK);
  ASSERT_EQ(Open(), KW_OK) << log_.error.text;
  EXPECT_EQ(log_.state.vote, 7u) << "an append without a hard state must keep the stored one";
}

// What is sent to a slow member is read long before it is on its way.
PROMISE(LogStore, KeepsTheEntriesOfABatchUntilItsRelease,
        "kw_log_batch.entries [release]: stay valid until release, even if the log changes") {
  ASSERT_EQ(Open(), KW_OK) << log_.error.text;
  const auto filled = [](char letter) { return std::vector<Entry>(20, {1, 1, std::string(500, letter)}); };
  ASSERT_EQ(log_.Append(1, filled('a')), KW_OK);
  kw_log_batch* batch = nullptr;
  ASSERT_EQ(log_.table.read(log_.plugin(), 1, 21, 1 << 20, &batch, &log_.error), KW_OK) << log_.error.text;

  EXPECT_EQ(log_.Append(11, filled('b')), KW_OK);
  EXPECT_EQ(log_.TruncatePrefix(25), KW_OK);
  EXPECT_EQ(log_.Reset(5000, 1), KW_OK);
  EXPECT_EQ(log_.Append(5001, filled('c')), KW_OK);

  EXPECT_EQ(batch->entry_count, 20u);
  for (size_t i = 0; i < batch->entry_count; ++i) {
    ASSERT_EQ(batch->entries[i].index, i + 1);
    ASSERT_TRUE(View(batch->entries[i].data) == std::string(500, 'a'))
        << "entry " << i + 1 << " of an unreleased batch changed when the log was overwritten";
  }
  batch->release(batch);
}

PROMISE(LogStore, KeepsWhatIsBehindATruncatedPrefix,
        "truncate_prefix: only entries below first_kept may be dropped") {
  ASSERT_EQ(Open(), KW_OK) << log_.error.text;
  ASSERT_EQ(log_.Append(1, Numbered(1, 1001, 5)), KW_OK);
  ASSERT_EQ(log_.TruncatePrefix(500), KW_OK);
  EXPECT_TRUE(log_.Read(500, 1001) == Numbered(500, 1001, 5)) << log_.error.text;
  ASSERT_EQ(Open(), KW_OK) << log_.error.text;
  EXPECT_LE(log_.bounds.first, 500u);
  EXPECT_EQ(log_.bounds.last, 1000u);
  EXPECT_EQ(log_.bounds.base_term, log_.bounds.first == 1 ? 0u : 5u);
}

PROMISE(LogStore, IsEmptyBehindItsBaseAfterAReset, "reset: first = base_index + 1; the hard state stays") {
  ASSERT_EQ(Open(), KW_OK) << log_.error.text;
  const kw_hard_state state = {6, 2, 5};
  ASSERT_EQ(log_.Append(1, Numbered(1, 11, 6), &state), KW_OK);
  ASSERT_EQ(log_.Reset(5000, 6), KW_OK);
  ASSERT_EQ(Open(), KW_OK) << log_.error.text;
  ExpectBounds(5001, 5000, 6);
  ExpectState(state);
  ASSERT_EQ(log_.Append(5001, Numbered(5001, 5003, 7)), KW_OK);
  EXPECT_TRUE(log_.Read(5001, 5003) == Numbered(5001, 5003, 7)) << log_.error.text;
}

PROMISE(LogStore, BehavesLikeAList, "keyway.log-store/1: random operations give the same results as a list") {
  for (uint64_t i = 0; i < 3; ++i) {
    const std::string fault =
        ShortestFault<LogStep>(RandomLogSteps(static_cast<uint64_t>(flags.seed) + i, 200),
                               [&](const std::vector<LogStep>& steps) -> std::string {
                                 std::filesystem::remove_all(directory_);
                                 LogPlayer player(plugin(), directory_);
                                 for (const LogStep& step : steps) {
                                   std::string wrong = player.Do(step);
                                   if (wrong.empty()) wrong = player.Compare();
                                   if (!wrong.empty()) return wrong;
                                 }
                                 return "";
                               });
    if (!fault.empty()) FAIL() << fault;
  }
}

// Of two answers, which are lists; empty if there is none.
std::string DifferenceOf(const std::string& own, const std::string& shipped) {
  if (own == shipped) return "";
  const auto at = std::mismatch(own.begin(), own.end(), shipped.begin(), shipped.end()).first - own.begin();
  const size_t comma = own.rfind(", ", static_cast<size_t>(at)),
               begin = comma == std::string::npos ? 0 : comma + 2;
  return "the plugin returned \"" + own.substr(begin, 80) + "\", but log-segmented returned \"" +
         shipped.substr(begin, 80) + "\"";
}

PROMISE(LogStore, AnswersAsTheShippedLog, "the same operations give the same results as with log-segmented") {
  if (InAChild([] { return MaybeShipped("log-segmented") == nullptr ? "" : "found"; }).empty())
    GTEST_SKIP() << "log-segmented.so is not in " << flags.plugins << " (--plugins DIRECTORY)";
  const std::string fault =
      ShortestFault<LogStep>(RandomLogSteps(static_cast<uint64_t>(flags.seed), 200, 200'000),
                             [&](const std::vector<LogStep>& steps) -> std::string {
                               for (const char* const end : {"", "-shipped"})
                                 std::filesystem::remove_all(directory_ + end);
                               LogPlayer own(plugin(), directory_),
                                   other(*MaybeShipped("log-segmented"), directory_ + "-shipped");
                               for (const LogStep& step : steps) {
                                 const std::string wrong = DifferenceOf(own.Do(step) + own.Answers(),
                                                                        other.Do(step) + other.Answers());
                                 if (!wrong.empty()) return wrong;
                               }
                               return "";
                             });
  if (!fault.empty()) FAIL() << fault;
}

// ---- crashes -------------------------------------------------------------------------------------------

class LogStoreCrash : public LogStore {
 protected:
  static std::string Write(const kw_descriptor& plugin, const std::string& directory,
                           const std::function<void(uint64_t)>& tell) {
    Log log;
    if (log.Open(plugin, directory) != KW_OK) return log.error.text;
    for (uint64_t next = log.bounds.last + 1;;) {
      const uint64_t end = next + 1 + next % 4;
      const kw_hard_state state = {1, end - 1, end - 1};
      if (log.Append(next, Numbered(next, end, 1), &state) != KW_OK) return "append() failed";
      next = end;
      tell(next - 1);
      if (next % 50 == 0 && log.TruncatePrefix(next - 40) != KW_OK) return "truncate_prefix() failed";
    }
  }
  void CheckRecovery(uint64_t durable) {
    ASSERT_EQ(Open(), KW_OK) << "after the crash: " << log_.error.text;
    const uint64_t last = log_.bounds.last;
    ASSERT_GE(last, durable) << "append() had completed for entry " << durable
                             << ", but the last recovered entry is " << last;
    ASSERT_GE(log_.state.vote, durable) << "the hard state is older than entry " << durable;
    const uint64_t first = std::max(log_.bounds.first, last < 30 ? 1 : last - 30);
    ASSERT_TRUE(log_.Read(first, last + 1) == Numbered(first, last + 1, 1)) << log_.error.text;
  }
  void CrashOften(End end, int rounds) {
    if (end == End::kPowerCut && !kHasIoHooks)
      GTEST_SKIP() << "a sanitizer build cannot simulate a power cut";
    std::mt19937_64 random(static_cast<uint64_t>(flags.seed));
    uint64_t last = 0;
    for (int round = 0; round < rounds; ++round) {
      const uint64_t durable = RunUntilCrash(end, directory_, last, 100, &random, [&](const auto& tell) {
        return Write(plugin(), directory_, tell);
      });
      if (HasFailure()) return;
      const std::string found = InAChild([&] {
        CheckRecovery(durable);
        log_.Stop();
        return HasFailure() ? "the recovery failed" : std::to_string(log_.bounds.last);
      });
      if (found.empty() || found.find_first_not_of("0123456789") != std::string::npos) FAIL() << found;
      last = std::stoull(found);
    }
  }
};

PROMISE(LogStoreCrash, KeepsWhatItCompletedOverAKill,
        "append: completes only when the entries and the hard state are durable") {
  CrashOften(End::kKill, 12);
}

PROMISE(LogStoreCrash, KeepsWhatItCompletedOverAPowerCut,
        "append: completes only when the entries and the hard state are durable") {
  CrashOften(End::kPowerCut, 8);
}

}  // namespace
}  // namespace keyway::validator
