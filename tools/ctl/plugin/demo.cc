// SPDX-License-Identifier: Apache-2.0
//
// demo: three nodes in a scratch folder, a steady writer, and the leader is killed. It shows how long nobody could
// write, and that nothing was lost.
#include <fcntl.h>
#include <signal.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <thread>

#include "client/client.h"
#include "commands.h"
#include "keys/kv.h"
#include "layout/disk_files.h"
#include "plugin/local_node.h"
#include "output/output.h"

namespace keyway::ctl {
namespace {

namespace fs = std::filesystem;

constexpr char kPrefix[] = "demo/";
constexpr auto kPatience = std::chrono::seconds(30);

std::atomic<bool> was_stopped{false};

class Demo {
 public:
  explicit Demo(fs::path folder) : folder_(std::move(folder)) {
    for (const char* name : {"a", "b", "c"}) nodes_.emplace_back(name, FreePort(), FreePort());
  }
  ~Demo() {
    for (LocalNode& node : nodes_) node.Kill();
    std::error_code ignored;
    fs::remove_all(folder_, ignored);
  }

  int Run(std::chrono::nanoseconds duration) {
    for (LocalNode& node : nodes_) {
      if (const std::string why = Start(&node); !why.empty()) return Fail(kError, why);
    }
    LocalNode* leader = WaitForLeader();
    if (leader == nullptr)
      return Fail(kError, "the nodes elected no leader within 30 s. The last log line of node a is: " +
                              LastLogLine(nodes_[0]));
    Say("started three nodes in " + folder_.string() + "; the leader is " + leader->name);
    std::thread writer([this, leader] { Write(*leader); });
    Pause(duration / 3);
    longest_pause_us_ = 0;
    Say("kill -9 " + leader->name);
    leader->Kill();
    Pause(duration / 3);
    const LocalNode* const next = WaitForLeader();
    Say("writes paused for " + Duration(std::chrono::microseconds(longest_pause_us_)) + "; " +
        (next == nullptr ? "there is no leader" : "the new leader is " + next->name));
    const std::string why = Start(leader);
    Say("restarted " + leader->name);
    Pause(duration / 3);
    is_done_ = true;
    writer.join();
    return why.empty() ? Compare() : Fail(kError, why);
  }

 private:
  void Say(const std::string& text) {
    char time[32];
    std::snprintf(time, sizeof time, "%5.1f s  ",
                  std::chrono::duration<double>(std::chrono::steady_clock::now() - begin_).count());
    PrintLine(time + text);
    std::fflush(stdout);
  }

  // The log is deleted with the directory, so an error has to quote it.
  std::string LastLogLine(const LocalNode& node) const {
    std::ifstream log(folder_ / (node.name + ".log"));
    std::string last;
    for (std::string line; std::getline(log, line);) last = line;
    return last;
  }

  void Pause(std::chrono::nanoseconds duration) {
    const auto end = std::chrono::steady_clock::now() + duration;
    while (!was_stopped && std::chrono::steady_clock::now() < end) {
      // The count is told once a second.
      std::this_thread::sleep_for(std::min<std::chrono::nanoseconds>(duration, std::chrono::seconds(1)));
      Say(std::to_string(acknowledged_) + " writes");
    }
  }

  std::string Start(LocalNode* node) {
    const layout::OpenFile log(folder_ / (node->name + ".log"), O_WRONLY | O_CREAT | O_APPEND);
    return node->Start(folder_, nodes_, "", log.get());
  }

  LocalNode* WaitForLeader() {
    const auto end = std::chrono::steady_clock::now() + kPatience;
    while (!was_stopped && std::chrono::steady_clock::now() < end) {
      if (LocalNode* const leader = LeaderOf(&nodes_)) return leader;
      // An election tells nobody outside: ask again.
      std::this_thread::sleep_for(std::chrono::milliseconds(50));
    }
    return nullptr;
  }

  // One write after the other, to those who are not going to be killed.
  void Write(const LocalNode& victim) {
    std::vector<std::string> endpoints;
    for (const LocalNode& node : nodes_) {
      if (node.name != victim.name) endpoints.push_back(node.client_address);
    }
    Client client(Context(), endpoints);
    auto last = std::chrono::steady_clock::now();
    for (int64_t i = 0; !is_done_ && !was_stopped; ++i) {
      etcdserverpb::PutRequest request;
      request.set_key(kPrefix + std::to_string(i));
      request.set_value("written by keywayctl demo");
      etcdserverpb::PutResponse response;
      if (client.Call(kPut, request, &response) != kOk) continue;
      ++acknowledged_;
      const auto now = std::chrono::steady_clock::now();
      const int64_t took = std::chrono::duration_cast<std::chrono::microseconds>(now - last).count();
      longest_pause_us_ = std::max(longest_pause_us_.load(), took);
      last = now;
    }
  }

  // What was acknowledged must be there; more may be, of writes whose answer was lost.
  int Compare() {
    if (was_stopped) return Fail(kError, "interrupted");
    Client client(Context(), {nodes_[0].client_address, nodes_[1].client_address});
    etcdserverpb::RangeRequest request;
    request.set_key(kPrefix);
    SetRange(true, false, request.mutable_key(), request.mutable_range_end());
    request.set_count_only(true);
    etcdserverpb::RangeResponse response;
    if (const int code = client.Call(kRange, request, &response); code != kOk) return client.Report(code);
    const std::string text = std::to_string(acknowledged_) + " writes were acknowledged, " +
                             std::to_string(response.count()) + " are stored";
    if (response.count() < acknowledged_) return Fail(kError, text);
    Say(text);
    return kOk;
  }

  const fs::path folder_;
  const std::chrono::steady_clock::time_point begin_ = std::chrono::steady_clock::now();
  std::vector<LocalNode> nodes_;
  std::atomic<int64_t> acknowledged_{0}, longest_pause_us_{0};
  std::atomic<bool> is_done_{false};
};

}  // namespace

void AddDemoCommand(Command* root) {
  auto duration = std::make_shared<std::chrono::nanoseconds>(std::chrono::seconds(9));
  root->Add("demo", "Demonstrate failover: start three temporary nodes and kill the leader during writes",
            [=](const Arguments&) {
              signal(SIGINT, [](int) { was_stopped = true; });
              signal(SIGTERM, [](int) { was_stopped = true; });
              if (duration->count() <= 0) return Fail(kBadArguments, "--duration must be greater than 0");
              fs::path folder;
              if (const std::string error = MakeScratchDirectory("keyway-demo-", &folder); !error.empty())
                return Fail(kError, error);
              return Demo(folder).Run(*duration);
            })
      ->SetOutput(Command::Output::kText)
      ->Add("duration", duration.get(), "Time to keep writing.");
}

}  // namespace keyway::ctl
