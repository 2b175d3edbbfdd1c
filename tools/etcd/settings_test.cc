// SPDX-License-Identifier: Apache-2.0
//
// The syntax of flags, variables and the configuration file, and the security rules. The expected values are those of
// etcd 3.7; tests/compat/test_start_differential.py compares against a running etcd.
#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "config.h"

namespace keyway::etcd_flags::settings_test {
namespace {

using Args = std::vector<std::string>;

// Returns keyway.toml and the warnings, or "exit CODE: MESSAGE".
std::string Translate(const Args& arguments, const Args& environment = {}, const Outside& outside = {}) {
  Settings settings;
  Plan plan;
  Failure failure = ReadSettings(arguments, environment, &settings);
  if (failure.exit_code == 0) failure = MakePlan(&settings, outside, &plan);
  if (failure.exit_code != 0) return "exit " + std::to_string(failure.exit_code) + ": " + failure.text;
  return plan.toml + Join(settings.warnings, '\n');
}

std::string TranslateFile(const std::string& text) {
  const std::string path = testing::TempDir() + "settings_test." + std::to_string(getpid());
  std::ofstream(path) << text;
  std::string result = Translate({"--config-file", path});
  std::filesystem::remove(path);
  return result;
}

std::string WithClientTls(Args arguments) {
  arguments.insert(arguments.end(),
                   {"--listen-client-urls=https://127.0.0.1:1", "--cert-file=c", "--key-file=k"});
  return Translate(arguments);
}

std::string WithPeerTls(Args arguments) {
  arguments.insert(arguments.end(), {"--peer-cert-file=c", "--peer-key-file=k"});
  return Translate(arguments);
}

#define EXPECT_HAS(text, part) EXPECT_PRED_FORMAT2(testing::IsSubstring, part, text)
#define EXPECT_LACKS(text, part) EXPECT_PRED_FORMAT2(testing::IsNotSubstring, part, text)

TEST(GoSyntax, IntegersTakeEveryBaseAndUnderscores) {
  for (const std::string text :
       {"256", "0x100", "0X1_00", "0400", "0o400", "0b100000000", "2_56", "0x_100"}) {
    EXPECT_HAS(Translate({"--max-txn-ops=" + text}), "txn_ops_max = 256 ") << text;
  }
  for (const std::string text :
       {"", "-1", "+1", "08", "1e3", " 1", "1_", "_1", "1__0", "0x", "18446744073709551616"}) {
    EXPECT_HAS(Translate({"--max-txn-ops=" + text}), "exit 2: invalid value") << text;
  }
  EXPECT_HAS(Translate({"--max-txn-ops=18446744073709551615"}), "txn_ops_max = 1000000 ");
  EXPECT_HAS(Translate({"--quota-backend-bytes=+0x400"}), "quota_bytes = \"1024B\" ");
  EXPECT_HAS(Translate({"--quota-backend-bytes=-9223372036854775808"}), "quota_bytes = 0 ");
  EXPECT_HAS(Translate({"--quota-backend-bytes=9223372036854775808"}), "exit 2");
  EXPECT_HAS(Translate({"--max-concurrent-streams=4294967296"}), "exit 2");
}

TEST(GoSyntax, Durations) {
  const std::pair<const char*, int64_t> valid[] = {
      {".5s", 500}, {"1.s", 1000},      {"+2m", 120'000},      {"-0", 0},
      {"1ns", 1},   {"1000\u03bcs", 1}, {"1h0.5m", 3'630'000}, {"2562047h", 9'223'369'200'000}};
  int64_t ms = 0;
  for (const auto& [text, expected] : valid) {
    EXPECT_TRUE(ParseDuration(text, &ms)) << text;
    EXPECT_EQ(ms, expected) << text;
  }
  for (const char* text : {".s", "-", "00", "1d", "1S", "1 s", "1h-1m", "2562048h", "infs", "1_0s"}) {
    EXPECT_FALSE(ParseDuration(text, &ms)) << text;
  }
  EXPECT_EQ(Translate({"--grpc-keepalive-interval=120m"}), Translate({}));
}

TEST(GoSyntax, ZeroMeansWhatItMeansInEtcd) {
  EXPECT_EQ(Translate({"--snapshot-catchup-entries=0", "--auth-token-ttl=0", "--quota-backend-bytes=0",
                       "--watch-progress-notify-interval=0", "--warning-unary-request-duration=0s",
                       "--auto-compaction-retention=0h"}),
            Translate({}));
  EXPECT_HAS(Translate({"--max-concurrent-streams=0"}), "max_concurrent_streams = 0 ");
  EXPECT_HAS(Translate({"--corrupt-check-time=0s"}), "digest_interval = \"0ms\"");
  EXPECT_LACKS(Translate({"--bcrypt-cost=0"}), "bcrypt_cost");
}

TEST(OperationalFlags, BecomeOptions) {
  const std::pair<Args, const char*> cases[] = {
      {{"--memory-mlock"}, "[storage]\nlocked_bytes = \"64TiB\""},
      {{"--metrics=basic"}, "latency_histograms = false"},
      {{"--metrics=extensive"}, "latency_histograms = true"},
      {{"--grpc-keepalive-interval=30s"}, "keepalive_interval = \"30000ms\""},
      {{"--grpc-keepalive-timeout=0"}, "keepalive_timeout = \"0ms\""},
      {{"--raft-read-timeout=10s", "--raft-write-timeout=20s"}, "keepalive_interval = \"4000ms\""},
      {{"--experimental-warning-apply-duration=1s"}, "slow_request = \"1000ms\""},
      {{"--warning-apply-duration=1s", "--warning-unary-request-duration=2s"}, "slow_request = \"2000ms\""},
      {{"--feature-gates=CompactHashCheck=true", "--compact-hash-check-time=5m"},
       "digest_interval = \"300000ms\""},
      {{"--enable-log-rotation"}, "--log-outputs names no file"},
      {{"--enable-log-rotation", "--log-rotation-config-json=x"}, "exit 1: invalid value"}};
  for (const auto& [arguments, expected] : cases) EXPECT_HAS(Translate(arguments), expected);
  EXPECT_LACKS(Translate({"--feature-gates=CompactHashCheck=true", "--corrupt-check-time=0"}),
               "digest_interval");
}

TEST(GoSyntax, RangesOfEtcdAreErrors) {
  for (const std::string flag :
       {"--heartbeat-interval=0", "--heartbeat-interval=201", "--election-timeout=50001",
        "--compact-hash-check-time=0", "--auto-compaction-retention=-1", "--logger=glog",
        "--log-level=verbose", "--auth-token=simple,x", "--auth-token=jwt,ttl=1s,ttl=2s"}) {
    EXPECT_HAS(Translate({flag}), "exit 1") << flag;
  }
  EXPECT_HAS(Translate({"--initial-cluster-state=New"}), "exit 2");
  EXPECT_HAS(Translate({"--auto-compaction-retention=9223372036854775807"}),
             "history_kept = \"315360000000ms\"");
}

TEST(GoSyntax, UrlListsAreTrimmedAndDeduplicated) {
  EXPECT_HAS(Translate({"--listen-client-urls=\tHTTP://[::1]:1 ,\nhttp://[::1]:1,unix:/s\r"}),
             "listen = [\"http://[::1]:1\", \"unix:///s\"]");
  for (const std::string url :
       {"a:1", "http://a", "http://a:1/v3", "http://a:65536", "http://::1:1", "ftp://a:1", ","}) {
    EXPECT_HAS(Translate({"--listen-peer-urls=" + url}), "exit 2: invalid value") << url;
  }
}

TEST(GoSyntax, OtherSpellings) {
  EXPECT_EQ(Translate({"--log-level=WARNING", "--feature-gates= NonBlockingDefrag = T ,"}), Translate({}));
  EXPECT_EQ(Translate({"--name=a", "--name="}), Translate({}));
  EXPECT_HAS(Translate({"-vv", "--snapshot=x"}), "--snapshot: ignored, as in etcd");
  EXPECT_HAS(Translate({}, {"ETCD_name=a", "ETCD_DEBUG=yes"}), "name = \"default\"");
  EXPECT_HAS(Translate({}, {"ETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME=1s", "ETCD_CORRUPT_CHECK_TIME=2s"}),
             "\"2000ms\"");
}

TEST(GoSyntax, JwtOptions) {
  EXPECT_HAS(Translate({"--auth-token=jwt,priv-key=k,ttl=168h"}), "token_ttl = \"604800000ms\"");
  EXPECT_HAS(Translate({"--auth-token=jwt,priv-key=k,x=1"}), "the unknown JWT option x is ignored");
  EXPECT_LACKS(Translate({"--auth-token=jwt,priv-key=k", "--auth-token-ttl=3600"}), "token_ttl");
}

TEST(YamlSyntax, NumbersAndBooleans) {
  for (const std::string text :
       {"8589934592", "8.589934592e+09", "8_589_934_592", "0x200000000", "+8589934592.0"}) {
    EXPECT_HAS(TranslateFile("quota-backend-bytes: " + text), "quota_bytes = 8589934592 ") << text;
  }
  for (const std::string text : {"1.5", "8Gi", ".inf", "nan", "1e30", "[1]", "{a: 1}"}) {
    EXPECT_HAS(TranslateFile("quota-backend-bytes: " + text), "exit 1: invalid value") << text;
  }
  EXPECT_HAS(TranslateFile("watch-progress-notify-interval: 5e9"), "\"5000ms\"");
  for (const std::string text : {"no", "Off", "N", "FALSE"}) {
    EXPECT_HAS(TranslateFile("strict-reconfig-check: " + text), "strict_reconfig_check = false") << text;
  }
}

TEST(YamlSyntax, Documents) {
  for (const std::string text : {"", "# name: a\n", "---\n", "name: ~\n", "{}"}) {
    EXPECT_EQ(TranslateFile(text), Translate({})) << text;
  }
  for (const std::string text :
       {"\xef\xbb\xbfname: a\r\n", "{\n\t\"name\": \"a\"\n}", "NAME: a", "name: b\nname: a",
        "name: a\n---\nname: b", "x: &x a\nname: *x", "name: b\n<<: {name: a}", "<<: [{name: a}, {name: b}]",
        "<<: {<<: {name: a}}"}) {
    EXPECT_HAS(TranslateFile(text), "name = \"a\"") << text;
  }
  for (const std::string text : {"text", "[]", "name: *x", "x: &x [*x]", "<<: 1", "name: \"a\\0\""}) {
    EXPECT_HAS(TranslateFile(text), "exit 1") << text;
  }
  EXPECT_LACKS(TranslateFile("proxy: off\ndiscovery-fallback: proxy"), "exit 1");
  EXPECT_HAS(Translate({"--config-file=/"}), "exit 1: cannot read /: Is a directory");
}

TEST(YamlSyntax, HostileFilesAreRefused) {
  EXPECT_HAS(TranslateFile(std::string(2 << 20, '#')), "larger than 1 MiB");
  EXPECT_HAS(TranslateFile("a: " + std::string(500'000, '[')), "nested more than 64 levels");
  std::string bomb = "a: &a [x]\n";
  for (char c = 'b'; c <= 'z'; ++c) {
    const std::string alias = {'*', static_cast<char>(c - 1)};
    bomb += std::string{c, ':', ' ', '&', c} + " [" + Join(Args(9, alias), ',') + "]\n";
  }
  EXPECT_HAS(TranslateFile(bomb), "too many values");
}

TEST(Security, NoFormOfTheFileDropsClientAuthentication) {
  const std::string head = "listen-client-urls: https://127.0.0.1:1\n";
  for (const std::string body :
       {"x: &x {trusted-ca-file: r, client-cert-auth: true}\nclient-transport-security: {<<: *x, auto-tls: "
        "y}",
        "Client-Transport-Security: {Trusted-CA-File: r, Client-Cert-Auth: on, auto-tls: y}",
        "client-transport-security: {trusted-ca-file: r, client-cert-auth: y, auto-tls: "
        "y}\nclient-cert-auth: n"}) {
    const std::string result = TranslateFile(head + body);
    EXPECT_HAS(result, "ca_file = \"r\"") << body;
    EXPECT_LACKS(result, "identity") << body;
  }
  for (const char* body : {"client-transport-security: [{client-cert-auth: true}]",
                           "client-transport-security: {client-cert-auth: {enabled: true}}",
                           "client-transport-security: {client-cert-auth: ''}",
                           "discovery-config: {client: {secure: {cacrt: a}}}"}) {
    EXPECT_HAS(TranslateFile(body), "exit 1") << body;
  }
  EXPECT_HAS(TranslateFile(
                 head + "client-transport-security: {auto-tls: y, trusted-ca-file: r, allowed-cn: ['a, b']}\n"
                        "ClientTLSInfo: {CRLFile: l}"),
             "allowed_cns = [\"a, b\"]");
}

TEST(Security, AMisspeltTransportSecurityKeyIsRefused) {
  for (const char* body :
       {"client-transport-security: {client-cert-auht: true}", "client-transport-security: {ca-file: r}",
        "peer-transport-security: {trusted-ca-file: r, allowed_cn: [a]}",
        "peer-transport-securty: {client-cert-auth: true}",
        "client-transport-security.client-cert-auth: true"}) {
    EXPECT_HAS(TranslateFile(body), "unknown security setting") << body;
  }
  for (const char* body :
       {"client-transport-security: {ca-file: r, trusted-ca-file: r}",
        "peer-transport-security: {ca-file: ''}", "peer-transport-security: {peer-client-cert-auth: true}"}) {
    EXPECT_HAS(TranslateFile(body), "data_dir = ") << body;
  }
}

TEST(Security, ACertificateNamesAUserOnlyWithClientCertAuth) {
  EXPECT_HAS(WithClientTls({"--trusted-ca-file=r"}), "identity = \"none\"");
  EXPECT_LACKS(WithClientTls({"--trusted-ca-file=r", "--client-cert-auth"}), "identity");
}

TEST(Security, SettingsThatCannotBeEnforcedStopTheStart) {
  for (const std::string flag :
       {"--tls-min-version=TLSv1.3", "--tls-max-version=1.2", "--cipher-suites=TLS_X"}) {
    EXPECT_HAS(Translate({flag}), "exit 1: invalid value") << flag;
  }
  EXPECT_HAS(Translate({"--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"}), "exit 1");
  EXPECT_HAS(WithClientTls({"--client-crl-file=l"}), "exit 1");
  EXPECT_HAS(WithClientTls({"--client-cert-allowed-hostname=a"}), "exit 1");
  EXPECT_HAS(Translate({"--peer-auto-tls", "--peer-cert-allowed-cn=a"}), "exit 1");
  EXPECT_HAS(Translate({"--client-cert-auth=false"}, {"ETCD_CLIENT_CERT_AUTH=1"}), "exit 1");
}

TEST(Security, SettingsReachThePlugins) {
  EXPECT_HAS(WithClientTls({"--tls-max-version=TLS1.2"}), "max_version = \"1.2\"");
  EXPECT_HAS(WithClientTls({"--cipher-suites=TLS_AES_128_GCM_SHA256"}), "min_version = \"1.3\"");
  EXPECT_HAS(WithClientTls({"--cipher-suites=TLS_RSA_WITH_RC4_128_SHA"}), "min_version = \"1.3\"");
  EXPECT_HAS(WithPeerTls({"--peer-cert-allowed-cn=a,b"}), "peer_allowed_cns = [\"a\", \"b\"]");
  EXPECT_HAS(WithPeerTls({"--peer-cert-allowed-cn=,"}), "peer_allowed_cns = [\"\", \"\"]");
  EXPECT_HAS(WithPeerTls({"--peer-cert-allowed-hostname=a"}), "peer_verification = \"directional\"");
  EXPECT_HAS(WithPeerTls({"--peer-client-cert-auth"}), "peer_verification = \"directional\"");
  EXPECT_HAS(WithPeerTls({"--peer-client-cert-auth=false"}), "peer_verification = \"server-only\"");
  EXPECT_HAS(WithPeerTls({"--peer-skip-client-san-verification"}), "peer_name_check = \"outbound\"");
  EXPECT_HAS(
      WithPeerTls({"--peer-skip-client-san-verification", "--peer-cert-allowed-hostname=spiffe://a/b"}),
      "peer_name_check = \"off\"");
  EXPECT_HAS(Translate({"--host-whitelist=a"}), "host_names_enforced = true");
  EXPECT_HAS(Translate({"--enable-grpc-gateway=false"}), "json_gateway = false");
  EXPECT_HAS(Translate({"--listen-metrics-urls=https://127.0.0.1:1", "--auto-tls"}),
             "probe_listen = [\"https:");
}

TEST(InitialCluster, FlagsCannotBreakARestart) {
  Outside outside;
  outside.history = {true, {"a=http://a:1,b=http://b:1", "new", "first"}, std::nullopt, {}};
  for (const std::string flag : {"--initial-cluster=", "--initial-cluster=c=http://c:1",
                                 "--initial-cluster=junk", "--discovery-srv=example.test"}) {
    const std::string result = Translate({"--name=a", flag}, {}, outside);
    EXPECT_HAS(result, "b = [\"http://b:1\"]") << flag;
    EXPECT_HAS(result, "token = \"first\"") << flag;
  }
  EXPECT_HAS(Translate({"--name=renamed"}, {}, outside), "state = \"existing\"");
  outside.history.accepted_token = "accepted";
  EXPECT_HAS(Translate({"--name=a", "--initial-cluster-token=other"}, {}, outside), "token = \"accepted\"");
}

TEST(InitialCluster, LeftoverDiscoverySettingsStopOnlyANewMemberThatNeedsThem) {
  Outside restart;
  restart.history.is_initialized = true;
  for (const std::string variable : {"ETCD_DISCOVERY=https://example.test/token", "ETCD_PROXY=on"}) {
    EXPECT_HAS(Translate({}, {variable}), "exit 1") << variable;
    EXPECT_HAS(Translate({}, {variable}, restart), "no effect") << variable;
  }
  const Args listed = {"--name=a", "--initial-cluster=a=http://a:1"};
  EXPECT_HAS(Translate(listed, {"ETCD_DISCOVERY=https://example.test/token"}), "no effect");
  EXPECT_HAS(Translate(listed, {"ETCD_PROXY=on"}), "exit 1");
  for (const char* key : {"secure: {server-name: a}", "auth: {token: t}"}) {
    EXPECT_HAS(TranslateFile(std::string("discovery-config: {client: {") + key + "}}"), "no effect") << key;
  }
}

TEST(InitialCluster, FormsOfTheMemberList) {
  EXPECT_HAS(Translate({"--name=a", "--initial-cluster==http://b:1,a=http://a:1,"}), "= [\"http://b:1\"]");
  EXPECT_HAS(Translate({"--name=a", "--initial-cluster=a=http://a:1,b=http://a:1"}), "twice");
  EXPECT_HAS(Translate({"--name=a", "--initial-cluster=default=http://localhost:2380"}),
             "a = [\"http://localhost");
  Outside outside;
  outside.default_address = "192.0.2.1";
  EXPECT_HAS(Translate({"--listen-peer-urls=http://0.0.0.0:7"}, {}, outside),
             "default = [\"http://192.0.2.1:7\"]");
}

}  // namespace
}  // namespace keyway::etcd_flags::settings_test
