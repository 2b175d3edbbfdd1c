// SPDX-License-Identifier: Apache-2.0
//
// check perf, check datascale: what a cluster can do, measured by writing keys that are deleted again.
#include <signal.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cmath>
#include <cstdio>
#include <map>
#include <mutex>
#include <random>
#include <thread>

#include "client/client.h"
#include "commands.h"
#include "client/http_get.h"
#include "keys/kv.h"
#include "output/output.h"

namespace keyway::ctl {
namespace {

using Clock = std::chrono::steady_clock;

struct CheckFlags {
  std::string load = "s", prefix;
  bool compacts = false, defragments = false;
};

struct Load {
  const char *name, *long_name;
  int perf_writes_per_second;
  int datascale_writes;
  int clients;
};
constexpr Load kLoads[] = {{"s", "small", 150, 10'000, 50},
                           {"m", "medium", 1000, 100'000, 200},
                           {"l", "large", 8000, 1'000'000, 500},
                           {"xl", "xLarge", 15000, 3'000'000, 1000}};
constexpr auto kPerfDuration = std::chrono::seconds(60);

std::atomic<bool> is_interrupted{false};

struct Results {
  std::vector<double> seconds;        // Of those that succeeded.
  std::map<std::string, int> errors;  // How often, by text.
  double total_seconds = 0;
};

// Writes random keys with as many clients as the load has. `end`: when to stop; `pause` lies between two of all writes.
class Writers {
 public:
  Writers(const Context& context, const std::string& prefix, size_t key_bytes, size_t value_bytes)
      : context_(context), prefix_(prefix), key_bytes_(key_bytes), value_(value_bytes, '\0') {}

  Results Run(int clients, int64_t writes_max, Clock::duration pause, Clock::duration duration) {
    const auto begin = Clock::now();
    std::vector<std::thread> threads;
    for (int i = 0; i < clients; ++i) {
      threads.emplace_back(
          [=, this] { Write(static_cast<uint64_t>(i), begin, writes_max, pause, duration); });
    }
    while (isatty(STDERR_FILENO) == 1 && !is_done_ && !is_interrupted) {
      std::fprintf(stderr, "\r%lld writes ", static_cast<long long>(next_));
      std::this_thread::sleep_for(std::chrono::milliseconds(200));  // How often the line is redrawn.
    }
    for (std::thread& thread : threads) thread.join();
    if (isatty(STDERR_FILENO) == 1) std::fputs("\r\x1b[K", stderr);
    results_.total_seconds = std::chrono::duration<double>(Clock::now() - begin).count();
    return std::move(results_);
  }

 private:
  void Write(uint64_t seed, Clock::time_point begin, int64_t writes_max, Clock::duration pause,
             Clock::duration duration) {
    Client client(context_);
    std::mt19937_64 random(std::random_device{}() + seed);
    while (!is_interrupted) {
      const int64_t index = next_++;
      const Clock::time_point due = begin + index * pause;
      if (index >= writes_max || due - begin >= duration) break;
      std::this_thread::sleep_until(due);
      etcdserverpb::PutRequest request;
      std::string key(key_bytes_, '\0');
      for (size_t i = 0; i < 8; ++i) key[i] = static_cast<char>(random() % 255 + 1);
      request.set_key(prefix_ + key);
      request.set_value(value_);
      etcdserverpb::PutResponse response;
      const auto sent = Clock::now();
      const int code = client.Call(kPut, request, &response);
      const double seconds = std::chrono::duration<double>(Clock::now() - sent).count();
      const std::lock_guard lock(mutex_);
      if (code == kOk) {
        results_.seconds.push_back(seconds);
      } else {
        ++results_.errors[client.error()];
      }
    }
    is_done_ = true;
  }

  const Context& context_;
  const std::string prefix_;
  const size_t key_bytes_;
  const std::string value_;
  std::atomic<int64_t> next_{0};
  std::atomic<bool> is_done_{false};
  std::mutex mutex_;
  Results results_;  // Guarded by mutex_.
};

const Load* FindLoad(const std::string& name) {
  for (const Load& load : kLoads) {
    if (name == load.name || name == load.long_name) return &load;
  }
  return nullptr;
}

void SetPrefix(const std::string& prefix, std::string* key, std::string* end) {
  *key = prefix;
  SetRange(true, false, key, end);
}

// Refuses a prefix that is in use: its keys would be deleted.
int CheckPrefix(Client* client, const std::string& prefix) {
  etcdserverpb::RangeRequest request;
  SetPrefix(prefix, request.mutable_key(), request.mutable_range_end());
  request.set_limit(1);
  etcdserverpb::RangeResponse response;
  const int code = client->Call(kRange, request, &response);
  if (code != kOk) return client->Report(code);
  if (response.kvs().empty()) return kOk;
  return Fail(kInvalidInput, "prefix " + Quoted(prefix) + " has keys. Delete with 'keywayctl del --prefix " +
                                 prefix + "' first");
}

// Deletes what was written, and does what the flags want.
int CleanUp(Client* client, const CheckFlags& flags) {
  etcdserverpb::DeleteRangeRequest request;
  SetPrefix(flags.prefix, request.mutable_key(), request.mutable_range_end());
  etcdserverpb::DeleteRangeResponse response;
  int code = client->CallPatiently(kDeleteRange, request, &response);
  if (code != kOk) {
    PrintLine("FAIL: Cleanup failed during key deletion: ERROR(" + client->error() + ")");
    return code;
  }
  if (flags.compacts) {
    etcdserverpb::CompactionRequest compaction;
    compaction.set_revision(response.header().revision());
    compaction.set_physical(true);
    PrintLine("Compacting with revision " + std::to_string(compaction.revision()));
    etcdserverpb::CompactionResponse compacted;
    code = client->CallPatiently(kCompact, compaction, &compacted);
    if (code != kOk) return client->Report(code);
    PrintLine("Compacted with revision " + std::to_string(compaction.revision()));
  }
  for (const std::string& endpoint : client->context().flags.endpoints) {
    if (!flags.defragments) break;
    PrintLine("Defragmenting " + Quoted(endpoint));
    Client one(client->context(), {endpoint});
    etcdserverpb::DefragmentResponse defragmented;
    code = one.CallPatiently(kDefragment, etcdserverpb::DefragmentRequest(), &defragmented);
    if (code != kOk) return one.Report(code);
    PrintLine("Defragmented " + Quoted(endpoint));
  }
  return kOk;
}

bool PrintErrors(const Results& results) {
  if (results.errors.empty()) return true;
  PrintLine("FAIL: too many errors");
  for (const auto& [text, count] : results.errors) {
    PrintLine("FAIL: ERROR(" + text + ") -> " + std::to_string(count));
  }
  return false;
}

std::string Seconds(double seconds) {
  char text[32];
  std::snprintf(text, sizeof text, "%fs", seconds);
  return text;
}

bool Judge(const Results& results, int wanted_per_second) {
  bool is_good = PrintErrors(results);
  const auto judge = [&](bool is_passed, const std::string& passed, const std::string& failed) {
    PrintLine(is_passed ? "PASS: " + passed : failed);
    is_good = is_good && is_passed;
  };
  const double count = static_cast<double>(results.seconds.size());
  double slowest = 0, sum = 0, squares = 0;
  for (const double each : results.seconds) {
    slowest = std::max(slowest, each);
    sum += each;
    squares += each * each;
  }
  const double mean = sum / std::max(count, 1.0);
  const double deviation = std::sqrt(std::max(squares / std::max(count, 1.0) - mean * mean, 0.0));
  const double per_second = count / results.total_seconds;
  const std::string rate = std::to_string(static_cast<int>(per_second) + 1) + " writes/s";
  judge(per_second > 0.9 * wanted_per_second, "Throughput is " + rate, "FAIL: Throughput too low: " + rate);
  judge(slowest <= 0.5, "Slowest request took " + Seconds(slowest),
        "Slowest request took too long: " + Seconds(slowest));
  judge(deviation <= 0.1, "Stddev is " + Seconds(deviation), "Stddev too high: " + Seconds(deviation));
  return is_good;
}

int RunPerf(const Context& context, const CheckFlags& flags) {
  const Load* const load = FindLoad(flags.load);
  if (load == nullptr) return Fail(kBadFeature, "unknown load option " + flags.load);
  Client client(context);
  if (const int code = CheckPrefix(&client, flags.prefix); code != kOk) return code;
  signal(SIGINT, [](int) { is_interrupted = true; });
  const auto pause =
      std::chrono::duration_cast<Clock::duration>(std::chrono::seconds(1)) / load->perf_writes_per_second;
  const Results results =
      Writers(context, flags.prefix, 256, 1024).Run(load->clients, INT64_MAX, pause, kPerfDuration);
  if (const int code = CleanUp(&client, flags); code != kOk) return code;
  const bool is_good = Judge(results, load->perf_writes_per_second);
  PrintLine(is_good ? "PASS" : "FAIL");
  return is_good ? kOk : kError;
}

// What the first endpoint says that its process has in memory; 0 if it does not.
double ResidentBytes(const Context& context) {
  std::string body, error;
  if (HttpGet(context, context.flags.endpoints.front(), "/metrics", &body, &error) != kOk) {
    PrintLine("fetch error: " + error);
    return 0;
  }
  const std::string name = "\nprocess_resident_memory_bytes ";
  const size_t at = body.find(name);
  return at == std::string::npos ? 0 : std::strtod(body.c_str() + at + name.size(), nullptr);
}

int RunDatascale(const Context& context, const CheckFlags& flags) {
  const Load* const load = FindLoad(flags.load);
  if (load == nullptr) return Fail(kBadFeature, "unknown load option " + flags.load);
  Client client(context);
  if (const int code = CheckPrefix(&client, flags.prefix); code != kOk) return code;
  const char* const unreadable = "FAIL: Could not read process_resident_memory_bytes ";
  const double before = ResidentBytes(context);
  if (before == 0) {
    PrintLine(unreadable + std::string("before the put operations."));
    return kError;
  }
  PrintLine("Start data scale check for work load [" + std::to_string(load->datascale_writes) +
            " key-value pairs, 1024 bytes per key-value, " + std::to_string(load->clients) +
            " concurrent clients].");
  std::fflush(stdout);
  signal(SIGINT, [](int) { is_interrupted = true; });
  const Results results =
      Writers(context, flags.prefix, 512, 512)
          .Run(load->clients, load->datascale_writes, Clock::duration(0), std::chrono::hours(24));
  const double after = ResidentBytes(context);
  if (const int code = CleanUp(&client, flags); code != kOk) return code;
  if (after == 0) {
    PrintLine(unreadable + std::string("after the put operations."));
    return kError;
  }
  if (!PrintErrors(results)) return kError;
  char text[80];
  std::snprintf(text, sizeof text, "PASS: Approximate system memory used : %.2f MB.",
                (after - before) / (1 << 20));
  PrintLine(text);
  return kOk;
}

void AddCheck(Command* check, const char* name, const char* help, const char* prefix, const Context* context,
              int (*run)(const Context&, const CheckFlags&)) {
  auto flags = std::make_shared<CheckFlags>();
  flags->prefix = prefix;
  check->Add(name, help, [=](const Arguments&) { return run(*context, *flags); })
      ->Add("load", &flags->load, "Workload size: s (small), m (medium), l (large) or xl (xLarge).")
      ->OfferValues({"s", "m", "l", "xl"})
      ->Add("prefix", &flags->prefix, "Prefix of the test keys, which are deleted afterwards.")
      ->Add("auto-compact", &flags->compacts,
            "Compact after the test. This discards the history of all keys.")
      ->Add("auto-defrag", &flags->defragments, "Defragment the endpoints after the test.");
}

}  // namespace

void AddCheckCommands(Command* root, const Context* context) {
  Command* const check = root->Add("check", "Measure a cluster's performance");
  check->SetOutput(Command::Output::kText);
  AddCheck(check, "perf", "Check write throughput and latency for 60 seconds", "/etcdctl-check-perf/",
           context, RunPerf);
  AddCheck(check, "datascale", "Measure the memory that a member needs for many keys",
           "/etcdctl-check-datascale/", context, RunDatascale);
}

}  // namespace keyway::ctl
