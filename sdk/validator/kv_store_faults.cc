// SPDX-License-Identifier: Apache-2.0
#include "kv_store_faults.h"

#include <deque>
#include <filesystem>

#include "kv_store_workload.h"
#include "shortest.h"

namespace keyway::validator {
namespace {

class FaultInjector {
 public:
  FaultInjector(const StoreHistory& history, const FaultPlan& plan) : history_(history), plan_(plan) {}

  void Run() {
    disk_.emplace(directory_);
    while (RunUntilNextCrash() && !::testing::Test::HasFailure()) {
    }
    if (::testing::Test::HasFailure()) return;
    if (!has_seen_sync_ || (plan_.injects_errors && !has_failed_sync_)) EndWithoutDurabilityCheck();
    Tell("note", std::to_string(image_count_) + " crash states checked in " + std::to_string(durable_) +
                     " batches, with " + std::to_string(crash_count_) + " crashes and " +
                     std::to_string(error_count_) + " I/O errors; the engine removed or replaced " +
                     std::to_string(removal_count_) + " files");
  }

 private:
  // Returns whether the workload goes on in a new process.
  bool RunUntilNextCrash() {
    process_.emplace(directory_, &*disk_, plan_.injects_errors, [&](WorkProgress* progress) {
      progress->durable = durable_;
      progress->begun = begun_;
      const StoreFault fault = RunWorkload(Provider(KW_KV_STORE), directory_, history_,
                                           {.progress = progress, .on_synced = ReportProgress});
      return fault.code != KW_OK && progress->has_injected_error ? "" : fault.text;
    });
    const WorkProgress& progress = process_->progress();
    while (true) {
      const IoEvent* const event = process_->RunToNextEvent();
      durable_ = progress.durable;
      begun_ = progress.begun;
      if (event == nullptr) break;
      if (event->kind <= IoEvent::kSyncAll) {
        synced_files_.insert(RemoveDigits(event->path));
        has_seen_sync_ = true;
      }
      if (durable_ == 0 || progress.unsynced_writes > 1) continue;  // The kernel syncs after every write.
      if (!has_seen_sync_) return false;  // Every crash state would be empty, whatever the engine did.
      if (IsWorthChecking(*event)) CheckMoment(*event);
      if (::testing::Test::HasFailure()) return false;
      if (progress.phase == WorkProgress::kStarting) continue;
      if (event->kind == IoEvent::kRemoved || event->kind == IoEvent::kRenamed) ++removal_count_;
      if (HasSeenEnough()) return false;
      if (plan_.injects_errors && MaybeInjectError(*event)) continue;
      if (plan_.crashes && MaybeCrash(*event)) return true;
    }
    if (!progress.has_injected_error) return false;
    follows_fault_ = false;
    disk_.emplace(directory_);
    return true;
  }

  // A fault interrupts the running merge, so only the removals after the last fault show that merges have completed.
  [[nodiscard]] bool HasSeenEnough() const {
    return durable_ >= plan_.batch_count_min && removal_count_ >= removal_count_at_fault_ + 12 &&
           !follows_fault_;
  }

  [[nodiscard]] std::string DescribeMoment(const IoEvent& event) const {
    static constexpr const char* kPhases[] = {"in start", "in write", "in sync", "after sync", "in stop"};
    static constexpr const char* kCalls[] = {"at the fsync of",     "at a synchronous write to",
                                             "at an msync in",      "at a syncfs of",
                                             "at a read of",        "at a write to",
                                             "at the rename to",    "after creating or truncating",
                                             "after the rename to", "after the removal of"};
    std::string text = kPhases[process_->progress().phase] + (" (batch " + std::to_string(begun_) + ")");
    if (event.kind == IoEvent::kProgress) return text;
    const std::string path = disk_->RelativePath(event.path);
    return text + ", " + kCalls[event.kind] + " " + (path.empty() ? "the directory" : path);
  }

  // The phase says nothing about an event of a background thread.
  [[nodiscard]] std::string ClassifyMoment(const IoEvent& event) const {
    const WorkProgress::Phase phase = process_->progress().phase;
    const bool has_phase = phase == WorkProgress::kStarting || process_->thread() == KW_THREAD_STORE;
    return std::to_string(event.kind) + RemoveDigits(event.path) + (has_phase ? std::to_string(phase) : "");
  }

  // Each kind of call fails at its first occurrence. The engine may report the error, or cope with it.
  bool MaybeInjectError(const IoEvent& event) {
    if (event.kind >= IoEvent::kRenamed) follows_rename_ = event.kind == IoEvent::kRenamed;
    // A second error would hide how the engine handled the first.
    if (event.kind > IoEvent::kRename || (follows_fault_ && last_error_ > 0)) return false;
    // SQLite deliberately ignores a failed sync of the directory of a new log.
    if (std::filesystem::is_directory(event.path) && !follows_rename_) return false;
    const std::string call = std::to_string(process_->thread()) + " " + std::to_string(process_->ordinal());
    uint64_t& count = ++moment_counts_["error " + call + " " + ClassifyMoment(event)];
    int error = count == 1 || (count == 6 && event.kind <= IoEvent::kSyncAll) ? EIO : 0;
    if (event.kind == IoEvent::kWrite && count <= 2) error = count == 1 ? ENOSPC : kShortWrite;
    if (error == 0) return false;
    const std::string name = error == kShortWrite ? "a short write" : ::strerrorname_np(error);
    Tell("fault", name + " " + DescribeMoment(event));
    process_->InjectError(error);
    // Short writes are tried again if this error ends their batch.
    if (last_error_ != kShortWrite || !follows_fault_) short_write_counts_.clear();
    if (error == kShortWrite) short_write_counts_.push_back(&count);
    for (uint64_t* const earlier : short_write_counts_) *earlier = error == kShortWrite ? 2 : 1;
    last_error_ = error;
    ++error_count_;
    removal_count_at_fault_ = removal_count_;
    has_failed_sync_ |= event.kind <= IoEvent::kSyncAll;
    follows_fault_ = true;
    return true;
  }

  // Each kind of moment gets a power cut and a kill. An engine with few kinds gets them repeatedly.
  bool MaybeCrash(const IoEvent& event) {
    if (event.kind > IoEvent::kSyncAll && event.kind != IoEvent::kRemoved) return false;
    if (follows_fault_ && process_->progress().has_injected_error) return false;
    const uint64_t count = ++moment_counts_["crash " + ClassifyMoment(event)];
    const bool cuts_power = count % 6 == 1, kills = count % 6 == 2 && event.kind == IoEvent::kSync;
    if ((!cuts_power && !kills) || (count > 2 && crash_count_ >= 8)) return false;
    const Loss loss = kills ? Loss::kNothing : Loss::kTornData;
    Tell("fault", DescribeLoss(loss) + (", " + DescribeMoment(event)));
    process_->Kill();
    ++crash_count_;
    removal_count_at_fault_ = removal_count_;
    last_error_ = 0;
    if (kills) {
      disk_->SyncNames();  // The unsynced bytes stay at risk in later power cuts.
    } else {
      WriteImage(disk_->MakeImage(loss, &random_), directory_);
      disk_.emplace(directory_);
    }
    follows_fault_ = kills || !plan_.injects_errors;
    return true;
  }

  // Every new kind of moment is checked, and its repetitions less and less often.
  bool IsWorthChecking(const IoEvent& event) {
    if (event.kind > IoEvent::kSyncAll && event.kind < IoEvent::kTruncated) return false;
    const bool is_in_batch = begun_ != durable_ && event.kind <= IoEvent::kSyncAll;
    if (plan_.looks_for_splits) {
      return event.kind == IoEvent::kProgress ||
             (is_in_batch && ++moment_counts_[std::to_string(begun_)] <= 2);
    }
    if (!plan_.crashes && (!follows_fault_ || event.kind != IoEvent::kProgress)) return false;
    const bool is_starting = process_->progress().phase == WorkProgress::kStarting;
    bool is_due = is_in_batch && begun_ <= plan_.thorough_batches && process_->thread() == KW_THREAD_STORE &&
                  ++moment_counts_[std::to_string(begun_)] == 1;
    std::set<std::string> traits;
    if (event.kind == IoEvent::kProgress) {
      traits = std::exchange(synced_files_, {});
      if (begun_ != durable_ || !history_.HasEffect(durable_)) traits.insert("no effect");
      is_due = std::exchange(follows_fault_, false) || traits.empty() || durable_ <= plan_.thorough_batches;
    }
    if (event.kind >= IoEvent::kRenamed && !(is_starting && plan_.injects_errors)) {
      for (const std::string& file : disk_->ListUnsynced()) traits.insert(RemoveDigits(file));
    }
    std::string kind = ClassifyMoment(event);
    for (const std::string& trait : traits) kind += trait;
    const uint64_t count = ++moment_counts_[kind];
    return is_due || count == 1 || (!is_starting && count % 64 == 12);
  }

  void CheckMoment(const IoEvent& event) {
    std::vector<Loss> losses = {Loss::kUnsyncedData, Loss::kTornData};
    if (event.kind == IoEvent::kProgress) {
      losses = {Loss::kUnsyncedData, Loss::kAllUnsynced};
    } else if (event.kind == IoEvent::kRemoved || event.kind == IoEvent::kRenamed) {
      losses = {Loss::kUnsyncedData, Loss::kNewNames};
    } else if (event.kind == IoEvent::kTruncated) {
      losses = {Loss::kNothing};
    } else if (plan_.looks_for_splits) {
      losses = {Loss::kNothing};
      for (const DiskImage& image : disk_->MakeImagesWithShortFile())
        CheckImage(event, Loss::kTornData, image);
    }
    for (const Loss loss : losses) CheckImage(event, loss, disk_->MakeImage(loss, &random_));
  }

  void CheckImage(const IoEvent& event, Loss loss, const DiskImage& image) {
    if (::testing::Test::HasFailure()) return;
    for (const auto& [known, state] : recent_) {
      if (known == image && state >= durable_) return;
    }
    const std::string place = Scratch() + "/crashed";
    WriteImage(image, place);
    ++image_count_;
    Store store;  // The child exits without stopping the engine.
    const std::string found = InAChild([&] {
      InstallIoHook(place, [](const IoEvent&) { return 0; });
      uint64_t state = 0;
      const StoreFault fault = CatchFault([&] {
        RequireOk("start", store.Open(Provider(KW_KV_STORE), {{"dir", place}}), store.error);
        CheckedView view(&store, history_, durable_);
        state = view.FindState(begun_, [&] { view.CheckTables(); });
      });
      return fault.text.empty() ? std::to_string(state) : fault.text;
    });
    if (found.empty() || found.find_first_not_of("0123456789") != std::string::npos) {
      std::string unsynced;
      for (const std::string& file : disk_->ListUnsynced()) {
        unsynced += (unsynced.empty() ? "; not durable at that moment: " : ", ") + file;
      }
      FAIL() << found << "; after " << DescribeLoss(loss) << ", " << DescribeMoment(event) << unsynced;
    }
    if (recent_.size() == 4) recent_.pop_front();
    recent_.emplace_back(image, std::stoull(found));
  }

  const StoreHistory& history_;
  const FaultPlan plan_;
  const std::string directory_ = Scratch() + "/store";
  std::mt19937_64 random_{static_cast<uint64_t>(flags.seed)};
  std::optional<SimulatedDisk> disk_;
  std::optional<SteppedProcess> process_;
  uint64_t durable_ = 0, begun_ = 0;
  std::map<std::string, uint64_t> moment_counts_;
  std::set<std::string> synced_files_;  // Since the previous batch.
  bool follows_rename_ = false, has_seen_sync_ = false, has_failed_sync_ = false;
  int last_error_ = 0;
  std::vector<uint64_t*> short_write_counts_;          // Into moment_counts_.
  bool follows_fault_ = false;                         // No sync has returned since the last fault.
  std::deque<std::pair<DiskImage, uint64_t>> recent_;  // Checked images, and the states that they hold.
  uint64_t image_count_ = 0, removal_count_ = 0, crash_count_ = 0, error_count_ = 0;
  uint64_t removal_count_at_fault_ = 0;
};

}  // namespace

void RunWithFaults(WorkloadPlan workload, const FaultPlan& faults) {
  if (!kHasIoHooks) GTEST_SKIP() << "a sanitizer build cannot simulate power cuts or I/O errors";
  FaultInjector(*GenerateHistory(std::move(workload)), faults).Run();
}

}  // namespace keyway::validator
