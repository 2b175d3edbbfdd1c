// SPDX-License-Identifier: Apache-2.0
//
// Tests keyway.kv-store/1 against a failing disk: changed bytes, unreadable blocks and failed syncs.
#include <sys/mman.h>

#include <atomic>
#include <cerrno>
#include <filesystem>
#include <fstream>
#include <new>

#include "kv_store_faults.h"
#include "kv_store_workload.h"
#include "shortest.h"

namespace keyway::validator {
namespace {

struct DamagePlace {
  std::string file;
  off_t offset = 0;
};

// Chooses bytes that are spread over each kind of file. Small files are left out: even a careful engine cannot tell damage
// there from an append that a crash has interrupted.
std::vector<DamagePlace> ChooseDamagePlaces(const std::string& directory, std::mt19937_64* random) {
  constexpr uintmax_t kFileBytesMin = 64 << 10;
  constexpr size_t kPlacesPerKind = 5, kBlockBytes = 512;
  std::map<std::string, std::vector<DamagePlace>> blocks;  // By the kind of file.
  for (const auto& entry : std::filesystem::recursive_directory_iterator(directory)) {
    if (!entry.is_regular_file() || entry.file_size() < kFileBytesMin) continue;
    const std::string name = entry.path().lexically_relative(directory);
    std::ifstream file(entry.path(), std::ios::binary);
    std::string block(kBlockBytes, '\0');
    for (off_t at = 0; file.read(block.data(), kBlockBytes); at += kBlockBytes) {
      if (block.find_first_not_of('\0') != std::string::npos)
        blocks[RemoveDigits(name)].push_back({name, at});
    }
  }
  std::vector<DamagePlace> places;
  for (const auto& [kind, used] : blocks) {
    places.push_back({used[0].file, used[0].offset + static_cast<off_t>((*random)() % 16)});  // A header.
    for (size_t i = 0; i < kPlacesPerKind; ++i) {
      places.push_back(used[(i * used.size() + (*random)() % used.size()) / kPlacesPerKind]);
      places.back().offset += static_cast<off_t>((*random)() % kBlockBytes);
    }
  }
  return places;
}

// Only the children of this process load the engine: see ForkBeforeLoading().
class KvStoreDamage : public DurableKvStore {
 protected:
  // A small store still lies in an engine's log, and a large one in its merged files. `trial` runs in a child, on a copy
  // of the store.
  void RunTrials(const std::function<void(const DamagePlace&)>& trial) {
    for (const uint64_t batch_count : {3, 21}) {
      FillStore(batch_count);
      if (HasFailure()) return;
      const DiskImage image = SimulatedDisk(directory_).MakeImage(Loss::kAllUnsynced, &random_);
      for (const DamagePlace& place : ChooseDamagePlaces(directory_, &random_)) {
        WriteImage(image, directory_);
        const std::string fault = InAChild([&] { return CatchFault([&] { trial(place); }).text; });
        if (!fault.empty())
          FAIL() << "with damage at byte " << place.offset << " of " << place.file << ", " << fault;
        ++trial_count_;
      }
    }
    if (trial_count_ == 0) GTEST_SKIP() << "the engine keeps no file of 64 KiB or more in its option dir";
    Tell("note", std::to_string(trial_count_) + " places damaged");
  }

  // A start may fail with any code, because the node then exits. In that case, the damage comes after the start.
  void UseDamagedStore(const std::function<void(bool)>& set_damage) {
    set_damage(true);
    if (Open() != KW_OK) {
      set_damage(false);
      if (Open() != KW_OK) return;
      set_damage(true);
    }
    // Every third trial reads nothing, because an engine may refuse all writes once it knows of damage.
    if (trial_count_ % 3 != 2 && !ReadEverything()) return;
    // A reclaim must not drop the pairs that it cannot read.
    if (trial_count_ % 3 == 1 && Has(KW_KV_CAP_RECLAIM) && store_.Reclaim() == KW_OK) ReadEverything();
    // An engine that expands a range delete scans the range. If it ignores an error there, the keys return once the disk
    // delivers the right bytes again.
    if (store_.Write(Batch().DeleteRange(kRecordTable, std::string(1, '\0'), "")) != KW_OK) return;
    set_damage(false);
    if (!ReadTable(kRecordTable).empty()) {
      throw StoreFault{"a DELETE_RANGE of the whole table returned KW_OK, but left keys"};
    }
  }

  bool requires_data_loss_ = false;
  size_t trial_count_ = 0;

 private:
  // Damage at the very end of a log looks like an interrupted write, so the last two batches may be lost.
  void FillStore(uint64_t batch_count) {
    const BatchPlan shapes[] = {{kAppend, 44 * batch_count, 700}, {}, {kOverwrite, 100, 700}};
    WorkloadPlan plan = {.batch_count = batch_count + 2, .period = 1000};
    plan.cycle.assign(plan.batch_count, {kAppend, 1, 20'000});
    for (size_t i = 0; i < batch_count; ++i) plan.cycle[i] = shapes[i % std::size(shapes)];
    history_ = GenerateHistory(plan);
    std::filesystem::remove_all(directory_);
    const std::string fault = InAChild([&] {
      InstallIoHook(directory_, [](const IoEvent&) { return 0; });
      WorkProgress progress;
      return RunWorkload(engine(), directory_, *history_, {&progress}).text;
    });
    if (!fault.empty()) FAIL() << fault;
  }

  // Returns whether a read reported an error.
  bool ReadEverything() {
    const uint64_t last = history_->plan().batch_count;
    bool has_error = false;
    for (uint32_t i = 0; i < 3 * KW_KV_TABLE_COUNT; ++i) {
      const uint32_t table = i / 3, way = i % 3;
      std::optional<CheckedView> view;
      const StoreFault fault = CatchFault([&] {
        view.emplace(&store_, *history_, last - 2);
        view->FindState(last, [&] { way == 2 ? view->CheckGets(table) : view->CheckScan(table, way == 1); });
      });
      if (fault.text.empty()) continue;
      if (fault.code == KW_OK) throw StoreFault{fault.text + "; the engine reported no error"};
      if (view && requires_data_loss_ && fault.code != KW_DATA_LOSS)
        throw StoreFault{fault.text + "; expected DATA_LOSS"};
      has_error = true;
    }
    return has_error;
  }
};

PROMISE(KvStoreDamage, ReportsChangedBytes,
        "a read that meets damage returns DATA_LOSS; an engine without checksums declares "
        "KW_KV_CAP_NO_CHECKSUMS") {
  if (((ProbeStore().caps | ProbeWrappedStore().caps) & KW_KV_CAP_NO_CHECKSUMS) != 0) {
    GTEST_SKIP()
        << "the engine declares KW_KV_CAP_NO_CHECKSUMS, so only the kernel's checksums detect changed bytes";
  }
  requires_data_loss_ = true;
  RunTrials([&](const DamagePlace& place) {
    std::fstream file(directory_ + "/" + place.file, std::ios::binary | std::ios::in | std::ios::out);
    const int byte = file.seekg(place.offset).get();
    InstallIoHook(directory_, [](const IoEvent&) { return 0; });
    UseDamagedStore([&](bool is_damaged) {
      file.seekp(place.offset).put(static_cast<char>(is_damaged ? byte ^ 0x10 : byte)).flush();
    });
  });
}

PROMISE(
    KvStoreDamage, ReportsUnreadableBlocks,
    "a read that fails with EIO is an error, never an absent key, the end of a range or the end of a log") {
  if (!kHasIoHooks) GTEST_SKIP() << "a sanitizer build cannot make reads fail";
  void* const shared =
      ::mmap(nullptr, sizeof(uint64_t), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  ASSERT_NE(shared, MAP_FAILED);
  auto* const failed_reads = new (shared) std::atomic<uint64_t>(0);  // The children count in it.
  RunTrials([&](const DamagePlace& place) {
    static std::atomic<bool> is_unreadable = false;
    const auto fail_read = [place, failed_reads](const IoEvent& event) {
      const bool covers_place = is_unreadable && event.kind == IoEvent::kRead &&
                                event.begin <= place.offset && place.offset < event.end;
      if (!covers_place || !std::string_view(event.path).ends_with("/" + place.file)) return 0;
      ++*failed_reads;
      return EIO;
    };
    InstallIoHook(directory_, fail_read, /*reports_all=*/true);
    UseDamagedStore([](bool is_damaged) { is_unreadable = is_damaged; });
  });
  if (HasFailure() || IsSkipped()) return;
  if (*failed_reads == 0) {
    EndWithoutCheck("no read failed: the engine reads its files through mmap, stdio or raw system calls");
  }
  Tell("note", std::to_string(*failed_reads) + " reads failed");
}

PROMISE(KvStoreDamage, ReportsAFailedSync,
        "sync: returns KW_OK only if every earlier write has reached the disk, also after a failed or short "
        "write") {
  RunWithFaults({.batch_count = 26}, {.injects_errors = true});
}

}  // namespace
}  // namespace keyway::validator
