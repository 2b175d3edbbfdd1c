// SPDX-License-Identifier: Apache-2.0
#include "recorder.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cmath>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <random>
#include <string>
#include <vector>

#include "events.h"
#include "keyway/files.hpp"

namespace keyway::flight_recorder {
namespace {

using keywayrecord::Answer;
using keywayrecord::Entry;
using Texts = std::vector<std::string>;

constexpr int64_t kNoonMs = 1'798'632'000'000, kHourMs = 3'600'000;

size_t FindSeries(std::string_view name) {
  return static_cast<size_t>(std::ranges::find(kSeries, name, &Series::name) - kSeries.begin());
}

Entry MakeFigures(int64_t time_ms, int64_t recorded_ms, float value) {
  Entry entry;
  entry.set_time_ms(time_ms);
  entry.set_duration_ms(2000);
  entry.set_recorded_ms(recorded_ms);
  for (size_t i = 0; i < kSeries.size(); ++i) entry.add_figures(value);
  return entry;
}

Entry MakeEvent(int64_t time_ms, std::string_view name, std::vector<kw_field> fields = {}) {
  Entry entry;
  entry.set_time_ms(time_ms);
  *entry.mutable_event() = SelectEvent(KW_LOG_INFO, name, fields, false).value();
  return entry;
}

keywayrecord::Query MakeQuery(int64_t since_ms, int64_t until_ms, int64_t step_ms = 0,
                              bool wants_usage = false) {
  keywayrecord::Query query;
  query.set_since_ms(since_ms);
  query.set_until_ms(until_ms);
  query.set_step_ms(step_ms);
  query.set_wants_usage(wants_usage);
  return query;
}

std::vector<float> GetValues(const Answer& answer, std::string_view name) {
  for (const Answer::Series& series : answer.series()) {
    if (series.name() == name) return {series.values().begin(), series.values().end()};
  }
  return {};
}

Texts ListTexts(const Answer& answer) {
  Texts texts;
  for (const auto& event : answer.events()) texts.push_back(event.text());
  return texts;
}

TEST(TimelineTest, KeepsADayWithItsPeaksAndForgetsTheRest) {
  Timeline timeline;
  constexpr int64_t kEndMs = 26 * kHourMs, kPeakMs = (5 * kHourMs) + 10'000;
  for (int64_t at_ms = 2000; at_ms <= kEndMs; at_ms += 2000) {
    timeline.Add(MakeFigures(kNoonMs + at_ms, at_ms, at_ms == kPeakMs ? 1801.0F : 1.0F));
    if (at_ms % kHourMs == 0) timeline.Thin();
  }
  const Answer answer = timeline.Answer(MakeQuery(kNoonMs, kNoonMs + kEndMs, kHourMs), true);
  const std::vector<float> rates = GetValues(answer, "requests_per_second");
  ASSERT_EQ(rates.size(), 26U);
  EXPECT_TRUE(std::isnan(rates[0]));
  EXPECT_FLOAT_EQ(rates[2], 1);
  EXPECT_NEAR(rates[5], 2, 0.1);
  EXPECT_FLOAT_EQ(rates[25], 1);
  EXPECT_FLOAT_EQ(GetValues(answer, "memory_bytes")[5], 1801);
  EXPECT_LT(timeline.bytes(), 1U << 20);
}

TEST(TimelineTest, ARestartStaysAGapAndASteppedClockDropsNothing) {
  Timeline timeline;
  timeline.Add(MakeFigures(kNoonMs + 2000, 2000, 1));
  timeline.Add(MakeFigures(kNoonMs + 8000, 4000, 2));
  timeline.Add(MakeFigures(kNoonMs + (9000 * kHourMs), 6000, 3));
  timeline.Add(MakeFigures(kNoonMs - 2000, 3 * kHourMs, 4));
  timeline.Thin();
  const std::vector<float> values =
      GetValues(timeline.Answer(MakeQuery(kNoonMs - 4000, kNoonMs + 8000, 2000), true), "watches");
  ASSERT_EQ(values.size(), 6U);
  EXPECT_EQ(values[0], 4);
  EXPECT_EQ(values[2], 1);
  EXPECT_TRUE(std::isnan(values[3]) && std::isnan(values[4]));
  EXPECT_EQ(values[5], 2);
}

TEST(TimelineTest, AFloodStaysVisibleAmongChangingClientsWithinTheSizeLimit) {
  Timeline timeline;
  std::minstd_rand random(1);
  for (int64_t at_ms = 60'000; at_ms <= 23 * kHourMs; at_ms += 60'000) {
    Texts names(12);
    std::vector<kw_usage> rows;
    for (std::string& name : names) {
      name = std::to_string(random()) + std::string(300, 'x');
      rows.push_back({1 + static_cast<uint32_t>(rows.size() % 3), 0, Slice(name), {}});
      for (uint64_t& figure : rows.back().figures) figure = random() % 100;
    }
    if (at_ms == kHourMs) rows.push_back({KW_USAGE_OF_USER, 0, Slice("flood"), {30'000}});
    Entry entry = MakeUsageEntry(kNoonMs + at_ms, 3000, rows);
    entry.set_recorded_ms(at_ms);
    timeline.Add(entry);
    ASSERT_LE(timeline.bytes(), Timeline::kBytesMax);
  }
  timeline.Thin();
  const keywayrecord::Query query = MakeQuery(kNoonMs, kNoonMs + kRetentionMs, 0, true);
  const Answer answer = timeline.Answer(query, true);
  const auto flood = std::find_if(answer.usage().begin(), answer.usage().end(),
                                  [](const keywayrecord::Usage& row) { return row.name() == "flood"; });
  ASSERT_NE(flood, answer.usage().end());
  EXPECT_EQ(flood->figures(KW_USAGE_REQUESTS), 30'000U);
  EXPECT_EQ(flood->peak_requests(), 10'000);
  EXPECT_EQ(flood->peak_ms(), kNoonMs + kHourMs);
  EXPECT_EQ(timeline.Answer(query, false).usage_size(), 0);
}

TEST(TimelineTest, AFlappingEventDoesNotDisplaceARareOne) {
  Timeline timeline;
  timeline.Add(MakeEvent(kNoonMs, "memory_recovered"));
  for (int i = 1; i <= 6000; ++i) timeline.Add(MakeEvent(kNoonMs + i, "member_recovered"));
  const Answer answer = timeline.Answer(MakeQuery(0, INT64_MAX), true);
  EXPECT_LT(answer.events_size(), 6000);
  EXPECT_EQ(answer.events(0).name(), "memory_recovered");
  EXPECT_EQ(answer.events(answer.events_size() - 1).time_ms(), kNoonMs + 6000);
}

TEST(TimelineTest, ALostPeerIsRecordedOnce) {
  Timeline timeline;
  for (const int64_t at_ms : {0, 3, 60'000}) {
    for (const char* peer : {"a1", "b2"})
      timeline.Add(MakeEvent(kNoonMs + at_ms, "peer_lost", {{"peer", Slice(peer)}}));
  }
  EXPECT_EQ(timeline.Answer(MakeQuery(0, INT64_MAX), true).events_size(), 4);
}

TEST(TimelineTest, OnlyAnAdministratorSeesSettingsDetailsAndKeys) {
  Timeline timeline;
  timeline.Add(MakeFigures(kNoonMs + 2000, 2000, 1));
  timeline.Add(MakeEvent(kNoonMs, "node_failed", {{"reason", Slice("bad \xff\n{reason}")}}));
  timeline.Add(MakeEvent(kNoonMs, "connections_closed", {{"client", Slice("user=bob")}}));
  const keywayrecord::Query query = MakeQuery(kNoonMs, kNoonMs + 2000, 2000);
  EXPECT_EQ(ListTexts(timeline.Answer(query, true)),
            (Texts{"failed: bad \\xff\\x0a{reason}", "disconnected user=bob"}));
  EXPECT_EQ(ListTexts(timeline.Answer(query, false)), Texts{"failed"});
  EXPECT_EQ(GetValues(timeline.Answer(query, true), "keys").size(), 1U);
  EXPECT_EQ(GetValues(timeline.Answer(query, false), "keys").size(), 0U);
}

TEST(TimelineTest, AbsurdQueriesAndEntriesAreHarmless) {
  Timeline timeline;
  timeline.Add(MakeFigures(INT64_MIN, 1, 1));
  timeline.Add(MakeFigures(kNoonMs, INT64_MAX, 1));
  EXPECT_EQ(timeline.bytes(), 0U);
  timeline.Add(MakeFigures(kNoonMs, 1, 1));
  for (const int64_t since_ms : {INT64_MIN, int64_t{0}, INT64_MAX}) {
    for (const int64_t step_ms : {INT64_MIN, int64_t{1}, INT64_MAX}) {
      EXPECT_LT(timeline.Answer(MakeQuery(since_ms, INT64_MAX, step_ms), true).ByteSizeLong(), 1U << 20);
    }
  }
}

TEST(SeriesTest, ComputesRatesAndLatenciesWithoutPolling) {
  const auto read = [](double uptime_s, double count, std::array<uint64_t, 3> buckets) {
    const auto label = [](const char* method, const char* code) {
      return std::array<kw_field, 3>{
          {{"grpc_type", Slice("unary")}, {"grpc_method", Slice(method)}, {"grpc_code", Slice(code)}}};
    };
    const auto ok = label("Put", "OK"), failed = label("Put", "Unavailable"), polled = label("Top", "OK");
    const double bounds[] = {1, 2};
    const char* const name = "grpc_server_handled_total";
    const kw_sample samples[] = {
        {name, "", ok.data(), 3, 0, 0, 3 * count, nullptr, nullptr, 0, 0},
        {name, "", failed.data(), 3, 0, 0, count, nullptr, nullptr, 0, 0},
        {name, "", polled.data(), 3, 0, 0, count, nullptr, nullptr, 0, 0},
        {"grpc_server_handling_seconds", "", ok.data(), 2, 2, 0, 0, bounds, buckets.data(), 2, count}};
    return ReadMetrics(samples, uptime_s, uptime_s / 4);
  };
  const Figures figures = ComputeFigures(read(8, 10, {5, 0, 0}), read(10, 60, {103, 2, 0}));
  EXPECT_FLOAT_EQ(figures[FindSeries("requests_per_second")], 100);
  EXPECT_FLOAT_EQ(figures[FindSeries("errors_per_second")], 25);
  EXPECT_FLOAT_EQ(figures[FindSeries("latency_mean_seconds")], 0.5);
  EXPECT_FLOAT_EQ(figures[FindSeries("latency_p99_seconds")], 1.5);
  EXPECT_FLOAT_EQ(figures[FindSeries("cpu_cores")], 0.25);
  EXPECT_TRUE(std::isnan(figures[FindSeries("fsync_p99_seconds")]));
}

class RecordFileTest : public testing::Test {
 protected:
  RecordFileTest() { std::filesystem::create_directories(directory_); }
  ~RecordFileTest() override { std::filesystem::remove_all(directory_); }

  // Loads the file as a starting member does, and then adds `entry`.
  Texts LoadAndAdd(const kw_keys* maybe_keys, const std::string& entry) {
    RecordFile file(path_, maybe_keys);
    Texts entries;
    fault_ = file.Load([&](std::string_view bytes) { entries.emplace_back(bytes); });
    entries.push_back(entry);
    EXPECT_TRUE(file.NeedsReplacing(0) ? file.Replace(entries) : file.Append({&entry, 1}));
    return entries;
  }
  std::string ReadFile() const {
    std::string bytes;
    EXPECT_EQ(ReadNamedFile(path_, 1U << 20, &bytes), "");
    return bytes;
  }
  void WriteFile(const std::string& bytes) const { std::ofstream(path_) << bytes; }

  const std::string directory_ = testing::TempDir() + "flight-recorder-" + std::to_string(getpid());
  const std::string path_ = directory_ + kRecordFileName;
  const std::string old_key_ = std::string(KW_KEY_BYTES, '\1'), new_key_ = std::string(KW_KEY_BYTES, '\2');
  const kw_slice key_list_[2] = {Slice(new_key_), Slice(old_key_)};
  const kw_keys old_keys_ = {sizeof(kw_keys), 0, &key_list_[1], 1};
  std::string fault_;
};

TEST_F(RecordFileTest, ADeletedFileReturnsUnlessTheWholeDirectoryWasEmptied) {
  const std::filesystem::path directory(directory_);
  RecordFile file(directory / "record", nullptr);
  ASSERT_TRUE(file.Append(Texts{"a"}));
  file.Delete();
  EXPECT_FALSE(file.Append(Texts{"b"}));
  EXPECT_FALSE(file.Replace(Texts{"a", "b"}));
  EXPECT_TRUE(std::filesystem::is_empty(directory));

  std::filesystem::create_directory(directory / "log");
  EXPECT_TRUE(file.Replace(Texts{"a", "b"}));
}

TEST_F(RecordFileTest, DamageLosesOnlyTheEntriesThatItHits) {
  for (const char* entry : {"first", "second", "third"}) LoadAndAdd(nullptr, entry);
  const std::string whole = ReadFile();
  WriteFile(whole.substr(0, whole.size() - 1));
  EXPECT_EQ(LoadAndAdd(nullptr, "next"), (Texts{"first", "second", "next"}));
  EXPECT_EQ(fault_, "12 damaged bytes were skipped");
  EXPECT_EQ(LoadAndAdd(nullptr, "last").size(), 4U);
  EXPECT_EQ(fault_, "");
  WriteFile(std::string(whole).replace(whole.find("second") - 6, 1, "\xff"));
  EXPECT_EQ(LoadAndAdd(nullptr, "next"), (Texts{"first", "third", "next"}));
  for (size_t i = 0; i < whole.size(); ++i) {
    WriteFile(std::string(whole).replace(i, 1, 1, static_cast<char>(whole[i] ^ 0x40)));
    size_t count = 0;
    EXPECT_NE(RecordFile(path_, nullptr).Load([&](std::string_view) { ++count; }), "") << i;
    EXPECT_EQ(count, i < 16 ? 0U : 2U) << i;
  }
}

TEST_F(RecordFileTest, ANewerFormatIsReplaced) {
  LoadAndAdd(nullptr, "old");
  WriteFile(ReadFile().replace(8, 1, "\2"));
  EXPECT_EQ(LoadAndAdd(nullptr, "new"), Texts{"new"});
  EXPECT_EQ(fault_, "it has format 2, and this release reads format 1");
}

TEST_F(RecordFileTest, FollowsEncryptionThroughRotationAndDecryption) {
  const kw_keys both = {sizeof(kw_keys), 0, key_list_, 2}, newer = {sizeof(kw_keys), 0, key_list_, 1};
  const kw_keys decrypting = {sizeof(kw_keys), KW_KEYS_DECRYPT, key_list_, 1};
  size_t count = LoadAndAdd(nullptr, "tenant").size();
  for (const kw_keys* keys : {&old_keys_, &old_keys_, &both, &newer}) {
    EXPECT_EQ(LoadAndAdd(keys, "tenant"), Texts(++count, "tenant"));
    EXPECT_EQ(ReadFile().find("tenant"), std::string::npos);
  }
  const std::string encrypted = ReadFile();
  EXPECT_EQ(LoadAndAdd(&decrypting, "tenant").size(), count + 1);
  EXPECT_EQ(LoadAndAdd(nullptr, "tenant").size(), count + 2);
  for (const kw_keys* keys : {&old_keys_, static_cast<const kw_keys*>(nullptr)}) {
    WriteFile(encrypted);
    EXPECT_EQ(LoadAndAdd(keys, "new"), Texts{"new"});
    EXPECT_EQ(fault_, "it is encrypted with a master key that this member does not have");
  }
}

TEST_F(RecordFileTest, OpensTheFixturesOfFormat1) {
  for (const char* name : {"/format-1", "/format-1-encrypted"}) {
    std::filesystem::copy_file(KEYWAY_FIXTURES + std::string(name), path_,
                               std::filesystem::copy_options::overwrite_existing);
    Timeline timeline;
    const auto add = [&timeline](std::string_view bytes) {
      Entry entry;
      ASSERT_TRUE(entry.ParseFromString(std::string(bytes)));
      timeline.Add(entry);
    };
    EXPECT_EQ(RecordFile(path_, &old_keys_).Load(add), "");
    const int64_t since_ms = timeline.Answer({}, true).oldest_ms();
    const Answer answer = timeline.Answer(MakeQuery(since_ms - 60'000, since_ms + 60'000, 120'000), true);
    EXPECT_EQ(GetValues(answer, "keys"), std::vector<float>{3});
    EXPECT_EQ(std::ranges::count(ListTexts(answer), "limit user=bob set to requests=5"), 1);
    const Answer usage = timeline.Answer(MakeQuery(0, INT64_MAX, 0, true), true);
    EXPECT_TRUE(std::any_of(usage.usage().begin(), usage.usage().end(), [](const keywayrecord::Usage& row) {
      return row.name() == "/tenant/a/" && row.figures(KW_USAGE_REQUESTS) == 3;
    }));
  }
}

// A host with only a clock, which stands still.
constexpr kw_clock kStillClock = {sizeof(kw_clock),
                                  0,
                                  [](const kw_host*) { return uint64_t{1}; },
                                  [](const kw_host*) { return uint64_t{kNoonMs} * 1'000'000; },
                                  nullptr,
                                  nullptr};
constexpr kw_host kHost = {sizeof(kw_host),
                           KW_ABI_MAJOR,
                           KW_ABI_MINOR,
                           nullptr,
                           "keyway 9",
                           [](const kw_host*, const char* id) -> const void* {
                             return std::string_view(id) == KW_CLOCK ? &kStillClock : nullptr;
                           }};

Texts ReadEvents(Recorder* recorder) {
  Answer answer;
  EXPECT_TRUE(answer.ParseFromString(recorder->Query(MakeQuery(0, INT64_MAX).SerializeAsString(), true)));
  return ListTexts(answer);
}

TEST_F(RecordFileTest, TheRecorderTellsACrashFromAShutdown) {
  Recorder(&kHost).Open(directory_);
  LoadAndAdd(nullptr, MakeFigures(kNoonMs - 5000, 1, 1).SerializeAsString());
  Recorder(&kHost).Open(directory_);
  Recorder recorder(&kHost);
  recorder.Open(directory_);
  EXPECT_EQ(
      ReadEvents(&recorder),
      (Texts{"started keyway 9", "stopped",
             ("started keyway 9. The previous run ended without a clean shutdown, and was last alive at "
              "2026-12-30T11:59:55Z"),
             "stopped", "started keyway 9"}));
}

TEST_F(RecordFileTest, TheRecorderSkipsReplayedChangesAndWorksWithoutItsFile) {
  std::filesystem::create_directories(path_ + "/in-the-way");
  Recorder recorder(&kHost);
  const kw_field fields[] = {{"member", Slice("a1")}, {"change", Slice("3")}, {"members", Slice("2")}};
  recorder.NoteEvent(KW_LOG_INFO, "membership_changed", fields);
  recorder.Open(directory_);
  recorder.NoteEvent(KW_LOG_INFO, "ready to serve client requests", {});
  recorder.NoteEvent(KW_LOG_INFO, "membership_changed", fields);
  EXPECT_EQ(ReadEvents(&recorder),
            (Texts{"started keyway 9", "member a1 was removed, which makes 2 in all"}));
}

}  // namespace
}  // namespace keyway::flight_recorder
