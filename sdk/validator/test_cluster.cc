// SPDX-License-Identifier: Apache-2.0
#include "test_cluster.h"

#include <fcntl.h>
#include <sys/wait.h>

#include <filesystem>
#include <fstream>
#include <nlohmann/json.hpp>
#include <set>

#include "keyway/base64.hpp"
#include "keyway/spawn.hpp"
#include "kv_store_workload.h"

namespace keyway::validator {
namespace {

constexpr uint64_t kKeysPerTransaction = 50;

// Returns a value of about 1000 bytes in base64. The parts are multiples of three bytes, so they can be encoded once, and the
// clients leave the processor to the members.
std::string MakeEncodedValue(uint64_t key_number) {
  constexpr size_t kGroups = 326, kPoolGroups = 1 << 20;
  static_assert(std::string_view(TestCluster::kValuePrefix).size() % 3 == 0);
  static const std::string prefix = EncodeBase64(TestCluster::kValuePrefix);
  static const std::string pool = EncodeBase64(RandomBytes(0, 3 * (kPoolGroups + kGroups)));
  return prefix + pool.substr(4 * (key_number * (kGroups + 1) % kPoolGroups), 4 * kGroups);
}

// Returns the next string with this name in compact JSON, and moves `at` behind it. It is empty if there is none.
std::string_view TakeJsonString(std::string_view json, const std::string& name, size_t* at) {
  const size_t found = json.find('"' + name + "\":\"", *at);
  if (found == std::string_view::npos) return {};
  const size_t begin = found + name.size() + 4;
  *at = json.find('"', begin);
  return json.substr(begin, *at - begin);
}

// Returns the body of a response with status 200, or "".
std::string PostJson(uint16_t port, const std::string& path, const std::string& body) {
  const std::string response =
      ExchangeHttp(port, "POST " + path + " HTTP/1.0\r\nContent-Length: " + std::to_string(body.size()) +
                             "\r\n\r\n" + body);
  const size_t end_of_head = response.find("\r\n\r\n");
  const bool is_ok =
      end_of_head != std::string::npos && response.find(" 200 ") == std::string_view("HTTP/1.0").size();
  return is_ok && response.find('}', end_of_head) != std::string::npos ? response.substr(end_of_head + 4)
                                                                       : "";
}

std::string FormatRange(uint64_t first_transaction, uint64_t end_transaction) {
  return nlohmann::json({{"key", EncodeBase64(NumberedKey(first_transaction * kKeysPerTransaction))},
                         {"range_end", EncodeBase64(NumberedKey(end_transaction * kKeysPerTransaction))}})
      .dump();
}

// Returns false if the condition stays false for --time-limit, which is a third of the test's time.
bool PollUntil(const std::function<bool()>& condition) {
  const auto end = std::chrono::steady_clock::now() + std::chrono::seconds(flags.time_limit_s);
  while (!condition()) {
    if (std::chrono::steady_clock::now() > end) return false;
    std::this_thread::sleep_for(std::chrono::milliseconds(5));
  }
  return true;
}

}  // namespace

TestCluster::TestCluster(const std::string& directory) {
  for (size_t i = 0; i < kSize; ++i) {
    std::filesystem::create_directories(
        members_.emplace_back(directory + "/m" + std::to_string(i)).directory());
    ports_.push_back(transport_test::FreePort());
  }
}

void TestCluster::Configure(size_t index, const MakeSections& make_sections) {
  std::string members;
  for (size_t i = 0; i < kSize; ++i)
    members += "m" + std::to_string(i) + " = '" + members_[i].peer_url() + "'\n";
  members_[index].Configure(
      "m" + std::to_string(index), members,
      make_sections(members_[index].directory()) + "[[api]]\nplugin = 'api-etcd'\nlisten = ['" +
          transport_test::LocalUrl(ports_[index]) + "']\n[[metrics]]\nplugin = 'metrics-prometheus'\n");
}

void TestCluster::Start(size_t index) {
  ASSERT_EQ(members_[index].Launch(), "");
  const std::string fault = members_[index].AwaitReady();
  if (!fault.empty()) FAIL() << "member " << index << ": " << fault;
}

void TestCluster::StartAll() {
  for (NodeProcess& member : members_) ASSERT_EQ(member.Launch(), "");
  for (size_t i = 0; i < kSize; ++i) {
    const std::string fault = members_[i].AwaitReady();
    if (!fault.empty()) FAIL() << "member " << i << ": " << fault;
  }
}

void TestCluster::Stop(size_t index) {
  if (members_[index].Stop() != 0)
    FAIL() << "member " << index << " did not stop cleanly: " << members_[index].LastWords();
}

void TestCluster::StartWriters() {
  is_writing_ = true;
  for (size_t i = 0; i < 2 * kSize; ++i) writers_.emplace_back([this, i] { Write(i); });
}

void TestCluster::Write(size_t writer) {
  while (is_writing_) {
    if (acknowledged_count_ >= acknowledged_limit_) {
      std::this_thread::sleep_for(std::chrono::milliseconds(1));
      continue;
    }
    const uint64_t number = next_transaction_++;
    std::string body = R"({"success":[)";
    for (uint64_t i = 0; i < kKeysPerTransaction; ++i) {
      const std::string key = NumberedKey(number * kKeysPerTransaction + i);
      body += R"({"request_put":{"key":")" + EncodeBase64(key) + R"(","value":")" +
              MakeEncodedValue(number * kKeysPerTransaction + i) + R"("}},)";
    }
    body.back() = ']';
    if (PostJson(ports_[writer % kSize], "/v3/kv/txn", body + "}").empty()) {
      std::this_thread::sleep_for(std::chrono::milliseconds(50));
      continue;
    }
    const std::lock_guard lock(mutex_);
    acknowledged_.push_back(number);
    ++acknowledged_count_;
  }
}

void TestCluster::AwaitWrites(size_t transaction_count) {
  const uint64_t goal = acknowledged_count_ + transaction_count;
  acknowledged_limit_ = goal + 40;
  if (PollUntil([&] { return acknowledged_count_ >= goal; })) return;
  FAIL() << "the cluster does not accept writes: " << members_[0].LastWords() << "; "
         << members_[1].LastWords() << "; " << members_[2].LastWords();
}

void TestCluster::StopWriters() {
  is_writing_ = false;
  for (std::thread& writer : writers_) writer.join();
  writers_.clear();
}

std::string TestCluster::PostUntilSuccess(size_t index, const std::string& path, const std::string& body) {
  std::string response;
  if (!PollUntil([&] { return !(response = PostJson(ports_[index], path, body)).empty(); })) {
    ADD_FAILURE() << "member " << index << " does not answer " << path << ": " << members_[index].LastWords();
  }
  return response;
}

void TestCluster::DeleteAndCompact() {
  std::ranges::sort(acknowledged_);
  first_kept_ = acknowledged_.at(acknowledged_.size() / 2);
  std::erase_if(acknowledged_, [&](uint64_t number) { return number < first_kept_; });
  const std::string response = PostUntilSuccess(0, "/v3/kv/deleterange", FormatRange(0, first_kept_));
  if (response.empty()) return;
  RunTool(0, {"compaction", nlohmann::json::parse(response).at("header").at("revision")});
}

size_t TestCluster::CheckMember(size_t index) {
  constexpr uint64_t kTransactionsPerPage = 40;
  std::map<uint64_t, uint64_t> key_counts;  // By transaction.
  for (uint64_t first = 0; first < next_transaction_ && !::testing::Test::HasFailure();
       first += kTransactionsPerPage) {
    const std::string response =
        PostUntilSuccess(index, "/v3/kv/range", FormatRange(first, first + kTransactionsPerPage));
    if (response.empty()) return 0;
    size_t at = 0;
    for (std::string_view encoded; !(encoded = TakeJsonString(response, "key", &at)).empty();) {
      const std::string key = DecodeBase64(encoded).value();
      const uint64_t key_number = std::stoull(key), number = key_number / kKeysPerTransaction;
      ++key_counts[number];
      if (number >= first_kept_ && TakeJsonString(response, "value", &at) == MakeEncodedValue(key_number))
        continue;
      ADD_FAILURE() << "member " << index << " has "
                    << (number < first_kept_ ? "the deleted key " : "a wrong value for ") << key;
      return 0;
    }
  }
  const auto is_lost = [&](uint64_t number) { return key_counts[number] != kKeysPerTransaction; };
  if (const auto lost = std::ranges::count_if(acknowledged_, is_lost); lost != 0) {
    ADD_FAILURE() << "member " << index << " has lost " << lost << " of " << acknowledged_.size()
                  << " acknowledged transactions";
  }
  return acknowledged_.size() * kKeysPerTransaction;
}

void TestCluster::CheckAllMembers() {
  for (size_t i = 0; i < kSize; ++i) CheckMember(i);
  const auto have_one_hash = [&] {
    std::set<std::string> hashes;
    for (size_t i = 0; i < kSize; ++i) {
      const std::string response = PostJson(ports_[i], "/v3/maintenance/hashkv", "{}");
      if (response.empty()) return false;
      hashes.insert(nlohmann::json::parse(response)["hash"].dump());
    }
    return hashes.size() == 1;
  };
  if (!::testing::Test::HasFailure() && !PollUntil(have_one_hash))
    FAIL() << "the members' hashes of their history differ";
}

void TestCluster::RunTool(size_t index, std::vector<std::string> words) {
  const std::string command = words[0], output = members_[index].directory() + "/keywayctl.log";
  words.insert(words.begin(),
               {NodeProcess::Program("keywayctl"), "--endpoints=" + transport_test::LocalUrl(ports_[index]),
                "--command-timeout=" + std::to_string(flags.time_limit_s) + "s"});
  const int file = ::open(output.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
  pid_t child = 0;
  int status = SpawnProcess(words, {.output = file, .errors = file}, &child);
  ::close(file);
  if (status == 0) ::waitpid(child, &status, 0);
  if (status != 0) FAIL() << "keywayctl " << command << " failed: " << std::ifstream(output).rdbuf();
}

}  // namespace keyway::validator
