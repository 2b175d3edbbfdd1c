// SPDX-License-Identifier: Apache-2.0
//
// The tests of --cluster: three real members with the plugin, taken through an operator's procedures.
#include <filesystem>
#include <fstream>
#include <iomanip>
#include <sstream>

#include "keyway/descriptor.h"
#include "keyway/files.hpp"
#include "keyway/keys.h"
#include "kv_store_workload.h"
#include "runner.h"
#include "subject.h"
#include "test_cluster.h"

namespace keyway::validator {
namespace {

// Returns the files below `directory` that contain `text`.
std::vector<std::string> FindFilesWith(const std::string& directory, const std::string& text) {
  std::vector<std::string> files;
  for (const auto& entry : std::filesystem::recursive_directory_iterator(directory)) {
    std::string bytes;
    if (entry.is_regular_file() && ReadNamedFile(entry.path(), size_t{1} << 30, &bytes).empty() &&
        bytes.find(text) != std::string::npos) {
      files.push_back(entry.path());
    }
  }
  return files;
}

struct ClusterSpeed {
  double puts_per_second = 0, reads_per_second = 0;
};

// The reads follow a restart, so that they come from the store and not from the kernel's cache.
ClusterSpeed MeasureCluster(const std::string& directory, const TestCluster::MakeSections& make_sections) {
  const auto seconds_since = [](uint64_t begin_ns) {
    return static_cast<double>(Alarms::Now() - begin_ns) / 1e9;
  };
  TestCluster cluster(directory);
  for (size_t i = 0; i < TestCluster::kSize; ++i) cluster.Configure(i, make_sections);
  cluster.StartAll();
  if (::testing::Test::HasFailure()) return {};
  uint64_t begin_ns = Alarms::Now();
  cluster.StartWriters();
  // 100 MB are more than the kernel buffers for a slow engine. A slow machine ends earlier.
  for (int step = 0; step < 20 && seconds_since(begin_ns) < 10; ++step) cluster.AwaitWrites(100);
  cluster.StopWriters();
  const double write_seconds = seconds_since(begin_ns);
  cluster.Stop(0);
  cluster.Start(0);
  if (::testing::Test::HasFailure()) return {};
  begin_ns = Alarms::Now();
  const auto keys = static_cast<double>(cluster.CheckMember(0));
  return {keys / write_seconds, keys / seconds_since(begin_ns)};
}

class Cluster : public ::testing::Test {
 protected:
  void SetUp() override {
    for (const char* const name : {"keywayd", "keywayctl"}) {
      const std::string program = NodeProcess::Program(name);
      ASSERT_TRUE(std::filesystem::exists(program))
          << program << " does not exist: install the packages keyway and keyway-ctl";
    }
    std::erase_if(flags.options,
                  [](const std::string& option) { return option.starts_with("dir="); });  // Each has its own.
    Manifest manifest;  // The probe must come before this process loads the library.
    ASSERT_EQ(ReadManifest(flags.file, &manifest), "");
    section_ = FindClusterSection(manifest.provides[0]);
    is_volatile_ = section_ == "[storage]" && (ProbeStore().caps & KW_KV_CAP_VOLATILE) != 0;
  }

  // The short log makes a member depend on its store, and soon need a snapshot.
  void Configure(size_t index, const std::string& more_sections = "") {
    cluster_.Configure(index, [&](const std::string& directory) {
      const std::string log = section_ == "[log]" ? "" : "[log]\nsegment_bytes = '1MiB'\n";
      return "[raft]\nlog_entries_kept = 10\n[check]\nlevel = 'cheap'\n" + log +
             SectionAsToml(section_, directory) + more_sections;
    });
  }
  void StartAndFill() {
    for (size_t i = 0; i < TestCluster::kSize; ++i) Configure(i);
    ASSERT_NO_FATAL_FAILURE(cluster_.StartAll());
    Write(100);
  }
  void Write(size_t transaction_count) {
    cluster_.StartWriters();
    cluster_.AwaitWrites(transaction_count);
    cluster_.StopWriters();
  }

  std::string section_;
  bool is_volatile_ = false;
  TestCluster cluster_{Scratch()};
};

PROMISE(Cluster, KeepsAcknowledgedWritesOverKills,
        "no acknowledged write is lost when members are killed under load") {
  ASSERT_NO_FATAL_FAILURE(StartAndFill());
  cluster_.DeleteAndCompact();
  cluster_.StartWriters();
  for (size_t victim = 0; victim < TestCluster::kSize && !HasFailure(); ++victim) {
    cluster_.AwaitWrites(40);
    cluster_.member(victim).Kill();
    cluster_.AwaitWrites(40);
    cluster_.Start(victim);
  }
  if (!is_volatile_ && !HasFailure()) {
    cluster_.AwaitWrites(40);
    for (size_t i = 0; i < TestCluster::kSize; ++i) cluster_.member(i).Kill();
    ASSERT_NO_FATAL_FAILURE(cluster_.StartAll());
    cluster_.AwaitWrites(10);
  }
  cluster_.StopWriters();
  cluster_.CheckAllMembers();
}

PROMISE(Cluster, CatchesUpFromASnapshot,
        "a member that lags behind the log installs a snapshot, and keeps it") {
  ASSERT_NO_FATAL_FAILURE(StartAndFill());
  cluster_.Stop(2);
  const auto count_snapshots = [&] {
    return MetricAt(cluster_.port(2), "etcd_network_snapshot_receive_success");
  };
  // The others truncate their logs by segments or by size, so the gap grows until it is large enough.
  for (size_t gap = 100; !HasFailure(); gap *= 4) {
    Write(gap);
    cluster_.DeleteAndCompact();
    ASSERT_NO_FATAL_FAILURE(cluster_.Start(2));
    cluster_.CheckMember(2);
    if (count_snapshots() != 0) break;
    ASSERT_LT(gap, 1600U) << "the member received no snapshot";
    cluster_.Stop(2);
  }
  cluster_.member(2).Kill();
  ASSERT_NO_FATAL_FAILURE(cluster_.Start(2));
  cluster_.CheckAllMembers();
}

PROMISE(Cluster, EncryptsExistingData, "[encryption] converts each member's data, and leaves no clear text") {
  if (is_volatile_) GTEST_SKIP() << "the engine is volatile";
  if (kw_has_id(Provider(nullptr).needs, KW_KEYS) != 0)
    GTEST_SKIP() << "the plugin already encrypts in the other tests";
  const std::string key_file = Scratch() + "/cluster.key";
  std::ofstream(key_file) << std::string(64, 'a') << "\n";
  ASSERT_NO_FATAL_FAILURE(StartAndFill());
  cluster_.StartWriters();
  for (size_t i = 0; i < TestCluster::kSize && !HasFailure(); ++i) {
    cluster_.AwaitWrites(10);
    cluster_.Stop(i);
    Configure(i, "[encryption]\nkey_file = '" + key_file + "'\n");
    cluster_.Start(i);
  }
  cluster_.StopWriters();
  cluster_.CheckAllMembers();
  cluster_.Stop(0);
  for (const std::string& file : FindFilesWith(cluster_.member(0).directory(), TestCluster::kValuePrefix)) {
    FAIL() << file << " has a value in clear text";
  }
}

PROMISE(Cluster, RestoresABackup,
        "`snapshot save` and `snapshot restore` give a new cluster with the same keys") {
  if (is_volatile_) GTEST_SKIP() << "the engine is volatile";
  ASSERT_NO_FATAL_FAILURE(StartAndFill());
  const std::string backup = Scratch() + "/backup.db";
  cluster_.CheckMember(0);  // The linearizable reads make the member apply all writes.
  ASSERT_NO_FATAL_FAILURE(cluster_.RunTool(0, {"snapshot", "save", backup}));
  for (size_t i = 0; i < TestCluster::kSize; ++i) {
    cluster_.member(i).Kill();
    std::filesystem::remove_all(cluster_.member(i).directory());
    std::filesystem::create_directory(cluster_.member(i).directory());
    Configure(i, "[cluster]\nstate = 'existing'\n");
    ASSERT_NO_FATAL_FAILURE(
        cluster_.RunTool(i, {"snapshot", "restore", backup, "--config", cluster_.member(i).config_file()}));
  }
  ASSERT_NO_FATAL_FAILURE(cluster_.StartAll());
  Write(10);
  cluster_.CheckAllMembers();
}

PROMISE(Cluster, WorksWithTheOfflineCommands,
        "`defrag`, `export` and `member recover` work on a stopped member") {
  if (is_volatile_) GTEST_SKIP() << "the engine is volatile";
  ASSERT_NO_FATAL_FAILURE(StartAndFill());
  cluster_.DeleteAndCompact();
  cluster_.CheckMember(0);
  for (size_t i = 0; i < TestCluster::kSize; ++i) cluster_.Stop(i);
  const std::string config = "--config=" + cluster_.member(0).config_file();
  cluster_.RunTool(0, {"defrag", config});
  cluster_.RunTool(0, {"export", Scratch() + "/export.db", config});
  cluster_.RunTool(0, {"member", "recover", "--yes", config});
  if (HasFailure()) return;
  ASSERT_NO_FATAL_FAILURE(cluster_.Start(0));
  cluster_.CheckMember(0);
}

PROMISE(Cluster, ReportsItsSpeed,
        "three members accept up to 100 MB of puts, and return them after a restart") {
  const ClusterSpeed own = MeasureCluster(
      Scratch() + "/own", [&](const std::string& directory) { return SectionAsToml(section_, directory); });
  std::filesystem::remove_all(Scratch() + "/own");
  if (HasFailure()) return;
  const ClusterSpeed bundled = MeasureCluster(Scratch() + "/bundled", [](const std::string&) { return ""; });
  const char* const name = section_ == "[storage]" ? "storage-lmdb"
                           : section_ == "[log]"   ? "log-segmented"
                                                   : "transport-tcp";
  const auto report = [&](const char* unit, double own_rate, double bundled_rate) {
    std::ostringstream line;
    line << std::fixed << std::setprecision(0) << own_rate << " " << unit << ", " << std::setprecision(2)
         << own_rate / bundled_rate << " times " << name;
    Tell("note", line.str());
  };
  report("puts/s", own.puts_per_second, bundled.puts_per_second);
  report("keys read/s", own.reads_per_second, bundled.reads_per_second);
}

}  // namespace
}  // namespace keyway::validator
