// SPDX-License-Identifier: Apache-2.0
//
// Flags that stand for one option go by the table; here is what several of them say together.
#include "config.h"

#include <algorithm>
#include <cstdlib>
#include <set>

#include "draft.h"
#include "host/common/etcd_layout.h"
#include "text/ambiguous_value.h"

namespace keyway::etcd_flags {
namespace {

constexpr int64_t kHourMs = 3'600'000;
constexpr int64_t kTenYearsMs = 87'600 * kHourMs;

struct Bounds {
  int64_t min, max;
  std::string_view unit = "";
};

struct Gate {
  std::string_view name, fallback;
  bool is_anyway;  // What it switches on is always there.
};
constexpr Gate kGates[] = {
    {"AllAlpha", "false", false},
    {"AllBeta", "false", false},
    {"CompactHashCheck", "false", true},
    {"FastLeaseKeepAlive", "true", false},
    {"InitialCorruptCheck", "false", true},
    {"LeaseCheckpoint", "false", true},
    {"LeaseCheckpointPersist", "false", true},
    {"NonBlockingDefrag", "false", true},
    {"PriorityRequest", "false", false},
    {"SetMemberLocalAddr", "false", false},
    {"StopGRPCServiceOnDefrag", "false", false},
    {"TxnModeWriteWithSharedBuffer", "true", false},
};

// Sets a numeric option to the nearest value that Keyway allows. `option` is "section.key".
void SetNumber(Draft* draft, std::string_view flag, std::string_view option, int64_t number,
               const Bounds& bounds) {
  const std::string unit(bounds.unit);
  const std::string taken = std::to_string(std::clamp(number, bounds.min, bounds.max));
  if (number < bounds.min || number > bounds.max) {
    draft->Warn(flag, std::to_string(number) + unit + " is outside Keyway's range; using " + taken + unit);
  }
  const size_t dot = option.rfind('.');
  draft->toml.Set(option.substr(0, dot), option.substr(dot + 1), unit.empty() ? taken : Quoted(taken + unit),
                  draft->Source(flag));
}

void SetOption(Draft* draft, const Flag& flag, const Given& given) {
  if (flag.kind == Kind::kText || flag.kind == Kind::kBool) {
    const size_t dot = flag.text.rfind('.');
    return draft->toml.Set(flag.text.substr(0, dot), flag.text.substr(dot + 1),
                           flag.kind == Kind::kText ? Quoted(given.value) : given.value, given.source);
  }
  const int64_t number = draft->settings.Number(flag.name);
  if (number <= 0 && flag.zero_is_default) return;
  SetNumber(draft, flag.name, flag.text, number,
            {flag.min, flag.max, flag.kind == Kind::kDuration ? "ms" : flag.unit});
}

// A leftover v2 setting must not stop a member that has data, or that finds its cluster in another way.
bool IsV2FlagNeeded(const Settings& settings, std::string_view flag, const History& history) {
  if (history.is_initialized) return false;
  return flag != "discovery" || !(settings.IsGiven("initial-cluster") || settings.IsGiven("discovery-srv") ||
                                  settings.IsGiven("discovery-endpoints"));
}

void TakeTable(Draft* draft, const History& history) {
  for (const auto& [name, given] : draft->settings.given) {
    const Flag& flag = *FindFlag(name);
    const bool is_default = given.value == flag.fallback;
    switch (flag.fate) {
      case Fate::kOption:
        if (!is_default || flag.name == "name") SetOption(draft, flag, given);
        break;
      case Fate::kNothing:
        if (!is_default) draft->Warn(name, "no effect: " + std::string(flag.text));
        break;
      case Fate::kRefused:
        if (is_default) break;
        if (IsV2FlagNeeded(draft->settings, name, history)) draft->Fail(given.source + ": " + std::string(flag.text));
        draft->Warn(name, "no effect: " + std::string(flag.text));
        break;
      case Fate::kRule:
      case Fate::kAnyway:
        break;
    }
  }
}

void TakeNode(Draft* draft, const base_config::BaseConfig& base) {
  draft->name = draft->settings.Value("name");
  if (!draft->settings.IsGiven("name")) draft->toml.Set("node", "name", Quoted(draft->name), "");
  draft->plan.data_dir = DataDirOf(draft->settings);
  draft->toml.Set("node", "data_dir", Quoted(draft->plan.data_dir), draft->Source("data-dir"));
  if (base.HasPlugin("check-host")) {
    draft->toml.Set("check", "level", Quoted("cheap"), "");  // As in the packages' keyway.toml.
  }
  if (draft->settings.IsGiven("advertise-client-urls")) {  // By default it is where the node listens.
    draft->SetList("node", "advertise_client_urls", "advertise-client-urls");
  }
  if (const int64_t quota = draft->settings.Number("quota-backend-bytes"); quota != 0) {
    // etcd's "no limit" is below 0.
    SetNumber(draft, "quota-backend-bytes", "limits.quota_bytes", std::max<int64_t>(quota, 0),
              {0, int64_t{1} << 50, quota > 0 && quota < kBareDiskBytesMin ? "B" : ""});
  }
  draft->toml.SetDefault("limits", "auto_disarm", "false", "as in etcd, an operator disarms NOSPACE");
  // In etcd 3.4 and 3.5, this flag is the threshold of the only warning about slow requests.
  constexpr std::string_view kApply = "warning-apply-duration";
  if (draft->settings.Value(kApply) != FindFlag(kApply)->fallback && draft->settings.Number(kApply) > 0 &&
      !draft->settings.IsGiven("warning-unary-request-duration")) {
    SetNumber(draft, kApply, "node.slow_request", draft->settings.Number(kApply), {1, kHourMs, "ms"});
  }
}

// Keyway has one consistency check for etcd's two, so it must run if either is enabled.
void TakeChecks(Draft* draft, bool has_compact_gate) {
  constexpr std::string_view kCorrupt = "corrupt-check-time", kCompact = "compact-hash-check-time";
  const Settings& settings = draft->settings;
  const bool checks_compactions = has_compact_gate || settings.IsOn("experimental-compact-hash-check-enabled");
  const bool uses_compact_time = checks_compactions && settings.Number(kCorrupt) <= 0;
  const std::string_view flag = uses_compact_time ? kCompact : kCorrupt;
  if (settings.IsGiven(flag)) {
    SetNumber(draft, flag, "check.digest_interval", settings.Number(flag), {0, 24 * kHourMs, "ms"});
  }
  if (uses_compact_time || settings.Value(kCompact) == FindFlag(kCompact)->fallback) return;
  draft->Warn(kCompact, checks_compactions ? "no effect: --corrupt-check-time sets the time between checks"
                                           : "no effect without the gate CompactHashCheck, as in etcd");
}

// A limit in the base stays, because the flag does not say how much to lock.
void TakeMemoryLock(Draft* draft) {
  constexpr std::string_view kFlag = "memory-mlock";
  if (!draft->settings.IsGiven(kFlag)) return;
  const std::string engine = draft->PluginOf("storage");
  if (!draft->settings.IsOn(kFlag)) return draft->toml.Unset("storage", "locked_bytes");
  if (engine != "storage-lmdb") return draft->Warn(kFlag, "no effect: " + engine + " has no option to lock its store");
  if (draft->toml.Get("storage", "locked_bytes") == "0") draft->toml.Unset("storage", "locked_bytes");
  draft->toml.SetDefault("storage", "locked_bytes", Quoted("64TiB"), draft->Source(kFlag));
}

// The transports close a connection after five intervals without a response. etcd ignores timeouts below its default.
void TakePeerTimeouts(Draft* draft) {
  constexpr std::string_view kRead = "raft-read-timeout", kWrite = "raft-write-timeout";
  const Settings& settings = draft->settings;
  const std::string_view flag =
      settings.IsGiven(kWrite) && (!settings.IsGiven(kRead) || settings.Number(kWrite) > settings.Number(kRead))
          ? kWrite
          : kRead;
  if (!settings.IsGiven(flag)) return;
  if (!draft->HasShippedTransport()) return draft->Warn(flag, "no effect with " + draft->PluginOf("transport"));
  draft->toml.Unset("transport", "keepalive_interval");
  if (settings.Number(flag) <= 5000) return;
  SetNumber(draft, flag, "transport.keepalive_interval", settings.Number(flag) / 5, {1000, 60'000, "ms"});
}

// etcd's peers use the proxy of the environment. The option is written only where it can matter.
void TakePeerProxy(Draft* draft) {
  if (draft->PluginOf("transport") != "transport-tcp") return;
  for (const char* const variable : {"HTTP_PROXY", "http_proxy", "HTTPS_PROXY", "https_proxy"}) {
    if (const char* const value = std::getenv(variable); value != nullptr && *value != '\0')
      return draft->toml.SetDefault("transport", "use_proxy", "true", variable);
  }
}

// Like etcd, this takes every value but "extensive" as basic.
void TakeMetrics(Draft* draft) {
  if (!draft->settings.IsGiven("metrics")) return;
  const std::string level = draft->settings.Value("metrics");
  if (level != "basic" && level != "extensive") draft->Warn("metrics", "expected basic or extensive; using basic");
  draft->toml.Set("api", "latency_histograms", level == "extensive" ? "true" : "false", draft->Source("metrics"));
}

// These are the ranges that etcd enforces.
void CheckRanges(Draft* draft) {
  const int64_t heartbeat = draft->settings.Number("heartbeat-interval");
  const int64_t election = draft->settings.Number("election-timeout");
  if (heartbeat == 0) draft->Reject("heartbeat-interval", "expected at least 1 millisecond");
  if (election > 50'000) draft->Reject("election-timeout", "expected at most 50000 milliseconds");
  // keywayd checks the rule if one of the values comes from the base.
  const bool is_from_base =
      !draft->toml.Get("raft", "heartbeat_interval").empty() || !draft->toml.Get("raft", "election_timeout").empty();
  if (heartbeat > election / 5 && !is_from_base) {
    draft->Fail("--election-timeout (" + std::to_string(election) +
                " ms) must be at least 5 times --heartbeat-interval (" + std::to_string(heartbeat) + " ms)");
  }
  if (draft->settings.Number("compact-hash-check-time") <= 0) {
    draft->Reject("compact-hash-check-time", "expected a duration above 0");
  }
}

// Like etcd, this accepts only "*" or origins with a scheme. A misspelt origin would never match.
void TakeOrigins(Draft* draft) {
  if (!draft->settings.IsGiven("cors")) return;
  for (const std::string& origin : draft->settings.List("cors")) {
    if (origin != "*" && origin.find("://") == std::string::npos) {
      draft->Reject("cors", "expected * or origins such as https://example.com:443");
    }
  }
  draft->SetList("api", "cors_origins", "cors");
}

void TakeClients(Draft* draft, const std::string& etcd_version) {
  constexpr std::pair<std::string_view, std::string_view> kListeners[] = {
      {"listen-client-urls", "listen"},
      {"listen-client-http-urls", "http_listen"},
      {"listen-metrics-urls", "probe_listen"}};
  for (const auto& [flag, option] : kListeners) {
    const std::vector<std::string> urls = draft->settings.List(flag);
    if (!urls.empty()) draft->SetList("api", option, flag);
    draft->client_urls.insert(draft->client_urls.end(), urls.begin(), urls.end());
  }
  if (draft->settings.IsGiven("host-whitelist")) {
    draft->SetList("api", "host_names", "host-whitelist");
    const std::vector<std::string> names = draft->settings.List("host-whitelist");
    if (std::count(names.begin(), names.end(), "*") == 0) {
      draft->toml.Set("api", "host_names_enforced", "true", draft->Source("host-whitelist"));
    }
  }
  TakeOrigins(draft);
  if (const int64_t streams = draft->settings.Number("max-concurrent-streams"); streams != UINT32_MAX) {
    SetNumber(draft, "max-concurrent-streams", "api.max_concurrent_streams", streams, {0, UINT32_MAX});
  }
  if (!etcd_version.empty()) draft->toml.Set("api", "etcd_version", Quoted(etcd_version), "KEYWAY_ETCD_COMPAT_VERSION");
}

void TakeJwtOption(Draft* draft, const std::string& name, const std::string& value) {
  constexpr std::pair<std::string_view, std::string_view> kOptions[] = {{"pub-key", "jwt_public_key_file"},
                                                                        {"priv-key", "jwt_private_key_file"},
                                                                        {"sign-method", "jwt_method"}};
  if (value.empty()) return;
  if (name == "ttl") {
    int64_t ms = 0;
    if (!ParseDuration(value, &ms)) return draft->Reject("auth-token", "ttl must be a duration such as 10m");
    return SetNumber(draft, "auth-token", "auth-password.token_ttl", ms, {1000, kTenYearsMs, "ms"});
  }
  for (const auto& [known, option] : kOptions) {
    if (known == name)
      return draft->toml.Set("auth-password", option, Quoted(value), draft->Source("auth-token"));
  }
  draft->Warn("auth-token", "the unknown JWT option " + name + " is ignored, as in etcd");
}

// "jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256,ttl=10m"
void TakeTokens(Draft* draft) {
  if (draft->settings.Value("auth-token").empty()) {
    draft->Warn("auth-token", "the empty value disables password logins, as in etcd");
    return draft->toml.Set("auth-password", "tokens", Quoted("none"), draft->Source("auth-token"));
  }
  const std::vector<std::string> parts = draft->settings.List("auth-token");
  if (parts.empty() || (parts[0] != "simple" && parts[0] != "jwt")) {
    return draft->Reject("auth-token", "expected simple or jwt");
  }
  const bool is_jwt = parts[0] == "jwt";
  if (is_jwt) draft->toml.Set("auth-password", "tokens", Quoted("jwt"), draft->Source("auth-token"));
  std::set<std::string> seen;
  for (size_t i = 1; i < parts.size(); ++i) {
    const std::string name = parts[i].substr(0, parts[i].find('='));
    if (std::count(parts[i].begin(), parts[i].end(), '=') != 1 || !seen.insert(name).second) {
      return draft->Reject("auth-token", "expected each option once, as NAME=VALUE");
    }
    if (is_jwt) TakeJwtOption(draft, name, parts[i].substr(name.size() + 1));
  }
  const int64_t ttl_s = draft->settings.Number("auth-token-ttl");
  if (ttl_s == 0 || ttl_s == 300) return;
  if (is_jwt) return draft->Warn("auth-token-ttl", "no effect on JWTs, as in etcd; add ttl= to --auth-token");
  SetNumber(draft, "auth-token-ttl", "auth-password.token_ttl", ttl_s, {1, kTenYearsMs / 1000, "s"});
}

void TakeBcryptCost(Draft* draft) {
  const int64_t cost = draft->settings.Number("bcrypt-cost");
  if (cost < 4 || cost > 31) {
    draft->Warn("bcrypt-cost", std::to_string(cost) + " is not between 4 and 31; using 10, as etcd does");
  } else if (cost != 10) {
    draft->toml.Set("auth-password", "bcrypt_cost", std::to_string(cost), draft->Source("bcrypt-cost"));
  }
}

void TakeCompaction(Draft* draft) {
  constexpr std::string_view kFlag = "auto-compaction-retention";
  const std::string text = draft->settings.Value(kFlag), mode = draft->settings.Value("auto-compaction-mode");
  if (mode != "revision" && mode != "periodic") {
    return draft->Reject("auto-compaction-mode", "expected periodic or revision");
  }
  int64_t number = 0;
  const bool is_number = ParseNumber(text, &number) && number >= 0;
  if (!is_number && !ParseDuration(text, &number)) {
    return draft->Reject(kFlag, "expected a number of hours or revisions, or a duration such as 30m");
  }
  if (number <= 0) return;
  if (mode == "periodic") {
    if (is_number) number = std::min(number, INT64_MAX / kHourMs) * kHourMs;
    return SetNumber(draft, kFlag, "compaction.history_kept", number, {0, kTenYearsMs, "ms"});
  }
  if (!is_number) {
    number = std::min<int64_t>(number, INT64_MAX / 1'000'000) * 1'000'000;
    draft->Warn(kFlag, "as in etcd, the duration " + text + " means " + std::to_string(number) +
                           " revisions; set --auto-compaction-mode=periodic to keep history by time");
  }
  SetNumber(draft, kFlag, "compaction.revisions_kept", number, {0, 9'000'000'000'000'000'000});
}

void TakeGates(Draft* draft, bool* has_compact_gate) {
  for (const std::string& part : draft->settings.List("feature-gates")) {
    const size_t equals = std::min(part.find('='), part.size());
    const std::string name(TrimSpace(std::string_view(part).substr(0, equals)));
    const auto* const gate =
        std::find_if(std::begin(kGates), std::end(kGates), [&](const Gate& one) { return one.name == name; });
    if (gate == std::end(kGates)) return draft->Reject("feature-gates", "unrecognized feature gate: " + name);
    bool is_on = false;
    if (equals == part.size() || !ParseBool(TrimSpace(std::string_view(part).substr(equals + 1)), &is_on)) {
      return draft->Reject("feature-gates", "the gate " + name + " needs =true or =false");
    }
    if (name == "CompactHashCheck") *has_compact_gate = is_on;
    if (is_on != (gate->fallback == "true") && !gate->is_anyway) {
      draft->Warn("feature-gates", part + " has no effect");
    }
  }
}

void TakeLog(Draft* draft) {
  const std::string logger = draft->settings.Value("logger");
  if (logger != "zap" && logger != "capnslog") return draft->Reject("logger", "expected zap");
  std::string level = Lowercase(draft->settings.Value("log-level"));
  if (level == "warning") level = "warn";
  if (level == "dpanic" || level == "panic" || level == "fatal") level = "error";
  if (level != "debug" && level != "info" && level != "warn" && level != "error") {
    return draft->Reject("log-level", "expected debug, info, warn, error, panic or fatal");
  }
  if (draft->settings.IsOn("debug")) draft->plan.log_level = "debug";
  if (draft->settings.given.contains("log-level")) draft->plan.log_level = level;
  draft->plan.log_format = draft->settings.Value("log-format");
  if (draft->plan.log_format != "json" && draft->plan.log_format != "console") {
    return draft->Reject("log-format", "expected json or console");
  }
}

void TakeLogOutputs(Draft* draft) {
  constexpr std::string_view kFileScheme = "file://", kSettings = "log-rotation-config-json";
  std::vector<std::string>& outputs = draft->plan.log_outputs;
  bool has_file = false;
  for (std::string name : draft->settings.List("log-outputs")) {
    if (name == "systemd/journal") {
      draft->Warn("log-outputs", "logging to stderr, which systemd forwards to the journal");
    }
    if (name.starts_with(kFileScheme)) name.erase(0, kFileScheme.size());
    if (name == "default" || name == "systemd/journal" || name == "/dev/stderr") name = "stderr";
    if (name == "/dev/stdout") name = "stdout";
    has_file = has_file || (name != "stderr" && name != "stdout");
    if (std::ranges::count(outputs, name) == 0) outputs.push_back(name);
  }
  if (!draft->settings.IsOn("enable-log-rotation")) {
    if (draft->settings.Value(kSettings) == FindFlag(kSettings)->fallback) return;
    return draft->Warn(kSettings, "no effect without --enable-log-rotation, as in etcd");
  }
  const std::string why = ParseRotation(draft->settings.Value(kSettings), &draft->plan.log_rotation.emplace());
  if (!why.empty()) return draft->Reject(kSettings, why);
  if (!has_file) draft->Warn("enable-log-rotation", "no effect: --log-outputs names no file");
}

void TakeTraces(Draft* draft) {
  if (!draft->settings.IsOn("enable-distributed-tracing")) {
    if (draft->settings.IsGiven("enable-distributed-tracing")) draft->toml.Remove("observer");
    return;
  }
  const int64_t rate = draft->settings.Number("distributed-tracing-sampling-rate");
  if (rate < 0 || rate > 1'000'000)
    draft->Reject("distributed-tracing-sampling-rate", "expected 0 to 1000000");
  const std::string address = draft->settings.Value("distributed-tracing-address");
  std::string collector = "http://" + address;
  constexpr std::string_view kGrpcPort = ":4317";
  const bool is_used =
      draft->settings.IsGiven("distributed-tracing-address") || !draft->toml.BaseHas("observer", "collector");
  if (is_used && address.ends_with(kGrpcPort)) {
    collector.resize(collector.size() - kGrpcPort.size());
    collector += ":4318";
    draft->Warn("enable-distributed-tracing", "Keyway sends spans with OTLP over HTTP, to " + collector);
  }
  draft->toml.Set("observer", "collector", Quoted(collector), draft->Source("distributed-tracing-address"));
  draft->SetText("observer", "service_name", "distributed-tracing-service-name");
  draft->SetText("observer", "instance_id", "distributed-tracing-instance-id");
  draft->toml.Set("observer", "sampling_rate", draft->settings.Value("distributed-tracing-sampling-rate"),
                  draft->Source("distributed-tracing-sampling-rate"));
}

}  // namespace

std::string DataDirOf(const Settings& settings) {
  return settings.IsGiven("data-dir") ? settings.Value("data-dir") : settings.Value("name") + ".etcd";
}

std::string MemberDirOf(const Settings& settings) { return FindMemberDirectory(DataDirOf(settings), /*prefers_etcd_layout=*/true); }

Failure MakePlan(Settings* settings, const Outside& outside, Plan* out) {
  Draft draft = {*settings, *out, Toml(outside.base)};
  UnsetOverriddenOptions(&draft);
  CheckRanges(&draft);
  TakeTable(&draft, outside.history);
  TakeNode(&draft, outside.base);
  TakeMemoryLock(&draft);
  TakePeerTimeouts(&draft);
  TakePeerProxy(&draft);
  TakeMetrics(&draft);
  TakeClients(&draft, outside.etcd_version);
  TakeTokens(&draft);
  TakeBcryptCost(&draft);
  TakeCompaction(&draft);
  bool has_compact_gate = false;
  TakeGates(&draft, &has_compact_gate);
  TakeChecks(&draft, has_compact_gate);
  TakeLog(&draft);
  TakeLogOutputs(&draft);
  TakeTraces(&draft);
  TakeMembers(&draft, outside);
  TakeTls(&draft);
  FitToBase(&draft, outside.base);
  out->toml = draft.toml.Text(&out->base_lines);
  return draft.failure;
}

}  // namespace keyway::etcd_flags
