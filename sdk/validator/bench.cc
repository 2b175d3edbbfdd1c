// SPDX-License-Identifier: Apache-2.0
#include "bench.h"

#include <cstdio>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <random>

#include "bench_figures.h"
#include "identity.h"
#include "log.h"
#include "scratch.h"
#include "subject.h"
#include "transport_host.h"

namespace keyway::transport_test {
extern const kw_descriptor* transport_under_test;  // transport.cc
}

namespace keyway::validator {
namespace {

// ---- storage -------------------------------------------------------------------------------------------

// Batches of about 4 MiB, each synced. Values are parts of `pool`, which does not compress.
void Fill(Store* store, uint32_t table, const std::vector<std::string>& keys, std::string_view pool) {
  constexpr size_t kValueBytes = 300, kStep = (4 << 20) / kValueBytes;
  for (size_t at = 0; at < keys.size(); at += kStep) {
    std::vector<kw_kv_op> ops;
    for (size_t i = at; i < std::min(keys.size(), at + kStep); ++i) {
      ops.push_back({KW_KV_PUT, table, Slice(keys[i]),
                     Slice(pool.substr(i * 4099 % (pool.size() - kValueBytes), kValueBytes))});
    }
    Require(store->table->write(store->plugin(), ops.data(), ops.size(), &store->error), store->error);
    Require(store->Sync(), store->error);
  }
}
// As a compaction does: a bounded number at a time.
void Delete(Store* store, uint32_t table, const std::vector<std::string>& keys) {
  constexpr size_t kStep = 1 << 15;
  for (size_t at = 0; at < keys.size(); at += kStep) {
    std::vector<kw_kv_op> ops;
    for (size_t i = at; i < std::min(keys.size(), at + kStep); ++i) {
      ops.push_back({KW_KV_DELETE, table, Slice(keys[i]), {}});
    }
    Require(store->table->write(store->plugin(), ops.data(), ops.size(), &store->error), store->error);
    Require(store->Sync(), store->error);
  }
}

Figures MeasureStore(const Measured& measured) {
  const auto records = static_cast<size_t>(flags.records);
  Figures figures;
  Store store;
  Require(store.Open(measured.plugin, {{"dir", Scratch() + "/data"}}), store.error);
  std::mt19937_64 random(1);
  std::string pool(4 << 20, 0);
  for (char& c : pool) c = static_cast<char>(random());
  std::vector<std::string> keys;
  for (size_t i = 0; i < records; ++i) {
    char key[17];
    std::snprintf(key, sizeof key, "%016zx", i);
    keys.emplace_back(key);
  }
  Time("write, ascending keys, synced", records, &figures, [&] { Fill(&store, 1, keys, pool); });
  std::shuffle(keys.begin(), keys.end(), random);
  Time("write, random keys, synced", records, &figures, [&] { Fill(&store, 2, keys, pool); });
  Time("write of one key, synced", 200, &figures, [&] {
    for (int i = 0; i < 200; ++i) {
      Require(store.Write(Batch().Put(0, "applied", "value")), store.error);
      Require(store.Sync(), store.error);
    }
  });
  kw_kv_view* view = store.OpenView();
  if (view == nullptr) Stop(store.error.text);
  Time("get, random keys", records, &figures, [&] {
    for (const std::string& key : keys) {
      const kw_slice slice = Slice(key);
      kw_slice value;
      Require(store.table->get(store.plugin(), view, 1, &slice, 1, &value, &store.error), store.error);
    }
  });
  Time("scan", records, &figures, [&] { store.Scan(view, 1, {}, {}, false, 64); });
  store.CloseView(view);
  Time("open and close a view", 100000, &figures, [&] {
    for (int i = 0; i < 100000; ++i) store.CloseView(store.OpenView());
  });
  figures.emplace_back("MiB on disk", static_cast<double>(store.Stats().disk_bytes) / (1 << 20));
  Time("delete, random keys, synced", records, &figures, [&] { Delete(&store, 1, keys); });
  return figures;
}

// ---- log -----------------------------------------------------------------------------------------------

Figures MeasureLog(const Measured& measured) {
  constexpr size_t kAlone = 300, kTogether = 5000, kInFlight = 64;
  Figures figures;
  Log log;
  Require(log.Open(measured.plugin, Scratch() + "/data"), log.error);
  const Entry entry = {1, 1, std::string(1000, 'd')};
  uint64_t next = 1;
  Time("append of 1 KB, one at a time", kAlone, &figures, [&] {
    for (size_t i = 0; i < kAlone; ++i) Require(log.Append(next++, {entry}), log.error);
  });
  Time("append of 1 KB, 64 at a time", kTogether, &figures, [&] {
    std::deque<Log::Appending> appends;
    const auto finish = [&] {
      Require(appends.front().Wait(), log.error);
      appends.pop_front();
    };
    for (size_t i = 0; i < kTogether; ++i) {
      if (appends.size() == kInFlight) finish();
      appends.emplace_back();
      log.Begin(&appends.back(), next++, {entry}, nullptr);
    }
    while (!appends.empty()) finish();
  });
  Time("read", next - 1, &figures, [&] { log.Read(1, next); });
  return figures;
}

// ---- transport ------------------------------------------------------------------------------------------

Figures MeasureTransport(const Measured& measured) {
  using namespace transport_test;
  constexpr int kRoundTrips = 3000, kLarge = 300;
  transport_under_test = &measured.plugin;
  Figures figures;
  auto members = Connected(2);
  WaitUntilKnown(*members[0], *members[1]);
  Time("round trip of 100 bytes", kRoundTrips, &figures, [&] {
    for (int i = 0; i < kRoundTrips; ++i) {
      for (const size_t from : {0, 1}) {
        members[from]->Send(2 - from, std::string(100, 'x'), KW_LANE_CONTROL);
        if (!members[1 - from]->sink().WaitForFrames(1)) Stop("a frame was lost");
        members[1 - from]->sink().TakeFrames();
      }
    }
  });
  Time("frame of 1 MiB, back to back", kLarge, &figures, [&] {
    const std::string body(1 << 20, 'x');
    size_t arrived = 0;
    for (int sent = 0; arrived < kLarge;) {
      if (sent < kLarge && members[0]->Send(2, body)) {
        ++sent;
      } else if (!members[1]->sink().WaitForFrames(1)) {
        Stop("a frame was lost");
      }
      arrived += members[1]->sink().TakeFrames().size();
    }
  });
  return figures;
}

// ---- all -----------------------------------------------------------------------------------------------

struct Kind {
  const char *interface_id, *shipped;
  Figures (*measure)(const Measured&);
};
constexpr Kind kKinds[] = {{KW_KV_STORE, "storage-lmdb", MeasureStore},
                           {KW_LOG_STORE, "log-segmented", MeasureLog},
                           {KW_TRANSPORT, "transport-tcp", MeasureTransport},
                           {KW_API, "api-etcd", MeasureApi},
                           {KW_AUTHENTICATOR, "auth-password", MeasureAuthenticator},
                           {KW_OBSERVER, "metrics-prometheus", MeasureMetrics},
                           {KW_REQUEST_OBSERVER, "audit-file", MeasureRequestObserver},
                           {KW_BACKUP, "backup", MeasureBackup}};

double Median(std::vector<double> values) {
  std::sort(values.begin(), values.end());
  return values[values.size() / 2];
}

// What the shipped plugin does, too, with the ratio. What it does not is told alone.
void Tell(const std::string& name, double own, const std::vector<double>& others, nlohmann::json* json) {
  json->push_back({{"name", name}, {"value", own}, {"shipped", nullptr}, {"ratio", nullptr}});
  if (!others.empty()) json->back().update({{"shipped", Median(others)}, {"ratio", own / Median(others)}});
  if (flags.json) return;
  std::printf("%-38s %14.2f ", name.c_str(), own);
  others.empty() ? std::printf("%14s %7s\n", "-", "-")
                 : std::printf("%14.2f %7.2f\n", Median(others), own / Median(others));
}

}  // namespace

void Stop(const std::string& why) {
  std::fprintf(stderr, "Error: %s\n", why.c_str());
  std::filesystem::remove_all(work);
  std::exit(1);
}

int Bench(const Manifest& manifest) {
  const auto kind = std::find_if(std::begin(kKinds), std::end(kKinds), [&](const Kind& each) {
    return std::count(manifest.provides.begin(), manifest.provides.end(), each.interface_id) != 0;
  });
  std::string folder = ScratchTemplate("keyway-bench-");
  if (kind == std::end(kKinds))
    Stop(manifest.id + " provides " + manifest.provides[0] + ", which has no benchmark");
  if (::mkdtemp(folder.data()) == nullptr)
    Stop("cannot create " + folder + ": set TMPDIR to a writable directory");
  work = folder;
  const kw_descriptor& own = Provider(kind->interface_id);
  const bool is_tls = kind->measure == MeasureAuthenticator && Identity::KnowsCertificatesAlone(own);
  const std::string other = is_tls ? "auth-mtls" : kind->shipped;
  const kw_descriptor* const shipped = MaybeShipped(other);
  if (shipped == nullptr) Stop(other + ".so is not in " + flags.plugins + " (--plugins DIRECTORY)");
  const std::string place =
      other == "backup" ? "to = '" + work + "/backups'\n" : "listen = ['http://127.0.0.1:0']\n";
  const Measured sides[] = {{own, "plugin = '" + flags.file + "'\n" + OptionsAsToml(), flags.token},
                            {*shipped, "plugin = '" + other + "'\n" + place, ""}};
  std::vector<std::string> names;
  std::map<std::string, std::vector<double>> measured[2];
  for (int round = 0; round < flags.rounds; ++round) {
    for (const size_t side : {0, 1}) {
      std::filesystem::remove_all(Scratch());
      std::filesystem::create_directory(Scratch());
      for (const auto& [name, value] : kind->measure(sides[side])) {
        if (round == 0 && side == 0) names.push_back(name);
        measured[side][name].push_back(value);
      }
    }
  }
  std::filesystem::remove_all(folder);
  nlohmann::json json = nlohmann::json::array();
  if (!flags.json)
    std::printf("%-38s %14s %14s %7s\n", "us each", manifest.id.c_str(), other.c_str(), "ratio");
  for (const std::string& name : names) Tell(name, Median(measured[0][name]), measured[1][name], &json);
  if (flags.json) std::printf("%s\n", json.dump(2).c_str());
  return 0;
}

}  // namespace keyway::validator
