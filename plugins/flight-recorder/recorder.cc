// SPDX-License-Identifier: Apache-2.0
#include "recorder.h"

#include <pthread.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <ctime>
#include <system_error>
#include <utility>

#include "events.h"

namespace keyway::flight_recorder {
namespace {

constexpr int64_t kSampleIntervalMs = 2000;
// A process that was paused for longer has a gap in its figures.
constexpr int64_t kSampleDurationMsMax = 3 * kSampleIntervalMs;
constexpr int kSamplesPerThinning = 30;
constexpr size_t kInboxEntriesMax = 1024;
constexpr size_t kUnsavedBytesMax = 256U << 10;
constexpr std::chrono::seconds kWriteRetryInterval{10};
// The host logs this once the member has applied the log that it had at its start.
constexpr std::string_view kReadyEvent = "ready to serve client requests";

template <typename Run>
std::thread StartNamedThread(const char* name, Run run) {
  return std::thread([name, run] {
    pthread_setname_np(pthread_self(), name);
    run();
  });
}

keywayrecord::Entry MakeEventEntry(int64_t time_ms, keywayrecord::Event event) {
  keywayrecord::Entry entry;
  entry.set_time_ms(time_ms);
  *entry.mutable_event() = std::move(event);
  return entry;
}

// Only the record outlives a run, so it tells `keywayctl doctor` about earlier ones.
void ExportRestarts(const kw_host* host, const Timeline& timeline, int64_t started_ms) {
  constexpr int64_t kWindowMs = 600'000;
  keywayrecord::Query query;
  query.set_since_ms(started_ms - kWindowMs);
  query.set_until_ms(started_ms + 1);
  const keywayrecord::Answer answer = timeline.Answer(query, /*is_for_admin=*/false);
  const Gauge starts(host, "keyway_recent_starts", "Starts in the 10 minutes up to and including the last.");
  const Gauge crashes(host, "keyway_recent_crashes",
                      "Those recent starts that followed a crash or a failure.");
  int64_t first_ms = started_ms;
  bool has_failed = false;
  for (const auto& event : answer.events()) {
    has_failed = has_failed || event.name() == "node_failed" || event.name() == kStartedAfterCrashEvent;
    if (event.name() != kStartedEvent && event.name() != kStartedAfterCrashEvent) continue;
    first_ms = std::min(first_ms, event.time_ms());
    starts.Add();
    if (std::exchange(has_failed, false)) crashes.Add();
  }
  Gauge(host, "keyway_recent_starts_span_seconds", "Time from the first of the recent starts to the last.")
      .Set(static_cast<uint64_t>(started_ms - first_ms) / 1000);
}

}  // namespace

Recorder::Recorder(const kw_host* host)
    : host_(host), clock_(host), log_(host), started_ms_(ReadWallMs()), started_ns_(clock_.MonoNs()) {}

Recorder::~Recorder() {
  if (!sampler_.joinable()) return;
  {
    const std::lock_guard lock(inbox_mutex_);
    is_sampler_stopping_ = true;
  }
  inbox_changed_.notify_one();
  sampler_.join();
  NoteEvent(KW_LOG_INFO, kStoppedEvent, {});
  {
    const std::lock_guard lock(mutex_);
    RecordInbox();
    is_writer_stopping_ = true;
  }
  unsaved_changed_.notify_one();
  if (writer_.joinable()) writer_.join();
}

int64_t Recorder::ReadUptimeMs() const {
  return static_cast<int64_t>((clock_.MonoNs() - started_ns_) / 1'000'000);
}

int64_t Recorder::LoadFile() {
  int64_t alive_ms = 0;
  keywayrecord::Entry entry;
  const std::string fault = file_->Load([&](std::string_view bytes) {
    if (!entry.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) return;
    timeline_.Add(entry);
    alive_ms = entry.event().name() == kStoppedEvent ? 0 : entry.time_ms();
  });
  if (!fault.empty()) log_.Warn("flight_record_damaged", {{"file", file_->path()}, {"reason", fault}});
  timeline_.Thin();
  return alive_ms;
}

void Recorder::Open(const std::string& data_dir) {
  if (!data_dir.empty()) file_.emplace(data_dir + kRecordFileName, HostService<kw_keys>(host_, KW_KEYS));
  // No other thread touches the timeline until `earlier_runs_ms_` is set.
  const int64_t alive_ms = file_.has_value() ? LoadFile() : 0;
  const std::string alive_time = std::to_string(alive_ms);
  const kw_field fields[] = {{"product", Slice(host_->product)}, {"alive_time", Slice(alive_time)}};
  std::optional<keywayrecord::Event> started =
      alive_ms == 0 ? SelectEvent(KW_LOG_INFO, kStartedEvent, fields, false)
                    : SelectEvent(KW_LOG_WARN, kStartedAfterCrashEvent, fields, false);
  {
    const std::lock_guard lock(mutex_);
    earlier_runs_ms_ = timeline_.recorded_ms() + 1;
    Record(MakeEventEntry(started_ms_, std::move(started).value()));
    ExportRestarts(host_, timeline_, started_ms_);
    RecordInbox();
  }
  if (file_.has_value()) writer_ = StartNamedThread("kw-record-file", [this] { WriteUntilStopped(); });
  sampler_ = StartNamedThread("kw-recorder", [this] { SampleUntilStopped(); });
}

void Recorder::NoteEvent(uint32_t level, std::string_view name, std::span<const kw_field> fields) {
  if (name == kReadyEvent) is_replaying_ = false;
  std::optional<keywayrecord::Event> event = SelectEvent(level, name, fields, is_replaying_);
  if (!event.has_value()) return;
  Enqueue(MakeEventEntry(ReadWallMs(), std::move(*event)));
  inbox_changed_.notify_one();
}

void Recorder::NoteUsage(uint64_t duration_ns, std::span<const kw_usage> rows) {
  keywayrecord::Entry entry =
      MakeUsageEntry(ReadWallMs(), static_cast<int64_t>(duration_ns / 1'000'000), rows);
  if (entry.usage_size() != 0) Enqueue(std::move(entry));
}

void Recorder::Enqueue(keywayrecord::Entry entry) {
  const std::lock_guard lock(inbox_mutex_);
  if (inbox_.size() < kInboxEntriesMax) inbox_.push_back(std::move(entry));
}

void Recorder::Record(keywayrecord::Entry entry) {
  entry.set_recorded_ms(earlier_runs_ms_.value() + ReadUptimeMs());
  timeline_.Add(entry);
  if (!file_.has_value() || unsaved_bytes_ > kUnsavedBytesMax) return;
  unsaved_bytes_ += unsaved_.emplace_back(entry.SerializeAsString()).size();
  unsaved_changed_.notify_one();
}

void Recorder::RecordInbox() {
  std::unique_lock lock(inbox_mutex_);
  std::vector<keywayrecord::Entry> entries = std::exchange(inbox_, {});
  lock.unlock();
  for (keywayrecord::Entry& entry : entries) Record(std::move(entry));
}

std::string Recorder::Query(std::string_view query, bool is_for_admin) {
  keywayrecord::Query parsed;
  if (!parsed.ParseFromArray(query.data(), static_cast<int>(query.size()))) parsed.Clear();
  std::unique_lock lock(mutex_);
  const bool is_open = earlier_runs_ms_.has_value();
  if (is_open) RecordInbox();
  keywayrecord::Answer answer =
      is_open ? timeline_.Answer(parsed, is_for_admin) : Timeline().Answer(parsed, is_for_admin);
  lock.unlock();
  answer.set_started_ms(started_ms_);
  return answer.SerializeAsString();
}

Reading Recorder::TakeReading() const {
  struct Visit {
    double uptime_s, cpu_s;
    Reading reading;
  };
  timespec cpu = {};
  clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &cpu);
  Visit visit = {static_cast<double>(ReadUptimeMs()) / 1000,
                 static_cast<double>(cpu.tv_sec) + (static_cast<double>(cpu.tv_nsec) / 1e9),
                 {}};
  const auto read = [](void* self, const kw_sample* samples, size_t count) {
    Visit& own = *static_cast<Visit*>(self);
    own.reading = ReadMetrics({samples, count}, own.uptime_s, own.cpu_s);
  };
  const auto* const service = HostService<kw_samples>(host_, KW_SAMPLES);
  service == nullptr ? read(&visit, nullptr, 0) : service->collect(host_, &visit, read);
  return visit.reading;
}

void Recorder::SampleUntilStopped() {
  int64_t sampled_ms = ReadUptimeMs();
  Reading earlier = TakeReading();
  for (int sample_count = 0;;) {
    std::unique_lock inbox_lock(inbox_mutex_);
    const std::chrono::milliseconds wait(sampled_ms + kSampleIntervalMs - ReadUptimeMs());
    inbox_changed_.wait_for(inbox_lock, wait, [this] { return is_sampler_stopping_ || !inbox_.empty(); });
    if (is_sampler_stopping_) return;
    inbox_lock.unlock();
    keywayrecord::Entry entry;
    if (const int64_t now_ms = ReadUptimeMs(); now_ms >= sampled_ms + kSampleIntervalMs) {
      entry.set_time_ms(ReadWallMs());
      entry.set_duration_ms(std::min(now_ms - std::exchange(sampled_ms, now_ms), kSampleDurationMsMax));
      Reading later = TakeReading();
      for (const float figure : ComputeFigures(earlier, later)) entry.add_figures(figure);
      earlier = std::move(later);
    }
    const std::lock_guard lock(mutex_);
    RecordInbox();
    if (entry.figures_size() == 0) continue;
    Record(std::move(entry));
    if (++sample_count % kSamplesPerThinning == 0) timeline_.Thin();
  }
}

void Recorder::WriteUntilStopped() {
  bool has_failed = false;
  for (bool is_last = false; !is_last;) {
    std::unique_lock lock(mutex_);
    if (has_failed)
      unsaved_changed_.wait_for(lock, kWriteRetryInterval, [this] { return is_writer_stopping_; });
    unsaved_changed_.wait(lock, [this] { return is_writer_stopping_ || !unsaved_.empty(); });
    is_last = is_writer_stopping_;
    const bool replaces =
        std::exchange(unsaved_bytes_, 0) > kUnsavedBytesMax || file_->NeedsReplacing(timeline_.bytes());
    std::vector<std::string> entries = std::exchange(unsaved_, {});
    if (replaces) entries = timeline_.ListEntries();
    lock.unlock();
    // After a failed append, the next round replaces the file, and reports if that fails too.
    if ((replaces ? file_->Replace(entries) : file_->Append(entries)) || !replaces) {
      has_failed = false;
      continue;
    }
    // A member that stores nothing on disk has no data directory.
    if (const int code = errno; !std::exchange(has_failed, true) && code != ENOENT) {
      const std::string reason = std::generic_category().message(code);
      log_.Warn("flight_record_not_saved", {{"file", file_->path()}, {"reason", reason}});
    }
  }
}

}  // namespace keyway::flight_recorder
