// SPDX-License-Identifier: Apache-2.0
//
// The table. A test compares it with what the real etcd takes. Its texts are printed by --help and in warnings.
#include <algorithm>

#include "flags.h"

namespace keyway::etcd_flags {
namespace {

constexpr Kind kText = Kind::kText, kList = Kind::kList, kUrls = Kind::kUrls, kBool = Kind::kBool,
               kNumber = Kind::kNumber, kUint32 = Kind::kUint32, kSigned = Kind::kSigned,
               kDuration = Kind::kDuration;
constexpr Fate kOption = Fate::kOption, kRule = Fate::kRule, kAnyway = Fate::kAnyway,
               kNothing = Fate::kNothing, kRefused = Fate::kRefused;
constexpr bool kZeroIsDefault = true;
constexpr int64_t kTenYearsInMs = 315'360'000'000;

constexpr char kNoBolt[] = "Keyway does not use bbolt";
constexpr char kNoV2Discovery[] =
    "v2 discovery is not supported; use --initial-cluster, --discovery-srv or --discovery-endpoints";
constexpr char kNoV2Api[] = "Keyway has no v2 API";
constexpr char kNoV2Proxy[] = "Keyway has no v2 proxy";
constexpr char kPeerTimeouts[] =
    "A silent peer connection is closed after the longer of the two timeouts, and at least 5s.";
constexpr char kNoOwnClient[] = "the node never connects to its own client port";
constexpr char kSmallCompactions[] = "compaction runs in small steps that do not block requests";
constexpr char kDigests[] = "Members compare their state periodically in any case.";
constexpr char kLeaseTimes[] = "Leases always keep their remaining time when the leader changes.";

constexpr Flag kFlags[] = {
    // Member.
    {"name", kText, "default", kOption, "node.name"},
    {"data-dir", kText, "", kRule, "Sets [node] data_dir. The default is NAME.etcd."},
    {"wal-dir", kText, "", kOption, "log.dir"},
    {"snapshot-count", kNumber, "10000", kNothing, "the store is written continuously, not in snapshots"},
    {"snapshot-catchup-entries", kNumber, "5000", kOption, "raft.log_entries_kept", "", 0, 100'000'000,
     kZeroIsDefault},
    {"heartbeat-interval", kNumber, "100", kOption, "raft.heartbeat_interval", "ms", 1, 10'000},
    {"election-timeout", kNumber, "1000", kOption, "raft.election_timeout", "ms", 10, 50'000},
    {"initial-election-tick-advance", kBool, "true", kNothing,
     "the time of a starting member's first election is not configurable"},
    {"listen-peer-urls", kUrls, "http://localhost:2380", kRule, "Sets [transport] listen_urls."},
    {"listen-client-urls", kUrls, "http://localhost:2379", kRule, "Sets [[api]] listen."},
    {"listen-client-http-urls", kUrls, "", kRule,
     "Sets [[api]] http_listen. --listen-client-urls then serves only gRPC."},
    {"max-snapshots", kNumber, "5", kNothing, "Keyway writes no snapshot files"},
    {"max-wals", kNumber, "5", kNothing, "the Raft log is truncated automatically"},
    {"memory-mlock", kBool, "false", kRule,
     "Sets [storage] locked_bytes, so that the whole store stays in memory. It needs storage-lmdb."},
    {"quota-backend-bytes", kSigned, "0", kRule,
     "Sets [limits] quota_bytes. 0 means 2 GiB, and a negative value means no quota."},
    {"backend-bbolt-freelist-type", kText, "map", kNothing, kNoBolt},
    {"backend-batch-interval", kDuration, "0s", kNothing, kNoBolt},
    {"backend-batch-limit", kSigned, "0", kNothing, kNoBolt},
    {"max-txn-ops", kNumber, "128", kOption, "limits.txn_ops_max", "", 1, 1'000'000},
    {"max-request-bytes", kNumber, "1572864", kOption, "limits.request_bytes_max", "", 1024, 32 << 20},
    {"max-concurrent-streams", kUint32, "4294967295", kRule,
     "Sets [[api]] max_concurrent_streams. 0 means no limit."},
    {"grpc-keepalive-min-time", kDuration, "5s", kNothing, "clients may send pings at any rate"},
    {"grpc-keepalive-interval", kDuration, "2h", kOption, "api.keepalive_interval", "", 0, kTenYearsInMs},
    {"grpc-keepalive-timeout", kDuration, "20s", kOption, "api.keepalive_timeout", "", 0, kTenYearsInMs},
    {"socket-reuse-port", kBool, "false", kNothing, "Keyway does not share a port with another process"},
    {"socket-reuse-address", kBool, "false", kAnyway, "Listeners always use SO_REUSEADDR."},
    {"enable-grpc-gateway", kBool, "true", kOption, "api.json_gateway"},
    {"raft-read-timeout", kDuration, "5s", kRule, kPeerTimeouts},
    {"raft-write-timeout", kDuration, "5s", kRule, kPeerTimeouts},
    {"feature-gates", kText, "", kRule,
     "Accepts etcd's gates as NAME=true or NAME=false. Each is always on in Keyway or has no effect."},
    // Clustering.
    {"initial-advertise-peer-urls", kUrls, "http://localhost:2380", kRule,
     "Sets this member's URLs in [cluster.members] if --initial-cluster is not given."},
    {"initial-cluster", kText, "", kRule,
     "Sets [cluster.members], as NAME=URL,NAME=URL. It matters only at the first start."},
    {"initial-cluster-state", kText, "new", kRule,
     "Sets [cluster] state: new, existing or auto. etcd has no auto."},
    {"initial-cluster-token", kText, "etcd-cluster", kRule,
     "Sets [cluster] token for a new cluster. A joining member learns the token from the cluster."},
    {"advertise-client-urls", kUrls, "http://localhost:2379", kRule,
     "Sets [node] advertise_client_urls. Without it, the listen URLs are advertised."},
    {"discovery", kText, "", kRefused, kNoV2Discovery},
    {"discovery-token", kText, "", kRule, "Names the new cluster in the discovery service."},
    {"discovery-endpoints", kList, "", kRule,
     "Finds the initial members through this etcd or Keyway cluster, at the first start."},
    {"discovery-dial-timeout", kDuration, "2s", kRule,
     "Limits the time to connect to the discovery service."},
    {"discovery-request-timeout", kDuration, "5s", kRule,
     "Limits the time of one request to the discovery service."},
    {"discovery-keepalive-time", kDuration, "2s", kRule,
     "Sets the idle time after which the discovery service is pinged."},
    {"discovery-keepalive-timeout", kDuration, "6s", kRule,
     "Limits the time for the discovery service to answer a ping."},
    {"discovery-insecure-transport", kBool, "true", kRule,
     "If false, uses TLS for discovery endpoints that have no scheme."},
    {"discovery-insecure-skip-tls-verify", kBool, "false", kRule,
     "Accepts any certificate from the discovery service."},
    {"discovery-cert", kText, "", kRule, "Names the client certificate file for the discovery service."},
    {"discovery-key", kText, "", kRule, "Names the key file of --discovery-cert."},
    {"discovery-cacert", kText, "", kRule, "Names the CA file that verifies the discovery service."},
    {"discovery-user", kText, "", kRule, "Logs in to the discovery service as this user."},
    {"discovery-password", kText, "", kRule, "Gives the password of --discovery-user."},
    {"discovery-fallback", kText, "exit", kNothing, kNoV2Proxy},
    {"discovery-proxy", kText, "", kNothing, kNoV2Discovery},
    {"discovery-srv", kText, "", kRule,
     "Finds the initial members in the SRV records of this DNS domain, at the first start."},
    {"discovery-srv-name", kText, "", kRule, "Adds a suffix to the service name of --discovery-srv."},
    {"strict-reconfig-check", kBool, "true", kOption, "cluster.strict_reconfig_check"},
    {"pre-vote", kBool, "true", kNothing, "Raft's pre-vote phase is always on"},
    {"auto-compaction-retention", kText, "0", kRule,
     "Sets [compaction] history_kept (hours or a duration) or revisions_kept. 0 disables compaction."},
    {"auto-compaction-mode", kText, "periodic", kRule,
     "Selects the unit of --auto-compaction-retention: periodic or revision."},
    {"v2-deprecation", kText, "write-only", kRule,
     "With write-only-drop-data, an adoption accepts the loss of etcd's v2 keys. Keyway has no v2 store."},
    // Security.
    {"cert-file", kText, "", kRule, "Sets cert_file of auth-mtls: the certificate of the client port."},
    {"key-file", kText, "", kRule, "Sets key_file of auth-mtls."},
    {"client-cert-auth", kBool, "false", kRule,
     "Requires a client certificate on TLS listeners, and uses its CN as the user name."},
    {"client-cert-file", kText, "", kNothing, kNoOwnClient},
    {"client-key-file", kText, "", kNothing, kNoOwnClient},
    {"client-crl-file", kText, "", kRule, "Sets crl_file of auth-mtls. The CRL may be DER or PEM."},
    {"client-cert-allowed-cn", kList, "", kRule,
     "Admits only client certificates with one of these CNs. etcd has it only as allowed-cn in its file."},
    {"client-cert-allowed-hostname", kList, "", kRule,
     "Admits only client certificates that are valid for one of these host names."},
    {"trusted-ca-file", kText, "", kRule,
     "Sets ca_file of auth-mtls and requires a client certificate on TLS listeners."},
    {"auto-tls", kBool, "false", kRule, "Generates a certificate and its CA in DATA_DIR/fixtures/client."},
    {"peer-cert-file", kText, "", kRule,
     "Sets peer_cert_file of auth-mtls: the certificate of the peer port."},
    {"peer-key-file", kText, "", kRule, "Sets peer_key_file of auth-mtls."},
    {"peer-client-cert-auth", kBool, "false", kRule, "Requires a certificate from peers on TLS listeners."},
    {"peer-client-cert-file", kText, "", kRule,
     "Sets peer_client_cert_file of auth-mtls: the certificate for outbound peer connections."},
    {"peer-client-key-file", kText, "", kRule, "Sets peer_client_key_file of auth-mtls."},
    {"peer-trusted-ca-file", kText, "", kRule,
     "Sets peer_ca_file of auth-mtls and requires a certificate from peers. The default is the system's "
     "CAs."},
    {"peer-cert-allowed-cn", kList, "", kRule, "Admits only peer certificates with one of these CNs."},
    {"peer-cert-allowed-hostname", kList, "", kRule,
     "Admits only peer certificates that are valid for one of these host names."},
    {"peer-auto-tls", kBool, "false", kRule,
     "Generates a certificate in DATA_DIR/fixtures/peer, with a CA derived from the cluster token."},
    {"self-signed-cert-validity", kNumber, "1", kRule,
     "If given, the certificate of --auto-tls expires after this many years. A start renews it."},
    {"peer-crl-file", kText, "", kRule, "Sets peer_crl_file of auth-mtls. The CRL may be DER or PEM."},
    {"peer-skip-client-san-verification", kBool, "false", kRule,
     "Does not check the names in the certificate of a connecting peer."},
    {"cipher-suites", kList, "", kRule, "Sets ciphers of auth-mtls, by their IANA names."},
    {"cors", kList, "*", kRule,
     "Sets [[api]] cors_origins. Unlike in etcd, other origins are limited to GET unless it is given."},
    {"host-whitelist", kList, "*", kRule,
     "Answers HTTP requests without TLS only if their Host header is one of these names."},
    {"tls-min-version", kText, "TLS1.2", kRule, "Sets the oldest TLS version: TLS1.2 or TLS1.3."},
    {"tls-max-version", kText, "", kRule, "Sets the newest TLS version: TLS1.2 or TLS1.3."},
    // Auth.
    {"auth-token", kText, "simple", kRule,
     "Selects the token type: simple, or jwt with the options pub-key, priv-key, sign-method and ttl. "
     "An empty value disables password logins."},
    {"bcrypt-cost", kNumber, "10", kRule,
     "Sets bcrypt_cost of auth-password. A value outside 4 to 31 selects the default."},
    {"auth-token-ttl", kNumber, "300", kRule,
     "Sets the lifetime of simple tokens, in seconds. 0 selects the default."},
    // Profiling, monitoring, logging.
    {"enable-pprof", kBool, "false", kNothing, "there is no Go runtime to profile: use perf"},
    {"metrics", kText, "basic", kRule,
     "basic omits the gRPC latency histograms, and extensive exports them. Without the flag, they are "
     "exported."},
    {"listen-metrics-urls", kUrls, "", kRule,
     "Sets [[api]] probe_listen, which serves only metrics and health checks."},
    {"logger", kText, "zap", kNothing, "Keyway has one logger"},
    {"log-outputs", kList, "default", kRule, "Lists the log destinations: stderr, stdout and files."},
    {"log-level", kText, "info", kRule, "Sets the log level: debug, info, warn, error, panic or fatal."},
    {"log-format", kText, "json", kRule, "Sets the log format: json or console."},
    {"enable-log-rotation", kBool, "false", kRule, "Rotates the files of --log-outputs."},
    {"log-rotation-config-json", kText,
     "{\"maxsize\": 100, \"maxage\": 0, \"maxbackups\": 0, \"localtime\": false, \"compress\": false}", kRule,
     "Sets the size of a log file in MiB, the days and the number of rotated files to keep (0 means no "
     "limit), "
     "local time in their names, and gzip compression."},
    {"warning-unary-request-duration", kDuration, "300ms", kOption, "node.slow_request", "", 0, 3'600'000,
     kZeroIsDefault},
    {"warning-apply-duration", kDuration, "100ms", kRule,
     "Sets [node] slow_request, unless --warning-unary-request-duration is given or this has its default."},
    {"enable-distributed-tracing", kBool, "false", kRule, "Enables the plugin traces-otlp."},
    {"distributed-tracing-address", kText, "localhost:4317", kRule,
     "Sets collector of traces-otlp. Keyway sends OTLP over HTTP, so port 4317 becomes 4318."},
    {"distributed-tracing-service-name", kText, "etcd", kRule, "Sets service_name of traces-otlp."},
    {"distributed-tracing-instance-id", kText, "", kRule, "Sets instance_id of traces-otlp."},
    {"distributed-tracing-sampling-rate", kSigned, "0", kRule,
     "Sets sampling_rate of traces-otlp: the requests traced per million."},
    // Features.
    {"corrupt-check-time", kDuration, "0s", kRule,
     "Sets [check] digest_interval. 0 disables the check. Without the flag, it runs every minute."},
    {"compact-hash-check-time", kDuration, "1m", kRule,
     "Sets [check] digest_interval if the gate CompactHashCheck is on and --corrupt-check-time is 0."},
    {"compaction-batch-limit", kSigned, "1000", kNothing, kSmallCompactions},
    {"compaction-sleep-interval", kDuration, "10ms", kNothing, kSmallCompactions},
    {"watch-progress-notify-interval", kDuration, "10m", kOption, "api.watch_progress_notify_interval", "",
     100, 86'400'000, kZeroIsDefault},
    {"bootstrap-defrag-threshold-megabytes", kNumber, "0", kNothing,
     "the space of deleted keys is reused; run `keywayctl defrag` to shrink the file"},
    {"max-learners", kSigned, "1", kOption, "cluster.learners_max", "", 0, 64},
    {"downgrade-check-time", kDuration, "5s", kNothing, "members learn of a downgrade immediately"},
    // Unsafe.
    {"force-new-cluster", kBool, "false", kOption, "cluster.force_new_cluster"},
    {"unsafe-no-fsync", kBool, "false", kNothing, "acknowledged writes are always synced to disk"},
    // The program's own.
    {"config-file", kText, "", kRule,
     "Reads etcd's YAML or JSON configuration file. Other flags and ETCD_ variables are then ignored."},
    {"base-config", kText, "", kRule,
     "Reads a keyway.toml for the options that no flag sets. It also works with --config-file. etcd lacks "
     "it."},
    {"adopt-etcd-data", kBool, "false", kRule,
     "Takes over etcd's data in --data-dir once every voter runs Keyway. With this flag, a member without "
     "data may join a cluster, but never bootstraps one. It also works with --config-file. "
     "etcd lacks it."},
    {"version", kBool, "false", kRule, "Prints the version and exits."},
    // Of older versions, beside those --experimental-X that --X has replaced.
    {"experimental-initial-corrupt-check", kBool, "false", kAnyway, kDigests},
    {"experimental-compact-hash-check-enabled", kBool, "false", kAnyway, kDigests},
    {"experimental-enable-lease-checkpoint", kBool, "false", kAnyway, kLeaseTimes},
    {"experimental-enable-lease-checkpoint-persist", kBool, "false", kAnyway, kLeaseTimes},
    {"experimental-txn-mode-write-with-shared-buffer", kBool, "true", kNothing, kNoBolt},
    {"experimental-stop-grpc-service-on-defrag", kBool, "false", kNothing,
     "a member keeps serving during defragmentation"},
    {"experimental-set-member-localaddr", kBool, "false", kNothing,
     "the operating system chooses the source address"},
    {"experimental-snapshot-catch-up-entries", kNumber, "5000", kOption, "raft.log_entries_kept", "", 0,
     100'000'000, kZeroIsDefault},
    {"experimental-enable-v2v3", kText, "", kNothing, kNoV2Api},
    {"enable-v2", kBool, "false", kNothing, kNoV2Api},
    {"debug", kBool, "false", kRule, "Means --log-level=debug, unless that flag is given."},
    {"log-package-levels", kText, "", kNothing, "use --log-level"},
    {"proxy", kText, "off", kRefused, "Keyway has no v2 proxy; remove this setting"},
    {"proxy-failure-wait", kNumber, "5000", kNothing, kNoV2Proxy},
    {"proxy-refresh-interval", kNumber, "30000", kNothing, kNoV2Proxy},
    {"proxy-dial-timeout", kNumber, "1000", kNothing, kNoV2Proxy},
    {"proxy-write-timeout", kNumber, "5000", kNothing, kNoV2Proxy},
    {"proxy-read-timeout", kNumber, "0", kNothing, kNoV2Proxy},
};

constexpr std::string_view kExperimental = "experimental-";

bool IsAmong(std::string_view name, std::initializer_list<std::string_view> names) {
  return std::find(names.begin(), names.end(), name) != names.end();
}

}  // namespace

std::span<const Flag> AllFlags() { return kFlags; }

const Flag* FindFlag(std::string_view name) {
  const auto named = [&](std::string_view wanted) {
    const Flag* const found = std::find_if(std::begin(kFlags), std::end(kFlags),
                                           [&](const Flag& flag) { return flag.name == wanted; });
    return found == std::end(kFlags) ? nullptr : found;
  };
  const Flag* const found = named(name);
  if (found != nullptr || !name.starts_with(kExperimental)) return found;
  return named(name.substr(kExperimental.size()));
}

bool IsRemoved(std::string_view name) {
  return name.starts_with(kExperimental) || name.starts_with("proxy") || name == "enable-v2" ||
         name == "debug" || name == "log-package-levels";
}

bool IsSecurityFlag(std::string_view name) {
  return name.starts_with("peer-") || name.starts_with("client-") || name.starts_with("tls-") ||
         IsAmong(name,
                 {"cert-file", "key-file", "trusted-ca-file", "auto-tls", "self-signed-cert-validity",
                  "cipher-suites", "cors", "host-whitelist", "auth-token", "auth-token-ttl", "bcrypt-cost",
                  "discovery-insecure-transport", "discovery-insecure-skip-tls-verify", "discovery-cacert"});
}

bool IsIgnored(std::string_view name) {
  return IsAmong(
      name, {"cluster-active-size", "cluster-remove-delay", "cluster-sync-interval", "config", "force",
             "max-result-buffer", "max-retry-attempts", "peer-heartbeat-interval", "peer-election-timeout",
             "retry-interval", "snapshot", "v", "vv", "test.coverprofile", "test.outputdir"});
}

}  // namespace keyway::etcd_flags
