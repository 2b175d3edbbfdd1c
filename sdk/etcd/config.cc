// SPDX-License-Identifier: Apache-2.0
//
// Flags that stand for one option go by the table; here is what several of them say together.
#include "config.h"

#include <algorithm>

#include "draft.h"

namespace keyway::etcd_flags {
namespace {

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
    {"PriorityRequest", "false", false},
    {"SetMemberLocalAddr", "false", false},
    {"StopGRPCServiceOnDefrag", "false", false},
    {"TxnModeWriteWithSharedBuffer", "true", false},
};

// The option's value in the file, within Keyway's bounds.
std::string Literal(Draft* draft, const Flag& flag, const std::string& value) {
  if (flag.kind == Kind::kText) return Quoted(value);
  if (flag.kind == Kind::kBool) return value;
  int64_t number = 0;
  const bool is_duration = flag.kind == Kind::kDuration;
  if (is_duration) {
    ParseDuration(value, &number);
  } else {
    ParseNumber(value, &number);
  }
  const std::string unit(is_duration ? "ms" : flag.unit);
  const int64_t taken = std::clamp(number, flag.min, flag.max);
  if (taken != number) {
    draft->Warn(flag.name, value + " is out of bounds here: " + std::to_string(taken) + unit + " is taken");
  }
  return unit.empty() ? std::to_string(taken) : Quoted(std::to_string(taken) + unit);
}

void TakeTable(Draft* draft) {
  for (const auto& [name, given] : draft->settings.given) {
    const Flag& flag = *FindFlag(name);
    const bool is_default = given.value == flag.fallback;
    switch (flag.fate) {
      case Fate::kOption: {
        if (is_default && flag.name != "name") break;
        const size_t dot = flag.text.rfind('.');
        draft->toml.Set(flag.text.substr(0, dot), flag.text.substr(dot + 1),
                        Literal(draft, flag, given.value), given.source);
        break;
      }
      case Fate::kNothing:
        if (!is_default) draft->Warn(name, "no effect: " + std::string(flag.text));
        break;
      case Fate::kRefused:
        if (!is_default) draft->Fail(given.source + ": " + std::string(flag.text));
        break;
      case Fate::kRule:
      case Fate::kAnyway:
        break;
    }
  }
}

void TakeNode(Draft* draft) {
  draft->name = draft->settings.Value("name");
  if (!draft->settings.IsGiven("name")) draft->toml.Set("node", "name", Quoted(draft->name), "");
  draft->plan.data_dir = draft->settings.Value("data-dir");
  if (draft->plan.data_dir.empty()) draft->plan.data_dir = draft->name + ".etcd";
  draft->toml.Set("node", "data_dir", Quoted(draft->plan.data_dir), draft->Source("data-dir"));
  draft->toml.Set("check", "level", Quoted("cheap"), "");  // As in the packages' keyway.toml.
  if (draft->settings.IsGiven("advertise-client-urls")) {  // By default it is where the node listens.
    draft->SetList("node", "advertise_client_urls", "advertise-client-urls");
  }
  int64_t quota = 0;
  ParseNumber(draft->settings.Value("quota-backend-bytes"), &quota);
  if (quota != 0) {  // etcd's "no limit" is below 0.
    draft->toml.Set("limits", "quota_bytes", std::to_string(std::max<int64_t>(quota, 0)),
                    draft->Source("quota-backend-bytes"));
  }
}

// The records have hosts and no names, and all members must know each other by the same.
std::vector<Member> Discover(Draft* draft, const Outside& outside) {
  Discovered found = outside.discover(draft->settings, draft->plan.data_dir);
  if (found.own_name.empty()) {
    draft->Fail(draft->Source("discovery-srv") + ": " + found.error);
    return {};
  }
  if (draft->settings.IsGiven("name") && found.own_name != draft->name) {
    draft->Warn("name",
                "members that come from DNS have the names of their hosts: this is " + found.own_name);
  }
  draft->name = found.own_name;
  draft->toml.Set("node", "name", Quoted(draft->name), draft->Source("discovery-srv"));
  return std::move(found.members);
}

void TakeMembers(Draft* draft, const Outside& outside) {
  const std::vector<std::string> own_urls = draft->settings.List("initial-advertise-peer-urls");
  std::vector<Member> members = {{draft->name, own_urls}};
  std::string source = draft->Source("initial-advertise-peer-urls");
  if (!draft->settings.Value("discovery-srv").empty() && !draft->settings.IsGiven("initial-cluster")) {
    source = draft->Source("discovery-srv");
    members = Discover(draft, outside);
    if (members.empty()) return;
  } else if (draft->settings.IsGiven("initial-cluster")) {
    source = draft->Source("initial-cluster");
    members.clear();
    if (!ParseMembers(draft->settings.Value("initial-cluster"), &members)) {
      return draft->Fail(source + ": expected NAME=URL,NAME=URL,...");
    }
  }
  const auto self = std::find_if(members.begin(), members.end(),
                                 [&](const Member& one) { return one.name == draft->name; });
  if (self == members.end()) {
    return draft->Fail(source + ": has no member \"" + draft->name + "\", which --name says this is");
  }
  if (draft->settings.IsGiven("initial-advertise-peer-urls") && self->urls != own_urls &&
      draft->settings.IsGiven("initial-cluster")) {
    draft->Warn("initial-advertise-peer-urls", "--initial-cluster has other URLs of this member, and counts");
  }
  for (const Member& member : members) {
    draft->toml.Set("cluster.members", member.name, Quoted(member.urls), source);
    draft->all_peer_urls.insert(draft->all_peer_urls.end(), member.urls.begin(), member.urls.end());
  }
  draft->own_peer_urls = self->urls;
  draft->toml.Set("cluster", "token", Quoted(draft->settings.Value("initial-cluster-token")),
                  draft->Source("initial-cluster-token"));
  draft->SetList("transport", "listen_urls", "listen-peer-urls");
}

void TakeClients(Draft* draft, const std::string& etcd_version) {
  draft->client_urls = draft->settings.List("listen-client-urls");
  for (const std::string& url : draft->settings.List("listen-client-http-urls")) {
    draft->client_urls.push_back(url);
  }
  // Who can show a certificate needs no port with less than all.
  std::vector<std::string> probe_urls;
  for (const std::string& url : draft->settings.List("listen-metrics-urls")) {
    (url.starts_with("https://") ? draft->client_urls : probe_urls).push_back(url);
  }
  draft->toml.Set("api", "listen", Quoted(draft->client_urls), draft->Source("listen-client-urls"));
  if (!probe_urls.empty()) {
    draft->toml.Set("api", "probe_listen", Quoted(probe_urls), draft->Source("listen-metrics-urls"));
  }
  if (draft->settings.IsGiven("host-whitelist")) draft->SetList("api", "host_names", "host-whitelist");
  if (draft->settings.IsGiven("cors")) draft->SetList("api", "cors_origins", "cors");
  if (!etcd_version.empty()) draft->toml.Set("api", "etcd_version", Quoted(etcd_version), "");
}

// "jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256,ttl=10m"
void TakeTokens(Draft* draft) {
  constexpr std::pair<std::string_view, std::string_view> kOptions[] = {{"pub-key", "jwt_public_key_file"},
                                                                        {"priv-key", "jwt_private_key_file"},
                                                                        {"sign-method", "jwt_method"},
                                                                        {"ttl", "token_ttl"}};
  const std::vector<std::string> parts = draft->settings.List("auth-token");
  const std::string source = draft->Source("auth-token");
  if (parts.empty() || parts[0] == "simple") return;
  if (parts[0] != "jwt") return draft->Fail(source + ": expected simple or jwt");
  draft->toml.Set("auth-password", "tokens", Quoted("jwt"), source);
  for (size_t i = 1; i < parts.size(); ++i) {
    const size_t equals = std::min(parts[i].find('='), parts[i].size() - 1);
    const auto* const option = std::find_if(std::begin(kOptions), std::end(kOptions), [&](const auto& one) {
      return one.first == std::string_view(parts[i]).substr(0, equals);
    });
    if (option == std::end(kOptions)) return draft->Fail(source + ": " + parts[i] + " is no option of jwt");
    draft->toml.Set("auth-password", option->second, Quoted(parts[i].substr(equals + 1)), source);
  }
}

void TakeCompaction(Draft* draft) {
  const std::string text = draft->settings.Value("auto-compaction-retention");
  const std::string mode = draft->settings.Value("auto-compaction-mode");
  int64_t number = 0;
  const bool is_number = ParseNumber(text, &number);
  if (mode == "revision") {
    if (!is_number || number < 0) {
      return draft->Fail("--auto-compaction-retention: expected a number of revisions");
    }
    if (number > 0) {
      draft->toml.Set("compaction", "revisions_kept", text, draft->Source("auto-compaction-retention"));
    }
  } else if (mode == "periodic") {
    constexpr int64_t kHourMs = 3'600'000;
    if (!is_number && !ParseDuration(text, &number)) {
      return draft->Fail("--auto-compaction-retention: expected hours or a duration");
    }
    if (is_number) number *= kHourMs;
    if (number <= 0) return;
    draft->toml.Set("compaction", "history_kept", Quoted(std::to_string(number) + "ms"),
                    draft->Source("auto-compaction-retention"));
  } else {
    draft->Fail("--auto-compaction-mode: expected periodic or revision");
  }
}

void TakeGates(Draft* draft) {
  for (const std::string& part : draft->settings.List("feature-gates")) {
    const size_t equals = std::min(part.find('='), part.size());
    const std::string name = part.substr(0, equals);
    const auto* const gate =
        std::find_if(std::begin(kGates), std::end(kGates), [&](const Gate& one) { return one.name == name; });
    if (gate == std::end(kGates)) {
      return draft->Fail(draft->Source("feature-gates") + ": unrecognized feature gate: " + name);
    }
    const std::string value = equals < part.size() ? part.substr(equals + 1) : "";
    if (value != "true" && value != "false") {
      return draft->Fail(draft->Source("feature-gates") + ": " + name + " is neither true nor false");
    }
    if (value != gate->fallback && !gate->is_anyway) draft->Warn("feature-gates", part + " has no effect");
  }
}

void TakeLog(Draft* draft) {
  const std::string level = draft->settings.Value("log-level");
  const bool is_low = level == "debug" || level == "info" || level == "warn" || level == "error";
  if (!is_low && level != "dpanic" && level != "panic" && level != "fatal") {
    return draft->Fail("--log-level: there is no level " + level);
  }
  draft->plan.log_level = is_low ? level : "error";
  draft->plan.log_format = draft->settings.Value("log-format");
  if (draft->plan.log_format != "json" && draft->plan.log_format != "console") {
    return draft->Fail("--log-format: expected json or console");
  }
  const std::vector<std::string> outputs = draft->settings.List("log-outputs");
  if (outputs.size() > 1) draft->Warn("log-outputs", "one is enough: " + outputs[0] + " is taken");
  if (outputs.empty() || outputs[0] == "default" || outputs[0] == "stderr") return;
  if (outputs[0] == "systemd/journal") {
    return draft->Warn("log-outputs", "systemd takes what comes on stderr");
  }
  draft->plan.log_file = outputs[0] == "stdout" ? "/dev/stdout" : outputs[0];
}

void TakeTraces(Draft* draft) {
  if (!draft->settings.IsOn("enable-distributed-tracing")) return;
  const std::string address = draft->settings.Value("distributed-tracing-address");
  std::string collector = "http://" + address;
  constexpr std::string_view kGrpcPort = ":4317";
  if (address.ends_with(kGrpcPort)) {
    collector.resize(collector.size() - kGrpcPort.size());
    collector += ":4318";
    draft->Warn("enable-distributed-tracing", "spans go by HTTP, to " + collector);
  }
  draft->toml.Set("observer", "collector", Quoted(collector), draft->Source("distributed-tracing-address"));
  draft->SetText("observer", "service_name", "distributed-tracing-service-name");
  draft->SetText("observer", "instance_id", "distributed-tracing-instance-id");
  draft->toml.Set("observer", "sampling_rate", draft->settings.Value("distributed-tracing-sampling-rate"),
                  draft->Source("distributed-tracing-sampling-rate"));
}

}  // namespace

bool ParseMembers(const std::string& text, std::vector<Member>* out) {
  for (const std::string& part : Split(text, ',')) {
    const size_t equals = part.find('=');
    if (equals == std::string::npos || equals == 0 || equals + 1 == part.size()) return false;
    const std::string name = part.substr(0, equals), url = part.substr(equals + 1);
    const auto known =
        std::find_if(out->begin(), out->end(), [&](const Member& one) { return one.name == name; });
    if (known == out->end()) {
      out->push_back({name, {url}});
    } else {
      known->urls.push_back(url);
    }
  }
  return !out->empty();
}

Failure MakePlan(Settings* settings, const Outside& outside, Plan* out) {
  Draft draft = {*settings, *out};
  TakeTable(&draft);
  TakeNode(&draft);
  TakeMembers(&draft, outside);
  TakeClients(&draft, outside.etcd_version);
  TakeTls(&draft);
  TakeTokens(&draft);
  TakeCompaction(&draft);
  TakeGates(&draft);
  TakeLog(&draft);
  TakeTraces(&draft);
  out->toml = draft.toml.Text();
  return draft.failure;
}

}  // namespace keyway::etcd_flags
