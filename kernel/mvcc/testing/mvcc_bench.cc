// SPDX-License-Identifier: Apache-2.0
//
// Micro benchmark: mvcc_bench [keys [events]]. Prints nanoseconds per operation and bytes per key.
#include <malloc.h>
#include <time.h>
#include <unistd.h>

#include <algorithm>
#include <cinttypes>
#include <cstdio>
#include <cstdlib>
#include <random>
#include <string>
#include <vector>

#include "kernel/mvcc/index_segment.h"
#include "kernel/mvcc/mvcc.h"
#include "kernel/mvcc/range_reader.h"
#include "kernel/mvcc/txn_run.h"

namespace keyway::mvcc {
namespace {

class AllLeases : public LeaseKeys {
 public:
  bool Exists(int64_t) const override { return true; }
  void Attach(int64_t, std::string_view) override {}
  void Detach(int64_t, std::string_view) override {}
  void Forget(int64_t) override {}
};

// Processor time of this thread, so that other work on the machine counts little.
double Now() {
  timespec time{};
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
  return static_cast<double>(time.tv_sec) + static_cast<double>(time.tv_nsec) * 1e-9;
}

// 24 bytes, in random order of `i`.
std::string KeyOf(uint64_t i) {
  char key[32];
  std::snprintf(key, sizeof(key), "/registry/pods/%09" PRIu64, (i * 2654435761u) % 1000000007u);
  return std::string(key, 24);
}

struct Bench {
  explicit Bench(size_t cache_bytes) : mvcc({.cache_bytes = cache_bytes}, &leases) {}

  AllLeases leases;
  Mvcc mvcc;
  std::vector<std::string> keys;
  std::vector<Change> changes;
  std::mt19937_64 random{1};

  const std::string& Any() { return keys[random() % keys.size()]; }
  void Put(std::string_view key, std::string_view value, int64_t lease = 0) {
    kw_op op{};
    op.kind = KW_OP_PUT;
    op.key = ToSlice(key);
    op.value = ToSlice(value);
    op.lease = lease;
    kw_txn txn{};
    txn.then_ops = &op;
    txn.then_count = 1;
    ReplyPtr reply(Reply::New());
    TxnRun run(&mvcc, txn, reply.get());
    if (run.Step(1000) != Progress::kDone || !run.outcome().ok()) std::abort();
  }
  // Calls `use` with eight keys, after prefetching them together as the server does.
  template <typename Use>
  void UseGroup(Use use) {
    std::string_view group[KeyIndex::kPrefetchedMax];
    for (std::string_view& key : group) key = Any();
    mvcc.Prefetch(group);
    for (std::string_view key : group) use(key);
  }
  void Stored() {
    changes.clear();
    mvcc.TakeChanges(SIZE_MAX, [this](const Change& change) { changes.push_back(change); });
    mvcc.OnStored(mvcc.revision());
  }
  void Read(const kw_range& range) {
    ReplyPtr reply(Reply::New());
    RangeReader reader(&mvcc, range, reply.get());
    Progress progress;
    while ((progress = reader.Step(1000)) == Progress::kMore) {
    }
    if (progress != Progress::kDone || !reader.outcome().ok()) std::abort();
  }
};

template <typename Run>
void Measure(const char* name, size_t count, size_t per, Run run) {
  double begin = Now();
  for (size_t i = 0; i < count; ++i) run(i);
  double ns = (Now() - begin) * 1e9 / static_cast<double>(count * per);
  std::printf("%-44s %10.1f ns\n", name, ns);
}

size_t ResidentBytes() {
  FILE* file = std::fopen("/proc/self/statm", "r");
  size_t total = 0, resident = 0;
  if (file == nullptr || std::fscanf(file, "%zu %zu", &total, &resident) != 2) std::abort();
  std::fclose(file);
  return resident * static_cast<size_t>(sysconf(_SC_PAGESIZE));
}

// The index alone: a restore without values, into no cache.
void MeasureMemory(size_t count) {
  AllLeases leases;
  size_t before = ResidentBytes();
  Mvcc mvcc({.cache_bytes = 0, .recent_bytes = 0}, &leases);
  double begin = Now();
  for (size_t i = 0; i < count; ++i) {
    std::string key = KeyOf(i);
    int64_t main = static_cast<int64_t>(i) + 2;
    SharedBytes record =
        EncodeRecord({.key = key, .create_revision = main, .mod_revision = main, .version = 1});
    mvcc.RestoreRecord({main, 0}, record.view());
  }
  mvcc.FinishRestore(static_cast<int64_t>(count) + 1, 0, true);
  std::printf("%-44s %10.1f ns\n", "restore, random key order",
              (Now() - begin) * 1e9 / static_cast<double>(count));
  malloc_trim(0);
  double resident = static_cast<double>(ResidentBytes() - before) / static_cast<double>(count);
  std::printf("%-44s %10.1f bytes\n", "index per key of 24 bytes, resident", resident);
}

void MeasurePuts(Bench* bench) {
  const size_t count = bench->keys.size();
  const std::string value(100, 'v');
  const auto put = [&](size_t i, std::string_view key) {
    bench->Put(key, value);
    if (i % 64 == 63) bench->Stored();
  };
  Measure("put of a new key, random order", count, 1, [&](size_t i) { put(i, bench->keys[i]); });
  Measure("put of an existing key, random", count, 1, [&](size_t i) { put(i, bench->Any()); });
  Measure("  prefetched in groups", 200000, 8, [&](size_t i) {
    bench->UseGroup([&](auto key) { bench->Put(key, value); });
    if (i % 8 == 7) bench->Stored();
  });
  Measure("put of one key", 1000000, 1, [&](size_t i) { put(i, bench->keys[0]); });
  Measure("put of one of 1000 keys", 300000, 1, [&](size_t i) { put(i, bench->keys[i % 1000]); });
  bench->Stored();
}

void MeasureReads(Bench* bench) {
  const size_t count = bench->keys.size();
  const std::string zero(1, '\0');
  Measure("range of one key, random", count, 1, [&](size_t) { bench->Read({.key = ToSlice(bench->Any())}); });
  Measure("  prefetched in groups", 200000, 8,
          [&](size_t) { bench->UseGroup([&](auto key) { bench->Read({.key = ToSlice(key)}); }); });
  Measure("range of one of 1000 keys", 1000000, 1,
          [&](size_t i) { bench->Read({.key = ToSlice(bench->keys[i % 1000])}); });
  const auto many = [&](uint8_t flags) {
    return [bench, &zero, flags](size_t) {
      bench->Read({.key = ToSlice(bench->Any()), .end = ToSlice(zero), .limit = 10000, .flags = flags});
    };
  };
  Measure("range of 10000 keys, per key (no count)", 200, 10000, many(KW_RANGE_NO_COUNT));
  Measure("  keys only", 200, 10000, many(KW_RANGE_KEYS_ONLY | KW_RANGE_NO_COUNT));
  const auto all = [&](int64_t revision) {
    return [bench, &zero, revision](size_t) {
      const kw_slice key = ToSlice(zero);
      bench->Read({.key = key, .end = key, .revision = revision, .flags = KW_RANGE_COUNT_ONLY});
    };
  };
  Measure("count of all keys, per key", 5, count, all(0));
  Measure("  at the revision before the updates", 5, count, all(static_cast<int64_t>(count) + 1));
}

void MeasureCompaction(Mvcc* mvcc, size_t count) {
  if (!mvcc->ApplyCompact(mvcc->revision()).ok()) std::abort();
  std::vector<Revision> deleted;
  double longest = 0, begin = Now();
  while (mvcc->compacting()) {
    double step = Now();
    deleted.clear();
    mvcc->CompactStep(1000, &deleted);
    longest = std::max(longest, Now() - step);
  }
  std::printf("%-44s %10.1f ns, longest step of 1000 keys %.0f us\n", "compaction, per key",
              (Now() - begin) * 1e9 / static_cast<double>(count), longest * 1e6);
}

void MeasureCheckpoint(const KeyIndex& index) {
  constexpr size_t kSegmentBytes = 16'000;
  std::vector<std::string> segments;
  Measure("checkpoint, per key", 1, index.item_count(), [&](size_t) {
    SegmentEnd previous;
    for (bool is_done = false; !is_done;) {
      SegmentEncoder encoder(index, previous);
      is_done = encoder.AppendThrough({.is_last = true}, kSegmentBytes);
      segments.push_back(encoder.bytes());
      previous = encoder.end();
    }
  });
  KeyIndex loaded;
  Measure("load from a checkpoint, per key", 1, index.item_count(), [&](size_t) {
    IndexLoader loader(&loaded);
    std::vector<Revision> added;
    for (const std::string& segment : segments) {
      added.clear();
      if (!loader.Add(segment, {}, &added)) std::abort();
    }
  });
}

// Writes Kubernetes events for random pods, with one lease for 1,000 of them.
void MeasureEvents(size_t count) {
  std::printf("%zu events of 59 bytes, values of 500 bytes\n", count);
  const size_t before = ResidentBytes();
  Bench bench(64u << 20);
  const std::string value(500, 'v');
  Measure("put with a lease", count, 1, [&](size_t i) {
    const uint64_t pod = bench.random() % (count / 9 + 1);
    char key[80];
    std::snprintf(key, sizeof key,
                  "/registry/events/ns-%05" PRIu64 "/app-%06" PRIu64 "-%05" PRIx64 ".%016" PRIx64, pod / 3000,
                  pod % 1000000, pod * 2654435761u % 0x100000, uint64_t{bench.random()});
    bench.Put(key, value, static_cast<int64_t>((uint64_t{1} << 62) + i / 1000));
    if (i % 64 == 63) bench.Stored();
  });
  std::printf("%-44s %10.1f MiB\n", "resident, with a cache of 64 MiB",
              static_cast<double>(ResidentBytes() - before) / (1 << 20));
  for (const int64_t age : {0, 10'000, 100'000}) {
    const std::string name = "count, " + std::to_string(age) + " revisions back";
    const int64_t revision = std::max<int64_t>(bench.mvcc.revision() - age, 1);
    Measure(name.c_str(), 3, 1, [&](size_t) {
      bench.Read(
          {.key = ToSlice("/"), .end = ToSlice("0"), .revision = revision, .flags = KW_RANGE_COUNT_ONLY});
    });
  }
  MeasureCheckpoint(bench.mvcc.index());
}

void Main(size_t count) {
  std::printf("%zu keys of 24 bytes, values of 100 bytes\n", count);
  MeasureMemory(count);
  Bench bench(512u << 20);
  for (size_t i = 0; i < count; ++i) bench.keys.push_back(KeyOf(i));
  MeasurePuts(&bench);
  MeasureReads(&bench);
  MeasureCompaction(&bench.mvcc, count);
}

}  // namespace
}  // namespace keyway::mvcc

int main(int argc, char** argv) {
  // As the daemon should: with fast bins a free() of something large now and then sorts all small free
  // chunks, which showed as compaction steps of 50 ms.
  mallopt(M_MXFAST, 0);
  const size_t count = argc > 1 ? static_cast<size_t>(std::atoll(argv[1])) : 1000000;
  argc > 2 ? keyway::mvcc::MeasureEvents(count) : keyway::mvcc::Main(count);
  return 0;
}
