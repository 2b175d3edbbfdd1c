// SPDX-License-Identifier: Apache-2.0
//
// From etcd's flags to keyway.toml. That no flag of the real etcd is missing is checked in
// tests/integration/dropin/test_etcd_flags.py.
#include <gtest/gtest.h>
#include <openssl/pem.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <set>
#include <thread>

#include "config.h"
#include "discovery.h"
#include "keyway/certificate.hpp"
#include "keyway/resolve.hpp"
#include "keyway/text_file.hpp"
#include "keyway/tls.hpp"
#include "self_signed.h"

namespace keyway::etcd_flags {
namespace {

using Words = std::vector<std::string>;

struct Result {
  Failure failure;
  Settings settings;
  Plan plan;

  bool Has(const std::string& text) const { return plan.toml.find(text) != std::string::npos; }
  std::string Warnings() const {
    std::string all;
    for (const std::string& one : settings.warnings) all += one + "\n";
    return all;
  }
};

Result Planned(const Words& arguments, const Words& environment = {}, const Outside& outside = {}) {
  Result result;
  result.failure = ReadSettings(arguments, environment, &result.settings);
  if (result.failure.exit_code == 0) result.failure = MakePlan(&result.settings, outside, &result.plan);
  return result;
}

class Folder : public ::testing::Test {
 protected:
  void SetUp() override {
    path_ = std::filesystem::temp_directory_path() / ("etcd_flags_test." + std::to_string(getpid()));
    std::filesystem::create_directories(path_);
  }
  void TearDown() override { std::filesystem::remove_all(path_); }
  std::string Write(const std::string& name, const std::string& text) {
    std::ofstream(path_ / name) << text;
    return path_ / name;
  }
  std::filesystem::path path_;
};
using EtcdFile = Folder;
using SelfSignedFiles = Folder;
using Dns = Folder;

TEST(EtcdFlags, EachHasOneRowWithAReason) {
  std::set<std::string_view> names;
  for (const Flag& flag : AllFlags()) {
    EXPECT_TRUE(names.insert(flag.name).second) << flag.name;
    EXPECT_FALSE(flag.text.empty()) << flag.name;
    const bool is_option_name =
        flag.text.find('.') < flag.text.size() && flag.text.find(' ') > flag.text.size();
    EXPECT_TRUE(is_option_name || flag.fate != Fate::kOption) << flag.name;
  }
}

// Source: Go's package flag.
TEST(EtcdFlags, AllFormsAreRead) {
  for (const Words& words : {Words{"--name=a", "--client-cert-auth", "--snapshot-count", "7"},
                             Words{"-name", "a", "-client-cert-auth=TRUE", "-snapshot-count=7"},
                             Words{"--name", "a", "--client-cert-auth=1", "--snapshot-count=7", "--"}}) {
    Settings settings;
    const Failure failure = ReadSettings(words, {}, &settings);
    EXPECT_EQ(failure.exit_code, 0) << failure.text;
    EXPECT_EQ(settings.Value("name") + settings.Value("client-cert-auth") + settings.Value("snapshot-count"),
              "atrue7");
  }
}

TEST(EtcdFlags, FaultsEndAsWithEtcd) {
  EXPECT_EQ(Planned({"--nonsense"}).failure.exit_code, 2);
  EXPECT_EQ(Planned({"--nonsense"}).failure.text, "flag provided but not defined: --nonsense");
  EXPECT_EQ(Planned({"--name"}).failure.exit_code, 2);
  EXPECT_EQ(Planned({"--heartbeat-interval=100ms"}).failure.exit_code, 2);
  EXPECT_EQ(Planned({"--client-cert-auth", "true"}).failure.exit_code, 1);
  EXPECT_EQ(Planned({}, {"ETCD_HEARTBEAT_INTERVAL=x"}).failure.exit_code, 1);
  EXPECT_EQ(Planned({"--feature-gates=Nonsense=true"}).failure.exit_code, 1);
  EXPECT_EQ(Planned({"--discovery=https://example.test/token"}).failure.exit_code, 1);
  EXPECT_EQ(Planned({"--name=a", "--initial-cluster=b=http://x:1"}).failure.exit_code, 1);
}

TEST(EtcdFlags, WithoutAnyItIsEtcdsDefaultNode) {
  const Result result = Planned({});
  EXPECT_EQ(result.plan.toml, R"(
[node]
name = "default"
data_dir = "default.etcd"

[cluster]
token = "etcd-cluster"

[cluster.members]
default = ["http://localhost:2380"]

[limits]
auto_disarm = false  # as in etcd, an operator disarms NOSPACE

[check]
level = "cheap"

[[auth]]
plugin = "auth-password"

[transport]
plugin = "transport-tcp"
listen_urls = ["http://localhost:2380"]
token_file = "default.etcd/member/cluster-token"

[[api]]
plugin = "api-etcd"
listen = ["http://localhost:2379"]

[[metrics]]
plugin = "metrics-prometheus"
)");
  EXPECT_EQ(result.Warnings(), "");
}

TEST(EtcdFlags, OptionsSayWhereTheyComeFrom) {
  const Result result =
      Planned({"--election-timeout=5000", "--auto-compaction-retention=8", "--max-request-bytes=67108864"},
              {"ETCD_QUOTA_BACKEND_BYTES=8589934592", "ETCD_HEARTBEAT_INTERVAL=250", "PATH=/bin"});
  EXPECT_TRUE(result.Has("election_timeout = \"5000ms\"  # --election-timeout\n")) << result.plan.toml;
  EXPECT_TRUE(result.Has("heartbeat_interval = \"250ms\"  # ETCD_HEARTBEAT_INTERVAL\n")) << result.plan.toml;
  EXPECT_TRUE(result.Has("quota_bytes = 8589934592  # ETCD_QUOTA_BACKEND_BYTES\n")) << result.plan.toml;
  EXPECT_TRUE(result.Has("history_kept = \"28800000ms\"")) << result.plan.toml;
  EXPECT_TRUE(result.Has("request_bytes_max = 33554432")) << result.plan.toml;
  EXPECT_EQ(result.Warnings(), "--max-request-bytes: 67108864 is outside Keyway's range; using 33554432\n");
}

TEST(EtcdFlags, AnEmptyTextIsAsGoodAsNone) {
  EXPECT_EQ(Planned({"--initial-cluster=", "--wal-dir", "", "--name="}).plan.toml, Planned({}).plan.toml);
}

TEST(EtcdFlags, WhatMeansNothingIsAWarningUnlessItIsTheDefault) {
  EXPECT_EQ(Planned({"--snapshot-count=10000", "--logger=zap", "--enable-pprof=false"}).Warnings(), "");
  EXPECT_EQ(Planned({"--enable-pprof"}).Warnings(),
            "--enable-pprof: no effect: there is no Go runtime to profile: use perf\n");
}

TEST(EtcdFlags, RemovedOnesAreTakenWithAWarning) {
  const Result result = Planned({"--experimental-watch-progress-notify-interval=5s", "--enable-v2=true",
                                 "--experimental-initial-corrupt-check"});
  EXPECT_EQ(result.failure.exit_code, 0) << result.failure.text;
  EXPECT_TRUE(result.Has("watch_progress_notify_interval = \"5000ms\"")) << result.plan.toml;
  EXPECT_NE(
      result.Warnings().find("--experimental-watch-progress-notify-interval: etcd has removed this flag; use "
                             "--watch-progress-notify-interval\n"),
      std::string::npos);
}

TEST(EtcdFlags, TheCommandLineCountsMoreThanTheEnvironment) {
  const Result result = Planned({"--name=a"}, {"ETCD_NAME=b", "ETCD_SERVICE_HOST=10.0.0.1"});
  EXPECT_TRUE(result.Has("name = \"a\""));
  EXPECT_EQ(result.Warnings(),
            "ETCD_NAME: ignored: --name takes precedence\n"
            "ETCD_SERVICE_HOST: ignored: etcd has no such flag\n");
}

TEST(EtcdFlags, MembersWithSeveralUrls) {
  const Result result = Planned(
      {"--name=a.b", "--initial-cluster=a.b=http://1.1.1.1:1,c=http://2.2.2.2:1,a.b=http://1.1.1.2:1"});
  EXPECT_TRUE(
      result.Has("\"a.b\" = [\"http://1.1.1.1:1\", \"http://1.1.1.2:1\"]  # --initial-cluster\n"
                 "c = [\"http://2.2.2.2:1\"]"))
      << result.plan.toml;
}

TEST(EtcdFlags, Durations) {
  int64_t ms = 0;
  for (const auto& [text, expected] : {std::pair("1h30m", 5'400'000),
                                       {"1.5s", 1500},
                                       {"0", 0},
                                       {"100ms", 100},
                                       {"5000000ns", 5},
                                       {"-1s", -1000}}) {
    EXPECT_TRUE(ParseDuration(text, &ms)) << text;
    EXPECT_EQ(ms, expected) << text;
  }
  for (const char* text : {"", "5", "s", "5x", "--1s", "1s5", "1e3s"}) {
    EXPECT_FALSE(ParseDuration(text, &ms)) << text;
  }
}

TEST(EtcdTls, EncryptionWithoutAskingClientsForCertificates) {
  const Words words = {"--listen-client-urls=https://10.0.0.1:2379", "--cert-file=c", "--key-file=k"};
  const Result result = Planned(words);
  EXPECT_TRUE(
      result.Has("plugin = \"auth-mtls\"\ncert_file = \"c\"  # --cert-file\nkey_file = \"k\"  # --key-file\n"
                 "client_certificate = \"optional\""))
      << result.plan.toml;

  Words with_roots = words;
  with_roots.push_back("--trusted-ca-file=r");  // Then etcd asks for one, --client-cert-auth or not.
  EXPECT_FALSE(Planned(with_roots).Has("client_certificate"));
  Words without_roots = words;
  without_roots.push_back("--client-cert-auth");
  EXPECT_TRUE(Planned(without_roots).Has("system_roots = true"));  // As in etcd.
  EXPECT_FALSE(Planned(without_roots).Has("client_certificate"));
}

TEST(EtcdTls, CipherNamesAreThoseOfGo) {
  const Words words = {"--listen-client-urls=https://10.0.0.1:2379", "--auto-tls"};
  const auto with = [&](const std::string& suites) {
    Words all = words;
    all.push_back("--cipher-suites=" + suites);
    return Planned(all);
  };
  EXPECT_TRUE(
      with(
          "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305,TLS_AES_128_GCM_SHA256")
          .Has("ciphers = "
               "\"ECDHE-RSA-AES128-GCM-SHA256:ECDHE-RSA-CHACHA20-POLY1305:TLS_AES_128_GCM_SHA256\""));
  EXPECT_EQ(with("TLS_NONSENSE").failure.exit_code, 1);
}

TEST_F(EtcdFile, CountsAlone) {
  const std::string path = Write("etcd.yaml", R"(
name: 'm1'
data-dir: /data
initial-cluster-token: secret
watch-progress-notify-interval: 5000000000
listen-client-urls: https://10.0.0.1:2379
client-transport-security:
  cert-file: c.pem
  key-file: k.pem
  client-cert-auth: true
  trusted-ca-file: ca.pem
peer-transport-security:
  auto-tls: true
cipher-suites: [TLS_AES_128_GCM_SHA256, TLS_AES_256_GCM_SHA384]
log-outputs: [stderr]
nonsense: 1
)");
  const Result result = Planned({"--config-file", path, "--name=b"}, {"ETCD_NAME=c"});
  ASSERT_EQ(result.failure.exit_code, 0) << result.failure.text;
  EXPECT_TRUE(result.Has("name = \"m1\"  # name in " + path)) << result.plan.toml;
  EXPECT_TRUE(result.Has("watch_progress_notify_interval = \"5000ms\"")) << result.plan.toml;
  EXPECT_TRUE(result.Has("ca_file = \"ca.pem\"")) << result.plan.toml;
  EXPECT_TRUE(result.Has("ciphers = \"TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384\"")) << result.plan.toml;
  EXPECT_EQ(result.Warnings(), "--name: ignored, since --config-file is set\nnonsense in " + path +
                                   ": ignored: etcd has no such setting\n");
  EXPECT_EQ(Planned({}, {"ETCD_CONFIG_FILE=" + path}).plan.data_dir, "/data");
  EXPECT_EQ(Planned({"--config-file=/nowhere"}).failure.exit_code, 1);
  EXPECT_EQ(Planned({"--config-file=" + Write("bad.yaml", "a: [")}).failure.exit_code, 1);
}

tls::X509Ptr ReadCertificate(const std::string& path) {
  std::FILE* const file = std::fopen(path.c_str(), "r");
  if (file == nullptr) return nullptr;
  tls::X509Ptr certificate(PEM_read_X509(file, nullptr, nullptr, nullptr));
  std::fclose(file);
  return certificate;
}

TEST_F(SelfSignedFiles, MembersWithOneTokenTrustEachOther) {
  const auto make = [&](const char* name, const char* token) {
    const std::string folder = path_ / name;
    EXPECT_EQ(MakeCertificate({folder, {"10.0.0.1", "a.example"}, 0, true, token}), "");
    return folder;
  };
  const std::string a = make("a", "secret"), b = make("b", "secret"), c = make("c", "other");
  const auto trusts = [](const std::string& one, const std::string& other) {
    const tls::X509Ptr authority = ReadCertificate(one + "/ca.pem"),
                       leaf = ReadCertificate(other + "/cert.pem");
    return X509_verify(leaf.get(), X509_get0_pubkey(authority.get())) == 1;
  };
  EXPECT_TRUE(trusts(a, b) && trusts(b, a) && trusts(c, c));
  EXPECT_FALSE(trusts(a, c) || trusts(c, a));
  const tls::X509Ptr leaf = ReadCertificate(a + "/cert.pem");
  EXPECT_TRUE(tls::IsFor(leaf.get(), "10.0.0.1") && tls::IsFor(leaf.get(), "a.example"));
  EXPECT_FALSE(tls::IsFor(leaf.get(), "10.0.0.2"));
}

std::string ReadPem(const std::string& path) {
  std::string text;
  EXPECT_EQ(ReadPemFile(path, 1 << 20, &text), "");
  return text;
}

// Returns whether an end that trusts `trusted_pem` accepts the folder's certificate for `host`, so many years from now.
bool AcceptsGenerated(const std::string& trusted_pem, const std::string& folder, const std::string& host,
                      int64_t years) {
  const tls::StorePtr store(X509_STORE_new());
  std::string error;
  EXPECT_TRUE(tls::FillStore(store.get(), Slice(trusted_pem), {}, &error)) << error;
  const std::vector<tls::X509Ptr> chain = tls::ReadCertificates(Slice(ReadPem(folder + "/cert.pem")));
  const tls::ChainRules rules = {.usages = XKU_SSL_SERVER,
                                 .time_s = std::time(nullptr) + years * 365 * 86400};
  return tls::VerifyChain(store.get(), chain.at(0).get(), chain, rules).is_valid() &&
         tls::IsFor(chain[0].get(), host);
}

TEST_F(SelfSignedFiles, TheTrustOfTheFirstStartHoldsAtAnyTimeAndAddress) {
  for (const bool is_for_members : {true, false}) {
    const std::string folder = path_ / (is_for_members ? "peer" : "client");
    ASSERT_EQ(MakeCertificate({folder, {"10.0.0.1"}, 0, is_for_members, "secret"}), "");
    const std::string trusted = ReadPem(folder + (is_for_members ? "/ca.pem" : "/cert.pem"));
    std::filesystem::resize_file(folder + "/key.pem", 0);  // As after a crash.
    ASSERT_EQ(MakeCertificate({folder, {"fe80::1%eth0"}, 0, is_for_members, "secret"}), "");
    for (const int64_t years : {-50, 0, 500})
      EXPECT_TRUE(AcceptsGenerated(trusted, folder, "fe80::1", years)) << years;
    EXPECT_NE(ReadPem(folder + "/key.pem").find("PRIVATE KEY"), std::string::npos);
    EXPECT_EQ(trusted.find("PRIVATE KEY"), std::string::npos);
  }
}

TEST_F(SelfSignedFiles, TheCertificateOfTheClientPortStaysWhileItFits) {
  ASSERT_EQ(MakeCertificate({path_, {"a.example", "10.0.0.1"}}), "");
  const std::string first = ReadPem(path_ / "cert.pem");
  ASSERT_EQ(MakeCertificate({path_, {"10.0.0.1"}}), "");
  EXPECT_EQ(ReadPem(path_ / "cert.pem"), first);
  ASSERT_EQ(MakeCertificate({path_, {"10.0.0.2"}}), "");
  EXPECT_TRUE(AcceptsGenerated(first, path_, "10.0.0.2", 0));
}

TEST_F(SelfSignedFiles, AGivenValidityLimitsTheCertificateOfTheClientPort) {
  ASSERT_EQ(MakeCertificate({path_, {"a.example"}, 2}), "");
  const std::string trusted = ReadPem(path_ / "cert.pem");
  EXPECT_TRUE(AcceptsGenerated(trusted, path_, "a.example", 1));
  EXPECT_FALSE(AcceptsGenerated(trusted, path_, "a.example", 3));
}

TEST_F(SelfSignedFiles, ACertificateOfEtcdStaysUntilItExpires) {
  std::filesystem::create_directories(path_);
  for (const long ends_s : {3600, -1}) {
    const tls::KeyPtr key(EVP_EC_gen("P-256"));
    const BuiltCertificate own = BuildCertificate({.not_after = std::time(nullptr) + ends_s}, key.get());
    PEM_write_bio_X509(tls::BioPtr(BIO_new_file((path_ / "cert.pem").c_str(), "w")).get(), own.certificate.get());
    PEM_write_bio_PrivateKey(tls::BioPtr(BIO_new_file((path_ / "key.pem").c_str(), "w")).get(), key.get(), nullptr, nullptr,
                             0, nullptr, nullptr);
    const std::string before = ReadPem(path_ / "cert.pem");
    ASSERT_EQ(MakeCertificate({path_, {"a.example"}}), "");
    EXPECT_EQ(ReadPem(path_ / "cert.pem") == before, ends_s > 0);
  }
}

// Answers SRV questions for _etcd-server._tcp.example.test with three records, of which stale.example.test has no address.
// broken.test has a record whose target cannot be looked up. Any other question gets "no such name".
class NameServer {
 public:
  NameServer() : fd_(socket(AF_INET, SOCK_DGRAM, 0)) {
    sockaddr_in address = {};
    address.sin_family = AF_INET;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    socklen_t size = sizeof address;
    EXPECT_EQ(bind(fd_, reinterpret_cast<sockaddr*>(&address), size), 0);
    getsockname(fd_, reinterpret_cast<sockaddr*>(&address), &size);
    port_ = ntohs(address.sin_port);
    thread_ = std::thread([this] { Serve(); });
  }
  ~NameServer() {
    shutdown(fd_, SHUT_RDWR);  // Wakes the thread.
    thread_.join();
    close(fd_);
  }
  std::string text() const { return "127.0.0.1:" + std::to_string(port_); }

 private:
  static std::string Name(const std::string& dotted) {
    std::string out;
    for (const std::string& label : Split(dotted, '.')) out += static_cast<char>(label.size()) + label;
    return out + '\0';
  }
  static std::string Record(const std::string& host, uint16_t port) {
    const std::string target = Name(host);
    const std::string data =
        std::string(4, '\0') + static_cast<char>(port >> 8) + static_cast<char>(port) + target;
    return std::string("\xc0\x0c\0\x21\0\x01\0\0\0\x3c\0", 11) + static_cast<char>(data.size()) + data;
  }
  void Serve() {
    char buffer[512];
    sockaddr_in from = {};
    socklen_t size = sizeof from;
    ssize_t count = 0;
    while ((count = recvfrom(fd_, buffer, sizeof buffer, 0, reinterpret_cast<sockaddr*>(&from), &size)) >
           12) {
      const std::string query(buffer, static_cast<size_t>(count));
      const std::string question = query.substr(12, query.find('\0', 12) + 5 - 12);
      const auto asks = [&](const char* name, char type) {
        return question == Name(name) + '\0' + type + std::string("\0\x01", 2);
      };
      const std::string address_record("\xc0\x0c\0\x01\0\x01\0\0\0\x3c\0\x04\x7f\0\0", 15);
      Words records;
      if (asks("_etcd-server._tcp.example.test", 33)) {
        records = {Record("b.example.test", 2380), Record("stale.example.test", 2380),
                   Record("a.example.test", 2380)};
      }
      if (asks("_etcd-server._tcp.broken.test", 33)) {
        records = {Record("a.example.test", 2380), Record("x.broken.test", 2380)};
      }
      if (asks("a.example.test", 1)) records = {address_record + '\x02'};
      if (asks("b.example.test", 1)) records = {address_record + '\x03'};
      const bool is_broken = question.starts_with(Name("x.broken.test"));
      std::string reply = query.substr(0, 2) +
                          (is_broken         ? "\x81\x82"
                           : records.empty() ? "\x81\x83"
                                             : "\x81\x80") +
                          std::string("\0\x01\0", 3) + static_cast<char>(records.size()) +
                          std::string(4, '\0') + question;
      for (const std::string& record : records) reply += record;
      sendto(fd_, reply.data(), reply.size(), 0, reinterpret_cast<sockaddr*>(&from), size);
    }
  }

  const int fd_;
  uint16_t port_ = 0;
  std::thread thread_;
};

// Source: etcd's clustering guide, DNS discovery.
TEST_F(Dns, MembersAreTheRecordsOfTheServiceAlsoLater) {
  const NameServer server;
  const std::string servers = server.text();
  const std::string path = path_ / "members";
  const Outside outside = {[&](const Settings& settings, const std::string&) {
                             Discovered found = DiscoverMembers(settings, servers.c_str());
                             if (!found.own_name.empty()) Remember(found, path);
                             return found;
                           },
                           ""};
  const Words words = {"--discovery-srv=example.test",
                       "--initial-advertise-peer-urls=http://a.example.test:2380"};
  const Result result = Planned(words, {}, outside);
  ASSERT_EQ(result.failure.exit_code, 0) << result.failure.text;
  EXPECT_TRUE(result.Has("name = \"a.example.test\"")) << result.plan.toml;
  EXPECT_TRUE(
      result.Has("\"a.example.test\" = [\"http://a.example.test:2380\"]  # --discovery-srv\n"
                 "\"b.example.test\" = [\"http://b.example.test:2380\"]"))
      << result.plan.toml;
  Discovered later;
  ASSERT_TRUE(Recall(path, &later));
  EXPECT_EQ(later.own_name + " " + later.members[1].urls[0], "a.example.test http://b.example.test:2380");

  const Result unknown = Planned({"--discovery-srv=other.test"}, {}, outside);
  EXPECT_EQ(unknown.failure.exit_code, 1);
  EXPECT_NE(unknown.failure.text.find("_etcd-server-ssl._tcp.other.test: no such host"),
            std::string::npos)
      << unknown.failure.text;
}

// Source: etcd's client/pkg/srv, which uses Go's resolver.
TEST_F(Dns, AShortDomainIsCompletedByTheSearchList) {
  const NameServer server;
  Settings settings;
  ASSERT_EQ(ReadSettings({"--discovery-srv=example", "--initial-advertise-peer-urls=http://127.0.0.3:2380"},
                         {}, &settings)
                .exit_code,
            0);
  setenv("LOCALDOMAIN", "other test", 1);
  const Discovered found = DiscoverMembers(settings, server.text().c_str());
  unsetenv("LOCALDOMAIN");
  EXPECT_EQ(found.own_name, "b.example.test") << found.error;
  EXPECT_EQ(FormatMembers(found.members),
            "a.example.test=http://a.example.test:2380,b.example.test=http://b.example.test:2380");
  EXPECT_EQ(found.skipped, Words{"stale.example.test"});
}

TEST_F(Dns, AFailedLookupOfATargetDoesNotShrinkTheCluster) {
  const NameServer server;
  Settings settings;
  ASSERT_EQ(ReadSettings(
                {"--discovery-srv=broken.test", "--initial-advertise-peer-urls=http://a.example.test:2380"},
                {}, &settings)
                .exit_code,
            0);
  const Discovered found = DiscoverMembers(settings, server.text().c_str());
  EXPECT_EQ(found.own_name, "");
  EXPECT_TRUE(found.error.starts_with("cannot resolve the SRV target x.broken.test: ")) << found.error;
}

// A node that listened on 0.0.0.0 took three seconds longer to start where no name server answered.
TEST_F(Dns, NobodyIsAskedForAnAddress) {
  const int silent = socket(AF_INET, SOCK_DGRAM, 0);
  sockaddr_in address = {};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t size = sizeof address;
  ASSERT_EQ(bind(silent, reinterpret_cast<sockaddr*>(&address), size), 0);
  getsockname(silent, reinterpret_cast<sockaddr*>(&address), &size);
  const std::string servers = "127.0.0.1:" + std::to_string(ntohs(address.sin_port));
  for (const char* const host : {"0.0.0.0", "::1"}) {
    std::string error;
    EXPECT_EQ(ResolveHost(host, 2379, &error, servers.c_str()).size(), 1u) << error;
  }
  char question[512];
  EXPECT_EQ(recv(silent, question, sizeof question, MSG_DONTWAIT), -1);
  close(silent);
}

}  // namespace
}  // namespace keyway::etcd_flags
