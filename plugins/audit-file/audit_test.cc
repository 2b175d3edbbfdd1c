// SPDX-License-Identifier: Apache-2.0
#include <gtest/gtest.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <filesystem>
#include <fstream>
#include <sstream>
#include <vector>

#include "keyway/error.hpp"
#include "keyway/live.h"
#include "keyway/slice.hpp"
#include "keyway/testing/faults.hpp"
#include "line.h"
#include "rotated_file.h"
#include "syslog_socket.h"

extern "C" const kw_entry* kw_plugin_entry_audit_file(void);

namespace keyway::audit_file {
namespace {

std::string Read(const std::string& path) {
  std::stringstream text;
  text << std::ifstream(path).rdbuf();
  return text.str();
}

class AuditTest : public testing::Test {
 protected:
  void SetUp() override { std::filesystem::create_directories(dir_); }
  void TearDown() override { std::filesystem::remove_all(dir_); }
  std::string Path(const std::string& name) const { return dir_ + "/" + name; }

  const std::string dir_ = testing::TempDir() + "audit-" + std::to_string(getpid());
};

TEST_F(AuditTest, LineHasNoByteThatCouldMeanSomethingElse) {
  const kw_touch touches[] = {{KW_TOUCH_READ, 0, Slice("a\"b"), Slice({"\0", 1})},
                              {KW_TOUCH_WRITE, 0, Slice("\xff\\x\n"), {}}};
  const std::string address = "10.0.0.7:4000-trace";
  kw_observed request = {};
  request.kind = KW_REQ_TXN;
  request.code = KW_PERMISSION_DENIED;
  request.caller = {KW_CALLER_USER, 6, Slice("alice"), 0, Slice(std::string_view(address).substr(0, 13))};
  request.touches = touches;
  request.touch_count = 2;
  request.at_ns[KW_AT_ANSWER] = 1'500'000;
  request.wall_ns = 1'700'000'000'000'042'000;
  std::string line;

  AppendLine(request, &line);

  EXPECT_EQ(line,
            R"({"time":"2023-11-14T22:13:20.000042Z","kind":"txn","code":"PERMISSION_DENIED","user":"alice",)"
            R"("address":"10.0.0.7:4000","traceparent":"-trace","reads":[["a\"b","\\x00"]],)"
            R"("writes":["\\xff\\x5cx\\x0a"],"took_us":1500})"
            "\n");
}

TEST_F(AuditTest, ShortLineFitsWhateverTheRequestHolds) {
  for (const char byte : {'k', '"', '\xff'}) {
    for (const size_t count : {1, 20, 256}) {
      const std::string text(10'000, byte);
      const kw_slice key = Slice(std::string_view(text).substr(0, 2100));
      std::vector<kw_touch> touches(count, {KW_TOUCH_READ, 0, key, key});
      for (size_t i = count / 2; i < count; ++i) touches[i].kind = KW_TOUCH_WRITE;
      kw_observed request = {};
      request.caller = {KW_CALLER_USER, 200, Slice(text), 0, Slice(std::string_view(text).substr(0, 5000))};
      request.subject = request.role = Slice(text);
      request.touches = touches.data();
      request.touch_count = count;
      std::string line;

      AppendShortLine(request, &line);

      EXPECT_LE(line.size(), kShortLineBytesMax);
      EXPECT_NE(line.find(R"(\\..."]],"truncated":true)"), std::string::npos) << line;
      EXPECT_NE(line.find(R"("writes":[[")"), std::string::npos) << line;
      EXPECT_EQ(line.find(R"("keys_left_out":224)") != std::string::npos, count == 256) << line;
    }
  }
}

TEST_F(AuditTest, OnlyTheNamesOfAFailedRequestAreCut) {
  const std::string name(900'000, 'x');
  kw_observed request = {};
  request.subject = request.role = Slice(name);
  std::string accepted, refused;

  AppendLine(request, &accepted);
  request.code = KW_UNAUTHENTICATED;
  AppendLine(request, &refused);

  EXPECT_GT(accepted.size(), 2 * name.size());
  EXPECT_LT(refused.size(), 1500U);
  EXPECT_NE(refused.find(R"(xx\\...","role")"), std::string::npos) << refused;
}

TEST_F(AuditTest, ShortLineIsCompleteIfItFits) {
  const std::string key(7000, 'k');
  const kw_touch touch = {KW_TOUCH_WRITE, 0, Slice(key), {}};
  kw_observed request = {};
  request.touches = &touch;
  request.touch_count = 1;
  std::string whole = "earlier\n", shortened = whole;

  AppendLine(request, &whole);
  AppendShortLine(request, &shortened);

  EXPECT_EQ(shortened, whole);
}

TEST_F(AuditTest, TransactionThatOnlyReadsIsNoWrite) {
  kw_observed request = {};
  request.kind = KW_REQ_TXN;
  EXPECT_EQ(GroupsOf(request), uint32_t{kReads});
  request.flags = KW_OBSERVED_WRITES;
  EXPECT_EQ(GroupsOf(request), uint32_t{kWrites});
  request.detail = KW_DETAIL_PERMISSION_DENIED;
  EXPECT_EQ(GroupsOf(request), uint32_t{kWrites | kDenied});
}

TEST_F(AuditTest, OldestFileGoesWhenANewOneBegins) {
  RotatedFile file(dir_, 10, 2);
  ASSERT_EQ(file.Open(), 0);
  int fault = 0;

  for (const char* line : {"first..\n", "second.\n", "third..\n", "fourth.\n"}) file.Write(line, &fault);

  EXPECT_EQ(fault, 0);
  EXPECT_EQ(Read(Path("audit.log")), "fourth.\n");
  EXPECT_EQ(Read(Path("audit.log.1")), "third..\n");
  EXPECT_EQ(Read(Path("audit.log.2")), "second.\n");
  EXPECT_FALSE(std::filesystem::exists(Path("audit.log.3")));
  struct stat info;
  ASSERT_EQ(stat(Path("audit.log").c_str(), &info), 0);
  EXPECT_EQ(info.st_mode & 0777, 0600u);
}

// A limit of the file's size stands for the full disk: both take a part of what is written.
TEST_F(AuditTest, FullDiskLeavesNoHalfLine) {
  std::signal(SIGXFSZ, SIG_IGN);
  RotatedFile file(dir_, 1000, 1);
  ASSERT_EQ(file.Open(), 0);
  rlimit before{};
  getrlimit(RLIMIT_FSIZE, &before);
  const rlimit small = {12, before.rlim_max};
  int fault = 0;
  ASSERT_EQ(file.Write("whole..\n", &fault), 8u);

  setrlimit(RLIMIT_FSIZE, &small);
  EXPECT_EQ(file.Write("does not fit\n", &fault), 0u);
  EXPECT_EQ(fault, EFBIG);
  setrlimit(RLIMIT_FSIZE, &before);

  EXPECT_EQ(Read(Path("audit.log")), "whole..\n");
  EXPECT_EQ(file.Write("again\n", &fault), 6u);
  EXPECT_EQ(Read(Path("audit.log")), "whole..\nagain\n");
}

// A reader that was started anew has another socket of the same name.
TEST_F(AuditTest, SyslogGetsEachLineAsADatagramAlsoAfterItsRestart) {
  const auto listen = [this] {
    const int reader = socket(AF_UNIX, SOCK_DGRAM, 0);
    sockaddr_un address = {AF_UNIX, {}};
    Path("log").copy(address.sun_path, sizeof address.sun_path - 1);
    unlink(address.sun_path);
    EXPECT_EQ(bind(reader, reinterpret_cast<const sockaddr*>(&address), sizeof address), 0);
    return reader;
  };
  const auto read_line = [](int reader) {
    char bytes[100];
    const ssize_t count = recv(reader, bytes, sizeof bytes, MSG_DONTWAIT);
    return std::string(bytes, static_cast<size_t>(std::max<ssize_t>(count, 0)));
  };
  const int first = listen();
  SyslogSocket log(Path("log"));
  int fault = log.Open();
  ASSERT_EQ(fault, 0);
  EXPECT_EQ(log.Write("a\nb\n", &fault), 4u);
  EXPECT_EQ(read_line(first), "<86>keyway-audit: a");
  EXPECT_EQ(read_line(first), "<86>keyway-audit: b");

  close(first);
  EXPECT_EQ(log.Write("lost\n", &fault), 0u);
  EXPECT_NE(fault, 0);
  const int second = listen();
  EXPECT_EQ(log.Write("c\n", &fault), 2u);
  EXPECT_EQ(read_line(second), "<86>keyway-audit: c");
  close(second);
}

// The plugin has no host here, so its clock reads 0. That is the time of each change.
TEST_F(AuditTest, FilterChangesOnlyWithARecordAndNotForBufferedRequests) {
  std::signal(SIGXFSZ, SIG_IGN);
  const kw_config_item items[] = {
      {"dir", Slice(dir_), 0, 0}, {"file_bytes", Slice("4096"), 0, 0}, {"log", Slice("writes"), 0, 0}};
  kw_plugin* plugin = nullptr;
  kw_error error = NoError();
  ASSERT_EQ(kw_plugin_entry_audit_file()->plugins[0]->create(nullptr, items, 3, &plugin, &error), KW_OK);
  ASSERT_EQ(plugin->start(plugin, &error), KW_OK) << error.text;
  const auto* const live = static_cast<const kw_live*>(plugin->get(plugin, KW_LIVE));
  const auto is_put_logged = [&](uint64_t wall_ns) {
    const std::string before = Read(Path("audit.log"));
    const kw_observed put = {.kind = KW_OBSERVED_PUT, .wall_ns = wall_ns};
    const kw_observed* const batch = &put;
    static_cast<const kw_request_observer*>(plugin->get(plugin, KW_REQUEST_OBSERVER))->observe(plugin, &batch, 1);
    return Read(Path("audit.log")) != before;
  };
  rlimit before{};
  getrlimit(RLIMIT_FSIZE, &before);
  const rlimit small = {12, before.rlim_max};

  setrlimit(RLIMIT_FSIZE, &small);
  const int32_t code = live->apply(plugin, items, 2, &error);
  setrlimit(RLIMIT_FSIZE, &before);
  EXPECT_EQ(code, KW_UNAVAILABLE);
  EXPECT_TRUE(is_put_logged(1));

  EXPECT_EQ(live->apply(plugin, items, 2, &error), KW_OK);
  EXPECT_NE(Read(Path("audit.log")).find(R"("audit_filter_changed","code":"OK","old":["writes"],"new":[]})"),
            std::string::npos);
  EXPECT_TRUE(is_put_logged(0));
  EXPECT_FALSE(is_put_logged(1));
  plugin->stop(plugin);
  plugin->destroy(plugin);
}

TEST_F(AuditTest, UnknownGroupIsNamed) {
  const kw_descriptor& plugin = *kw_plugin_entry_audit_file()->plugins[0];
  EXPECT_EQ(FaultsOf(plugin, {{"log", "writes"}, {"log", "wirtes"}, {"dir", dir_}}),
            "log: expected \"reads\", \"writes\", \"watches\", \"auth\", \"admin\" or \"denied\", got "
            "\"wirtes\"\n");
}

}  // namespace
}  // namespace keyway::audit_file
