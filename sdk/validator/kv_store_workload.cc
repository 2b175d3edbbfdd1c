// SPDX-License-Identifier: Apache-2.0
#include "kv_store_workload.h"

#include <sys/stat.h>

#include <filesystem>
#include <future>
#include <sstream>

#include "shortest.h"

namespace keyway::validator {
namespace {

constexpr size_t kHeldViewsMax = 60;
constexpr uint64_t kStatsSlackBytes = 1 << 20;

std::future<void> RunAsThread(uint32_t role, std::function<void()> work) {
  return std::async(std::launch::async, [role, run = std::move(work)] {
    played_thread = role;
    run();
  });
}

struct StoreFiles {
  uint64_t bytes_min = 0, bytes_max = 0;  // They differ if files are sparse or preallocated.
  bool are_numbered = false;
};

StoreFiles MeasureFiles(const std::string& directory) {
  StoreFiles files;
  std::error_code failure;
  for (std::filesystem::recursive_directory_iterator at(directory, failure), end; !failure && at != end;
       at.increment(failure)) {
    struct stat info = {};
    if (::stat(at->path().c_str(), &info) != 0 || !S_ISREG(info.st_mode)) continue;
    files.are_numbered |= RemoveDigits(at->path().stem()) != at->path().stem();
    files.bytes_min += static_cast<uint64_t>(std::min<int64_t>(info.st_size, info.st_blocks * 512));
    files.bytes_max += static_cast<uint64_t>(std::max<int64_t>(info.st_size, info.st_blocks * 512));
  }
  return files;
}

// Views accumulate during the first four fifths of a period, and the rest of the period has no reader. A reclaim starts in
// its middle and before its last batch. Every other period ends with a restart.
class WorkloadDriver {
 public:
  WorkloadDriver(const StoreHistory& history, const WorkloadRun& run, std::string directory)
      : history_(history),
        plan_(history.plan()),
        run_(run),
        progress_(*run.progress),
        directory_(std::move(directory)) {}
  ~WorkloadDriver() { Stop(); }

  void Run(const kw_descriptor& engine) {
    const uint64_t last = std::min(run_.last_batch, plan_.batch_count);
    Start(engine);
    while (written_ < last) {
      bool restarts = false;
      RunAsThread(KW_THREAD_READ, [&] {
        while (written_ < last && !restarts) {
          RunBatch(written_ + 1);
          restarts = written_ % (2 * plan_.period) == plan_.period && !Has(KW_KV_CAP_VOLATILE);
        }
      }).get();
      CloseViews();
      CheckedView(&store_, history_, written_).CheckTables();
      if (!restarts) continue;
      // Only an undisturbed stop must preserve unsynced writes.
      if (reclaim_) written_ = progress_.durable.load();
      Stop();
      Start(engine);
      CheckedView(&store_, history_, written_).CheckGets(kRecordTable);
    }
    if (!plan_.ends_almost_empty) return;
    StartReclaim();
    FinishReclaim();
    CheckStats(/*is_almost_empty=*/true);
  }

  [[nodiscard]] std::string DescribeMoment() const {
    if (progress_.phase == WorkProgress::kStarting) return "at a start";
    return "at batch " + std::to_string(progress_.begun) + " (" +
           std::to_string(history_.step(progress_.begun).ops.size()) + " ops), with " +
           std::to_string(views_.size()) + " older views open" +
           (reclaim_ ? ", during or after reclaim" : "");
  }

 private:
  [[nodiscard]] bool Has(uint32_t capability) const { return (store_.table->caps & capability) != 0; }

  void Start(const kw_descriptor& engine) {
    progress_.phase = WorkProgress::kStarting;
    RequireOk("start", store_.Open(engine, {{"dir", directory_}}), store_.error);
    {
      CheckedView view(&store_, history_, progress_.has_injected_error ? progress_.durable : written_);
      written_ = view.FindState(progress_.begun, [&] { view.CheckTables(); });
    }
    if (written_ == 0) empty_stats_ = ReadStats();
    if (written_ == 0) empty_file_bytes_ = MeasureFiles(directory_).bytes_min;
    CheckStats();
  }

  // The engine must complete a pending reclaim while it stops.
  void Stop() {
    progress_.phase = WorkProgress::kStopping;
    views_.clear();
    if (reclaim_) reclaim_call_.wait();
    store_.Stop();
    FinishReclaim();
  }

  void RunBatch(uint64_t number) {
    const uint64_t offset = (number - 1) % plan_.period;
    const bool has_readers = offset < plan_.period * 4 / 5;
    if (!has_readers) CloseViews();
    const bool reclaims = offset == plan_.period / 2 || offset == plan_.period - 1;
    if (reclaims && number <= plan_.reclaims_until) StartReclaim();
    progress_.begun = std::max<uint64_t>(progress_.begun, number);
    std::vector<std::future<void>> readers;
    {
      std::promise<void> batch_end;  // Its destruction wakes the reader, also after a fault.
      if (has_readers) readers = StartReaders(batch_end.get_future());
      Write(number);
      if (has_readers) CheckedView(&store_, history_, number).CheckChanges();
      const bool is_small = plan_.cycle.size() == 1 && plan_.batch_count < 100;
      if (has_readers && is_small) CheckedView(&store_, history_, number).CheckTables();
      // The kernel syncs every write, but the offline commands do not.
      if (number % plan_.sync_interval == 0 && (number < 18 || number > 20)) Sync();
    }
    for (std::future<void>& reader : readers) reader.get();
    if (offset == plan_.period / 2 + 2) FinishReclaim();
    // These views stay unread until later writes have begun.
    for (size_t i = 0; has_readers && i < 4 && views_.size() < kHeldViewsMax; ++i) {
      views_.push_back(std::make_unique<CheckedView>(&store_, history_, number));
      if (plan_.period <= 20 || number / plan_.period % 2 == 1) break;
    }
    if (progress_.durable == number) CheckStats();
  }

  void Write(uint64_t number) {
    std::vector<kw_kv_op> ops = history_.step(number).ops;
    size_t bytes = 0;
    for (const kw_kv_op& op : ops) bytes += op.key.len + op.value.len;
    arguments_.resize(std::max(arguments_.size(), bytes));
    uint8_t* next = arguments_.data();
    for (kw_kv_op& op : ops) {
      for (kw_slice* slice : {&op.key, &op.value}) {
        if (slice->ptr != nullptr)
          slice->ptr = std::exchange(next, std::copy_n(slice->ptr, slice->len, next));
      }
    }
    progress_.phase = WorkProgress::kWriting;
    ++progress_.unsynced_writes;
    const uint32_t role = std::exchange(played_thread, KW_THREAD_STORE);
    const int32_t code = store_.table->write(store_.plugin(), ops.data(), ops.size(), &store_.error);
    played_thread = role;
    std::fill_n(arguments_.data(), bytes, uint8_t{'#'});  // The slices are [call].
    if (code != KW_OK) {
      const uint64_t last = code == KW_RESOURCE_EXHAUSTED ? number - 1 : number;
      CheckedView view(&store_, history_, number - 1);
      const StoreFault fault = CatchFault([&] { view.FindState(last, [&] { view.CheckTables(); }); });
      if (!fault.text.empty()) throw StoreFault{"after a failed write, " + fault.text, fault.code};
      if (!progress_.has_injected_error) progress_.begun = last;
    }
    RequireOk("write", code, store_.error);
    written_ = number;
    has_changed_ = has_changed_ || history_.HasEffect(number);
  }

  void Sync() {
    progress_.phase = WorkProgress::kSyncing;
    const uint32_t role = std::exchange(played_thread, KW_THREAD_STORE);
    RequireOk("sync", store_.Sync(), store_.error);
    played_thread = role;
    // A batch that was recovered after a kill need not be durable until another change builds on it.
    if (has_changed_) progress_.durable = written_.load();
    progress_.unsynced_writes = 0;
    progress_.phase = WorkProgress::kSynced;
    run_.on_synced();
  }

  std::vector<std::future<void>> StartReaders(const std::shared_future<void>& end) {
    std::vector<std::future<void>> readers;
    readers.push_back(RunAsThread(KW_THREAD_READ, [this] { ReadOldViews(); }));
    for (int i = 0; i < (plan_.readers_race ? 2 : 1); ++i) {
      readers.push_back(RunAsThread(KW_THREAD_READ, [this, end] { ReadNewViews(end); }));
    }
    // A small write ends before a new thread begins, so racing readers get a head start. A late reader fails no check.
    if (plan_.readers_race) std::this_thread::sleep_for(std::chrono::microseconds(100));
    return readers;
  }

  // The pauses grow, so that a slow write costs little processor time.
  void ReadNewViews(const std::shared_future<void>& end) {
    std::chrono::microseconds pause(0);
    for (int round = plan_.readers_race ? -50 : 1; end.wait_for(pause) != std::future_status::ready;
         ++round) {
      CheckedView view(&store_, history_, written_);
      view.FindState(progress_.begun, [&] { view.CheckChanges(); });
      ReadStats();
      if (round > 0) pause += pause / 2 + std::chrono::microseconds(300);
    }
  }

  // Views close in any order, but the oldest one lasts for the whole period.
  void ReadOldViews() {
    if (views_.empty()) return;
    views_.front()->ReadAtRandom(&random_);
    for (size_t i = 0; i < plan_.read_rounds; ++i) views_.back()->ReadAtRandom(&random_);
    const auto chosen = views_.begin() + static_cast<ptrdiff_t>(random_() % views_.size());
    (*chosen)->CheckChanges();
    (*chosen)->ReadAtRandom(&random_);
    if (chosen != views_.begin() && random_() % 2 == 0) views_.erase(chosen);
  }

  void CloseViews() {
    if (!views_.empty()) views_.front()->CheckEverything();
    for (; !views_.empty(); views_.erase(views_.begin())) views_.front()->ReadAtRandom(&random_);
  }

  void StartReclaim() {
    if (!Has(KW_KV_CAP_RECLAIM)) return;
    FinishReclaim();
    reclaim_.emplace();
    reclaim_call_ = RunAsThread(KW_THREAD_OTHER, [this] {
      reclaim_code_ = store_.table->reclaim(store_.plugin(), reclaim_->completion());
    });
  }

  // Any result is valid, because an engine may refuse while it is busy.
  void FinishReclaim() {
    if (!reclaim_) return;
    reclaim_call_.wait();
    reclaim_->Wait(reclaim_code_);
    reclaim_.reset();
  }

  kw_kv_stats ReadStats() {
    kw_kv_stats stats = {.size = sizeof stats};
    kw_error error = NoError();
    RequireOk("stats", store_.table->stats(store_.plugin(), &stats, &error), error);
    return stats;
  }

  // The sizes may be estimates that lag by a write, so only gross errors count.
  std::string JudgeStats(const kw_kv_stats& stats, bool is_almost_empty) {
    const uint64_t held = std::min(history_.step(written_).random_bytes,
                                   history_.step(written_ == 0 ? 0 : written_ - 1).random_bytes);
    const std::string holds = "the store holds " + std::to_string(held) + " bytes of incompressible values";
    if (!reclaim_ && stats.views_open != views_.size())
      return std::to_string(views_.size()) + " views are open";
    const StoreFiles files = MeasureFiles(directory_);
    // Segments and sorted tables stay in use until a merge, which only reclaim can force.
    const bool awaits_merge = files.are_numbered && !Has(KW_KV_CAP_RECLAIM);
    if (is_almost_empty && !awaits_merge &&
        stats.live_bytes > empty_stats_.live_bytes + 2 * kStatsSlackBytes) {
      return "after the deletes " + holds +
             ". A member would keep its NOSPACE alarm. Subtract deleted data, or implement reclaim";
    }
    if (Has(KW_KV_CAP_VOLATILE) && stats.live_bytes == 0) return "";
    // RocksDB's estimate leaves out the tables that it has not merged yet.
    const uint64_t counted =
        files.are_numbered && stats.live_bytes != 0 ? stats.disk_bytes : stats.live_bytes;
    if (held > 2 * counted + kStatsSlackBytes) return holds + ". The quota relies on live_bytes";
    if (Has(KW_KV_CAP_VOLATILE)) return "";
    if (stats.live_bytes > stats.disk_bytes * 3 / 2) return "live_bytes must be a part of disk_bytes";
    if (!is_almost_empty) return "";
    const bool is_low = files.bytes_min > empty_file_bytes_ + 2 * stats.disk_bytes + 8 * kStatsSlackBytes;
    const bool is_high = stats.disk_bytes > 2 * files.bytes_max + kStatsSlackBytes;
    return is_low || is_high ? "the files take " + std::to_string(files.bytes_min) + " bytes" : "";
  }

  // An engine may update its figures in the background, or with its next sync.
  void CheckStats(bool is_almost_empty = false) {
    for (int64_t tries_left = flags.time_limit_s; !progress_.has_injected_error; --tries_left) {
      const kw_kv_stats stats = ReadStats();
      const std::string objection = JudgeStats(stats, is_almost_empty);
      if (objection.empty()) return;
      if (tries_left <= 0) {
        throw StoreFault{"stats reports disk_bytes " + std::to_string(stats.disk_bytes) + ", live_bytes " +
                         std::to_string(stats.live_bytes) + " and views_open " +
                         std::to_string(stats.views_open) + ", but " + objection};
      }
      // The interface does not announce new figures, so this loop polls for a tenth of the time limit.
      std::this_thread::sleep_for(std::chrono::milliseconds(100));
      if (progress_.phase == WorkProgress::kSynced) Sync();
    }
  }

  const StoreHistory& history_;
  const WorkloadPlan& plan_;
  const WorkloadRun& run_;
  WorkProgress& progress_;
  const std::string directory_;
  Store store_;
  std::atomic<uint64_t> written_ = progress_.durable.load();
  bool has_changed_ = false;
  std::vector<uint8_t> arguments_;
  // During a batch, these two belong to the thread of ReadOldViews().
  std::vector<std::unique_ptr<CheckedView>> views_;
  std::mt19937_64 random_{static_cast<uint64_t>(flags.seed) + written_};
  std::optional<Waiter> reclaim_;
  std::future<void> reclaim_call_;
  int32_t reclaim_code_ = KW_OK;
  kw_kv_stats empty_stats_ = {};
  uint64_t empty_file_bytes_ = 0;
};

// `load_engine` may return null.
kw_kv_store ProbeInChild(const kw_descriptor* (*load_engine)()) {
  const std::string directory = Scratch() + "/probe";
  std::istringstream numbers(InAChild([&]() -> std::string {
    const kw_descriptor* const engine = load_engine();
    Store store;
    if (engine == nullptr || store.Open(*engine, {{"dir", directory}}) != KW_OK) return "";
    return std::to_string(store.table->caps) + " " + std::to_string(store.table->value_bytes_max) + " " +
           std::to_string(store.table->key_bytes_max);
  }));
  std::filesystem::remove_all(directory);
  kw_kv_store table = {};
  numbers >> table.caps >> table.value_bytes_max >> table.key_bytes_max;
  return table;
}

}  // namespace

std::string NumberedKey(uint64_t number) {
  char key[32];
  std::snprintf(key, sizeof key, "%012llu", static_cast<unsigned long long>(number));
  return key;
}

const kw_kv_store& ProbeStore() {
  static const kw_kv_store table = ProbeInChild([] { return &Provider(KW_KV_STORE); });
  return table;
}

kw_kv_store ProbeWrappedStore() {
  return ProbeInChild([] { return MaybeWrapped(KW_KV_STORE); });
}

StoreFault CatchFault(const std::function<void()>& run) {
  try {
    run();
    return {};
  } catch (const StoreFault& fault) {
    return fault;
  }
}

std::unique_ptr<const StoreHistory> GenerateHistory(WorkloadPlan plan) {
  const std::string test = ::testing::UnitTest::GetInstance()->current_test_info()->name();
  const uint64_t seed = std::hash<std::string>()(test + std::to_string(flags.seed));
  return std::make_unique<StoreHistory>(std::move(plan), ProbeStore(), seed);
}

StoreFault RunWorkload(const kw_descriptor& engine, const std::string& directory, const StoreHistory& history,
                       const WorkloadRun& run) {
  WorkloadDriver driver(history, run, directory);
  StoreFault fault = CatchFault([&] { driver.Run(engine); });
  if (!fault.text.empty()) fault.text += "; " + driver.DescribeMoment();
  return fault;
}

void ExpectWorkloadPasses(WorkloadPlan plan, const kw_descriptor& (*provider)(const char*)) {
  const auto history = GenerateHistory(std::move(plan));
  WorkProgress progress;
  const StoreFault fault = RunWorkload(provider(KW_KV_STORE), Scratch() + "/store", *history, {&progress});
  if (!fault.text.empty()) FAIL() << fault.text;
}

}  // namespace keyway::validator
