// SPDX-License-Identifier: Apache-2.0
//
// The kernel's schema, and the rules between its options.
#include "host/config/config.h"

#include <algorithm>

#include "host/config/stacks.h"
#include "keyway/site_name.h"

namespace keyway {
namespace {

constexpr kw_config_field kNodeFields[] = {
    {"name", "string", nullptr, "Name of this member. It must be a key of [cluster.members]."},
    {"data_dir", "path", "keyway-data", "Directory for this member's store and Raft log."},
    {"advertise_client_urls", "strings", "[]",
     "Client URLs that the member list reports for this member. Empty: the URLs that api-etcd listens on."},
    {"slow_request", "duration(0..3600000)", "300ms",
     "Log requests that take longer than this. 0s disables the log entry."},
    {"log_level", "enum(debug|info|warn|error)", "info",
     "Lowest level to log. The flag --log-level overrides it, and a cluster setting overrides both."},
    {"follow_progress", "bool", "true",
     "For 120 ms after a client has requested progress, notify its watches with progress_notify of each new revision. "
     "This shortens Kubernetes' consistent reads. false sends only the notifications that etcd sends."},
};
constexpr kw_config_field kClusterFields[] = {
    {"token", "secret", "keyway-cluster",
     "Shared secret of the cluster. Members with a different token are refused."},
    {"state", "enum(new|existing|auto)", "new",
     "Action of a node without data. new: bootstrap a cluster. existing: join a cluster that has added this "
     "member. auto: ask the other members, and then bootstrap, join, or replace the former member."},
    {"initial_auth", "bool", "false",
     "If the cluster has no root user, create one and enable authentication before any client is served."},
    {"initial_root_password_file", "string", "",
     "File with the password of that root user. It implies initial_auth. Empty: root has no password and "
     "authenticates by certificate."},
    {"restore_from", "strings", "[]",
     "With state = auto: the paths or s3:// URLs from which a new cluster starts. Give one folder of "
     "backups, or a full backup followed by its incremental backups."},
    {"restore_flags", "strings", "[]", "Flags of `keywayctl snapshot restore` for restore_from, such as --time."},
    {"safe_stop_timeout", "duration(0..604800000)", "0s",
     "After SIGTERM, keep serving for at most this long while stopping would cost the cluster its quorum. 0s "
     "stops at once."},
    {"force_new_cluster", "bool", "false",
     "Remove all other members at the next start, after a majority is lost. Acts once; it is ignored from "
     "then on, until the node has started without it. A member that ignores it exits if it finds no quorum."},
    {"strict_reconfig_check", "bool", "true",
     "Refuse a membership change that would leave fewer started or reachable voters than a quorum. The "
     "leader's setting applies."},
    {"learners_max", "int(0..64)", "1",
     "Maximum number of learners, including read replicas but not standby members. The leader's setting "
     "applies."},
    {"read_replica", "bool", "false",
     "While this member is a learner, serve all client requests and never be promoted automatically."},
    {"site", "string", "",
     "Name of this member's region or data center. A member that joins outside the primary site is a standby."},
    {"leader_priority", "int(-1000..1000)", "0",
     "The leader transfers leadership to a voter with a higher priority, once that voter has caught up."},
    {"join_only", "bool", "false",
     "With state = auto: never bootstrap a new cluster. Set it on the members of a standby site."},
    {"standby_peer_urls", "strings", "[]",
     "With state = auto: the peer URLs of the standby members and read replicas. An empty node does not "
     "bootstrap a cluster if one of them responds as a member. A new cluster serves no data until all of them have joined."},
    {"finalize_after", "duration(0..315360000000)", "24h",
     "Finalize an upgrade once all members have run the new release for this long. The longest setting of "
     "all members applies. 0s on any member means that only `keywayctl cluster finalize` finalizes."},
};
constexpr kw_config_field kRaftFields[] = {
    {"heartbeat_interval", "duration(1..10000)", "100ms", "Time between the leader's heartbeats."},
    {"election_timeout", "duration(10..50000)", "1000ms",
     "Time without a heartbeat after which a follower starts an election. At least five heartbeat "
     "intervals. A leader that does not even answer pings, such as a paused one, is replaced after a quarter of it, "
     "or 250 ms if that is longer."},
    {"log_entries_kept", "int(0..100000000)", "5000",
     "Raft log entries that are always kept for lagging followers."},
    {"log_retention_bytes", "bytes(0..1024TiB)", "4GiB",
     "Most disk space that the Raft log may take while a member is unreachable or lags. The member receives a "
     "snapshot if it has missed more, or if a snapshot is cheaper. 0 disables this retention, and is the default if log_entries_kept is below "
     "5000."},
};
constexpr kw_config_field kLimitsFields[] = {
    {"request_bytes_max", "bytes(1KiB..32MiB)", "1.5MiB",
     "Maximum size of a write request."},
    {"txn_ops_max", "int(1..1000000)", "128", "Maximum number of operations in a transaction."},
    {"quota_bytes", "bytes(0..1024TiB)", "2GiB",
     "Store size that raises the NOSPACE alarm. 0 disables the quota."},
    {"auto_disarm", "bool", "true",
     "Clear a NOSPACE alarm that a member raised by itself once the store is below 90% of its quota. Under "
     "etcd's flags, the default is false."},
};
constexpr kw_config_field kCompactionFields[] = {
    {"history_kept", "duration(0..315360000000)", "0s",
     "Compact revisions that are older than this. 0s disables compaction by age."},
    {"revisions_kept", "int(0..9000000000000000000)", "0",
     "Compact all but this many recent revisions. 0 disables compaction by count."},
};
constexpr kw_config_field kAutopilotFields[] = {
    {"promote_after", "duration(0..86400000)", "0s",
     "Promote a learner that has kept up with the leader for this long. 0s disables automatic promotion. "
     "With state = \"auto\", 0s means one election timeout."},
    {"remove_after", "duration(0..315360000000)", "0s",
     "Remove a member that has been unreachable for this long. 0s disables automatic removal."},
};
constexpr kw_config_field kCacheFields[] = {
    {"bytes", "bytes(1MiB..1TiB)", "64MiB",
     "Size of the record cache, which holds the values of keys in frequent use. Lists and bulk writes do not fill it. "
     "The node derives the default from its memory limit."},
};
constexpr kw_config_field kIndexFields[] = {
    {"checkpoint_after", "int(0..1000000000000)", "250000",
     "Update the checkpoint of the key index after this many written records, which a restart then replays. "
     "0 disables checkpoints, so that every start reads and verifies the whole store."},
};
constexpr kw_config_field kCheckFields[] = {
    {"digest_interval", "duration(0..86400000)", "60s",
     "Time between consistency checks across the members. A check also starts a scrub of the whole store, "
     "unless scrubs would then take more than 2% of the time. 0s disables the checks."},
    {"level", "enum(off|cheap|full)", "off",
     "How thoroughly plugin calls are validated against the ABI. Setting a deadline implies cheap. full is "
     "for tests."},
    {"deadline_core_warn", "duration(25..60000)", "50ms",
     "Log a plugin call on the core thread that takes longer than this."},
    {"deadline_warn", "duration(25..3600000)", "5s",
     "Log a plugin call or completion on another thread that takes longer than this."},
    {"deadline_stop", "duration(100..86400000)", "60s",
     "Stop the node if a plugin call on the core thread takes longer than this."},
    {"deadline_disk_stop", "duration(100..86400000)", "10m",
     "Stop the node if a plugin call that may use the disk takes longer than this."},
    {"deadline_control_stop", "duration(100..86400000)", "10m",
     "Stop the node if a plugin's start, stop or recovery takes longer than this."},
};
constexpr kw_config_field kEncryptionFields[] = {
    {"key_file", "string", "\"\"",
     "File with the master keys: 32 bytes in base64 or hexadecimal on each line. The first key is the "
     "current "
     "one. Encryption is on if this section exists."},
    {"key_command", "strings", "[]",
     "Program and arguments that print the master keys, instead of key_file. It runs once at each start, "
     "without a shell."},
    {"key_command_timeout", "duration(100..3600000)", "30s", "Time after which key_command is killed."},
    {"mode", "enum(encrypt|decrypt)", "encrypt",
     "encrypt: convert data in clear text at the next start. decrypt: convert encrypted data back, to turn "
     "encryption off."},
    {"backups", "enum(encrypted|clear)", "encrypted",
     "Whether the plugin of [backup] must encrypt its files."},
    {"allow_clear_members", "bool", "false",
     "Let a node without [encryption] join, although all voters are encrypted. The setting of one running "
     "voter is enough."},
    {"allow_core_dumps", "bool", "false",
     "Let keywayd write a core dump, and let its user attach a debugger. A core dump holds the master keys and data in "
     "clear text."},
    {"plugin", "string", "encryption", "The wrapper that encrypts the store and the log."},
};
constexpr kw_config_field kTransportFields[] = {
    {"listen_urls", "strings", "[]",
     "URLs to listen on for other members. 0.0.0.0 and [::] mean all addresses. Empty: this member's URLs in "
     "[cluster.members]."},
};

// Only the checker keeps deadlines: a [check] that sets one and names no level asks for the checker.
void AddImpliedLevel(RawSection* check) {
  std::vector<RawValue>& values = check->values;
  const auto deadline =
      std::ranges::find_if(values, [](const RawValue& value) { return value.key.starts_with("deadline_"); });
  if (deadline == values.end() || std::ranges::count(values, "level", &RawValue::key) != 0) return;
  const SourcePlace place = deadline->key_place;
  values.push_back({.key = "level",
                    .path = {"level"},
                    .kind = RawValue::Kind::kString,
                    .text = "cheap",
                    .key_place = place,
                    .place = place,
                    .places = {place}});
}

struct KernelSchema {
  std::string_view name;
  std::span<const kw_config_field> fields;
};
constexpr KernelSchema kKernelSchemas[] = {
    {"node", kNodeFields},     {"cluster", kClusterFields},       {"raft", kRaftFields},
    {"limits", kLimitsFields}, {"compaction", kCompactionFields}, {"autopilot", kAutopilotFields},
    {"cache", kCacheFields},   {"encryption", kEncryptionFields}, {"check", kCheckFields},
    {"index", kIndexFields}};

// In starting order.
struct PluginKind {
  std::string_view name;
  std::string_view fallback;              // The plugin of a section that names none; empty: it must.
  enum { kOne, kList, kOneOrList } form;  // [x], [[x]] or both
  bool is_required;
};
constexpr PluginKind kPluginKinds[] = {{"auth", "auth-password", PluginKind::kOneOrList, true},
                                       {"storage", "storage-lmdb", PluginKind::kOne, true},
                                       {"log", "log-segmented", PluginKind::kOne, true},
                                       {"transport", "transport-tcp", PluginKind::kOne, true},
                                       {"metrics", "", PluginKind::kList, false},
                                       {"observer", "", PluginKind::kList, false},
                                       {"http", "", PluginKind::kList, false},
                                       {"admission", "", PluginKind::kList, false},
                                       {"api", "", PluginKind::kList, false},
                                       {"backup", "backup", PluginKind::kOne, false}};

// Options that hold URLs, and what these ask of plugins.
struct UrlOption {
  std::string_view section, key;
  const char* demand;    // Of the transport; NULL: the URLs are the section's own plugin's.
  const char* tls_role;  // Of an encrypted one; see keyway/authenticator.h.
};
constexpr UrlOption kUrlOptions[] = {{"cluster", "members", "member_urls", "peer-client"},
                                     {"cluster", "standby_peer_urls", "member_urls", "peer-client"},
                                     {"transport", "listen_urls", "listen_urls", "peer-server"},
                                     {"api", "listen", nullptr, "client-server"},
                                     {"api", "http_listen", nullptr, "client-server"},
                                     {"api", "probe_listen", nullptr, "client-server"}};

constexpr size_t kListSectionsMax = 16;
constexpr size_t kMembersMax = 64;
constexpr uint64_t kElectionsUntilRemoved = 10;

const PluginKind* KindOf(std::string_view name) {
  for (const PluginKind& kind : kPluginKinds) {
    if (kind.name == name) return &kind;
  }
  return nullptr;
}

std::vector<std::string> SectionNames() {
  std::vector<std::string> names;
  for (const KernelSchema& schema : kKernelSchemas) names.emplace_back(schema.name);
  for (const PluginKind& kind : kPluginKinds) names.emplace_back(kind.name);
  return names;
}

// The bounds of names match what etcd accepts plus a length. `is_dialed`: the URL needs a host and a port other than 0.
bool IsPeerUrl(std::string_view url, bool is_dialed) {
  for (std::string_view scheme : {"http://", "https://"}) {
    if (!url.starts_with(scheme)) continue;
    url.remove_prefix(scheme.size());
    const size_t colon = url.rfind(':');
    if (colon == std::string_view::npos || (colon == 0 && is_dialed)) return false;
    std::string_view port = url.substr(colon + 1);
    if (port.empty() || port.size() > 5) return false;
    uint32_t number = 0;
    for (char c : port) {
      if (c < '0' || c > '9') return false;
      number = number * 10 + static_cast<uint32_t>(c - '0');
    }
    return (number >= 1 || !is_dialed) && number <= 65535 && url.find('/') == std::string_view::npos;
  }
  return url.starts_with("unix://") || url.starts_with("unixs://");
}

// A [raft] section that lowers log_entries_kept asks for a short log, so it retains nothing by default.
std::map<std::string, std::string> ImpliedDefaults(const KernelSchema& schema, const RawSection& section) {
  constexpr int64_t kLogEntriesKeptDefault = 5000;
  if (schema.name != "raft") return {};
  std::vector<ConfigError> ignored;
  const Options options = CheckSection(section, schema.fields, {}, {}, &ignored);
  if (!ignored.empty() || options.Number("log_entries_kept") >= kLogEntriesKeptDefault) return {};
  return {{"log_retention_bytes", "0"}};
}

class Checker {
 public:
  Checker(const Document& document, Config* config, std::vector<ConfigError>* errors)
      : document_(document), config_(*config), errors_(*errors) {}

  void Check() {
    CheckSectionNames();
    for (const KernelSchema& schema : kKernelSchemas) CheckKernelSection(schema);
    TakeValues();
    CheckPluginSections();
    ReadStacks(document_, &config_, &errors_);
    CheckMembers();
    CheckRules();
  }

 private:
  void Fail(SourcePlace place, std::string message) { errors_.push_back({place, std::move(message)}); }

  const RawSection* Section(std::string_view name) const {
    for (const RawSection& section : document_.sections) {
      if (section.name == name) return &section;
    }
    return nullptr;
  }

  SourcePlace PlaceOf(std::string_view section, std::string_view key) const {
    const RawSection* raw = Section(section);
    if (raw == nullptr) return {};
    for (const RawValue& value : raw->values) {
      if (value.key == key) return value.place;
    }
    return raw->place;
  }

  // Unknown sections, and [x] where [[x]] is meant or the other way round.
  void CheckSectionNames() {
    for (const RawSection& section : document_.sections) {
      if (const std::optional<ConfigError> error = CheckSectionName(section)) {
        Fail(error->place, error->message);
        continue;
      }
      const PluginKind* kind = KindOf(section.name);
      if (kind != nullptr && kind->form == PluginKind::kOneOrList) continue;
      const bool is_list = kind != nullptr && kind->form == PluginKind::kList;
      if (is_list != section.is_element) {
        Fail(section.place, section.name + ": expected " + Header(section.name, is_list) + ", got " +
                                Header(section.name, section.is_element));
      }
    }
  }
  static std::string Header(std::string_view name, bool is_list) {
    return (is_list ? "[[" : "[") + std::string(name) + (is_list ? "]]" : "]");
  }

  void CheckKernelSection(const KernelSchema& schema) {
    const RawSection* found = Section(schema.name);
    if (found == nullptr && schema.name == "node") {
      Fail({}, "the section [node] is missing; add:\n  [node]\n  name = \"a\"");
      return;
    }
    if (found == nullptr && schema.name == "encryption") return;  // Its presence turns encryption on.
    RawSection section;
    section.label = schema.name;
    if (found != nullptr) section = *found;
    // The members are a table of names, not of options.
    std::erase_if(section.values, [&](const RawValue& value) {
      return schema.name == "cluster" && value.path.front() == "members";
    });
    if (schema.name == "check") AddImpliedLevel(&section);
    config_.kernel_sections.push_back(
        {std::string(schema.name),
         CheckSection(section, schema.fields, {}, ImpliedDefaults(schema, section), &errors_)});
  }

  void TakeValues() {
    auto options = [&](std::string_view label) -> const Options& {
      static const Options kNone;
      for (const Config::KernelSection& section : config_.kernel_sections) {
        if (section.label == label) return section.options;
      }
      return kNone;
    };
    auto number = [&](std::string_view label, std::string_view key) {
      return static_cast<uint64_t>(options(label).Number(key));
    };
    config_.name = options("node").Text("name");
    config_.data_dir = options("node").Text("data_dir");
    config_.advertise_client_urls = options("node").Strings("advertise_client_urls");
    config_.slow_request_ms = number("node", "slow_request");
    config_.policy.follows_progress = options("node").Text("follow_progress") == "true";
    config_.cluster_token = options("cluster").Text("token");
    config_.join_existing = options("cluster").Text("state") == "existing";
    TakeStartValues(options("cluster"));
    config_.force_new_cluster = options("cluster").Text("force_new_cluster") == "true";
    config_.policy.strict_reconfig_check = options("cluster").Text("strict_reconfig_check") == "true";
    config_.policy.finalize_after_ms = number("cluster", "finalize_after");
    config_.heartbeat_ms = number("raft", "heartbeat_interval");
    config_.election_ms = number("raft", "election_timeout");
    config_.log_entries_kept = number("raft", "log_entries_kept");
    config_.policy.log_retention_bytes = number("raft", "log_retention_bytes");
    config_.policy.learners_max = number("cluster", "learners_max");
    config_.policy.is_read_replica = options("cluster").Text("read_replica") == "true";
    config_.policy.site = options("cluster").Text("site");
    config_.policy.leader_priority = static_cast<int32_t>(options("cluster").Number("leader_priority"));
    config_.request_bytes_max = number("limits", "request_bytes_max");
    config_.txn_ops_max = number("limits", "txn_ops_max");
    config_.quota_bytes = number("limits", "quota_bytes");
    config_.compaction.disarms_space_alarm = options("limits").Text("auto_disarm") == "true";
    config_.compaction.history_kept_ms = number("compaction", "history_kept");
    config_.compaction.revisions_kept = number("compaction", "revisions_kept");
    config_.policy.promote_after_ms = number("autopilot", "promote_after");
    config_.policy.remove_after_ms = number("autopilot", "remove_after");
    config_.cache_bytes = number("cache", "bytes");
    config_.index_checkpoint_after = number("index", "checkpoint_after");
    config_.digest_interval_ms = number("check", "digest_interval");
    config_.check_level = options("check").Text("level");
  }

  void TakeStartValues(const Options& cluster) {
    StartConfig& start = config_.policy.start;
    start.is_auto = cluster.Text("state") == "auto";
    start.joins_only = cluster.Text("join_only") == "true";
    start.root_password_file = cluster.Text("initial_root_password_file");
    start.initial_auth = cluster.Text("initial_auth") == "true" || !start.root_password_file.empty();
    start.restore_from = cluster.Strings("restore_from");
    start.restore_flags = cluster.Strings("restore_flags");
    start.safe_stop_ms = static_cast<uint64_t>(cluster.Number("safe_stop_timeout"));
    if (start.joins_only && cluster.Text("state") == "new") {
      Fail(PlaceOf("cluster", "join_only"), "cluster.join_only: needs state = \"auto\" or \"existing\"");
    }
    if (!cluster.Strings("standby_peer_urls").empty() && cluster.Text("state") == "new") {
      Fail(PlaceOf("cluster", "standby_peer_urls"),
           "cluster.standby_peer_urls: needs state = \"auto\" or \"existing\"");
    }
    if (!start.restore_from.empty() && !start.is_auto) {
      Fail(PlaceOf("cluster", "restore_from"),
           "cluster.restore_from: needs state = \"auto\"; otherwise run `keywayctl snapshot restore`");
    }
  }

  void CheckPluginSections() {
    for (const PluginKind& kind : kPluginKinds) {
      size_t count = 0;
      for (const RawSection& section : document_.sections) {
        if (section.name != kind.name) continue;
        if (++count > kListSectionsMax) {
          Fail(section.place,
               section.label + ": more than " + std::to_string(kListSectionsMax) + " sections of this kind");
          break;
        }
        AddPlugin(kind, section);
      }
      if (count == 0 && kind.is_required) {
        RawSection empty;
        empty.name = empty.label = kind.name;
        AddPlugin(kind, empty);
      }
    }
  }

  void AddPlugin(const PluginKind& kind, const RawSection& raw) {
    PluginSection section;
    section.kind = kind.name;
    section.label = raw.label;
    section.plugin = kind.fallback;
    section.place = raw.place;
    section.raw = raw;
    for (const RawValue& value : raw.values) {
      if (value.key != "plugin") continue;
      section.place = value.key_place;
      section.plugin = value.text;
      if (value.kind != RawValue::Kind::kString || !IsPluginName(value.text)) {
        Fail(value.place,
             raw.label + ".plugin: expected a plugin's name or an absolute path, got " + value.Shown());
        return;
      }
    }
    if (section.plugin.empty()) {
      Fail(raw.place, raw.label + ".plugin: missing; expected a plugin's name or an absolute path");
      return;
    }
    config_.plugins.push_back(std::move(section));
  }

  void CheckMembers() {
    if (const RawSection* cluster = Section("cluster")) {
      for (const RawValue& value : cluster->values) {
        if (value.path.front() == "members") CheckMember(value);
      }
    }
    for (const Config::KernelSection& section : config_.kernel_sections) {
      const size_t standbys = section.options.Strings("standby_peer_urls").size();
      if (standbys == 0 || config_.members.size() + standbys <= kMembersMax) continue;
      Fail(PlaceOf("cluster", "standby_peer_urls"), "cluster.standby_peer_urls: more than " +
                                                        std::to_string(kMembersMax) + " members and standbys");
    }
    if (config_.name.empty()) return;
    auto self = std::find_if(config_.members.begin(), config_.members.end(),
                             [&](const MemberConfig& member) { return member.name == config_.name; });
    if (self == config_.members.end()) {
      Fail(Section("cluster") != nullptr ? Section("cluster")->place : SourcePlace{},
           "cluster.members: this node is missing; add:\n  [cluster.members]\n  " + KeyToml(config_.name) +
               " = \"http://127.0.0.1:2380\"");
      return;
    }
    config_.listen_peer_urls = ListenUrls();
    if (config_.listen_peer_urls.empty()) config_.listen_peer_urls = self->urls;
  }

  void CheckMember(const RawValue& value) {
    const std::string label = "cluster." + value.key;
    const bool is_string = value.kind == RawValue::Kind::kString;
    if (value.path.size() != 2 || (!is_string && value.kind != RawValue::Kind::kStrings)) {
      Fail(value.place,
           label + ": expected NAME = \"http://HOST:PORT\" or an array of such URLs, got " + value.Shown());
      return;
    }
    MemberConfig member;
    member.name = value.path[1];
    member.urls = is_string ? std::vector<std::string>{value.text} : value.elements;
    member.place = value.place;
    if (member.name.empty()) Fail(value.key_place, label + ": a member needs a name");
    if (member.urls.empty()) Fail(value.place, label + ": expected at least one URL, got []");
    for (const std::string& url : member.urls) {
      for (const MemberConfig& other : config_.members) {
        if (std::find(other.urls.begin(), other.urls.end(), url) != other.urls.end()) {
          Fail(value.place,
               label + ": " + QuoteToml(url) + " is also a URL of member " + QuoteToml(other.name));
        }
      }
    }
    if (config_.members.size() == kMembersMax) {
      Fail(value.key_place, label + ": more than " + std::to_string(kMembersMax) + " members");
    }
    auto at = std::lower_bound(
        config_.members.begin(), config_.members.end(), member.name,
        [](const MemberConfig& other, const std::string& name) { return other.name < name; });
    config_.members.insert(at, std::move(member));
  }

  // [transport] listen_urls, which is the kernel's own key in a plugin's section.
  std::vector<std::string> ListenUrls() {
    const RawSection* transport = Section("transport");
    if (transport == nullptr) return {};
    RawSection own = *transport;
    std::erase_if(own.values, [](const RawValue& value) { return value.key != "listen_urls"; });
    return CheckSection(own, kTransportFields, {}, {}, &errors_).Strings("listen_urls");
  }

  void CheckRules() {
    // etcd's rule; a shorter timeout elects again because of a single late heartbeat.
    if (config_.heartbeat_ms != 0 && config_.election_ms != 0 &&
        config_.election_ms < 5 * config_.heartbeat_ms) {
      Fail(PlaceOf("raft", "election_timeout"),
           "raft.election_timeout: expected at least five times raft.heartbeat_interval (" +
               std::to_string(config_.heartbeat_ms) + "ms), got " + std::to_string(config_.election_ms) +
               "ms");
    }
    if (config_.compaction.history_kept_ms != 0 && config_.compaction.revisions_kept != 0) {
      Fail(PlaceOf("compaction", "revisions_kept"),
           "compaction.revisions_kept: expected 0, because history_kept is set; set only one of the two");
    }
    if (!IsSiteName(config_.policy.site)) {
      Fail(PlaceOf("cluster", "site"),
           std::string("cluster.site: expected ") + kSiteNameSyntax + ", got " + QuoteToml(config_.policy.site));
    }
    // Sooner a restart would cost a member its place.
    const uint64_t remove_after_ms_min = kElectionsUntilRemoved * config_.election_ms;
    if (config_.policy.remove_after_ms != 0 && config_.policy.remove_after_ms < remove_after_ms_min) {
      Fail(PlaceOf("autopilot", "remove_after"),
           "autopilot.remove_after: expected \"0s\" or at least ten times raft.election_timeout (" +
               std::to_string(remove_after_ms_min) + "ms), got " +
               std::to_string(config_.policy.remove_after_ms) +
               "ms; choose more than a machine needs to reboot, such as \"1h\"");
    }
    for (const std::string& url : config_.advertise_client_urls) {
      if (IsPeerUrl(url, /*is_dialed=*/false)) continue;
      Fail(PlaceOf("node", "advertise_client_urls"),
           "node.advertise_client_urls: expected URLs such as \"http://10.0.0.1:2379\", got " +
               QuoteToml(url));
    }
    for (const RawSection& section : document_.sections) {
      for (const UrlOption& option : kUrlOptions) {
        if (option.section == section.name) CheckUrls(option, section);
      }
    }
  }

  void CheckUrls(const UrlOption& option, const RawSection& section) {
    for (const RawValue& value : section.values) {
      const bool is_string = value.kind == RawValue::Kind::kString;
      if (value.path.front() != option.key || (!is_string && value.kind != RawValue::Kind::kStrings))
        continue;
      const std::string label = section.label + "." + value.key;
      for (size_t i = 0; i < value.places.size(); ++i) {
        const std::string& url = is_string ? value.text : value.elements[i];
        CheckUrl(option, label, url, value.places[i]);
        // Other members may have moved to TLS before this one. The transport decides whether it can reach them.
        const bool is_own = option.key != "members" || value.path.back() == config_.name;
        if (is_own) CheckCertificates(option, label, url, value.places[i]);
      }
    }
  }

  void CheckUrl(const UrlOption& option, const std::string& label, const std::string& url,
                SourcePlace place) {
    const std::string quoted = QuoteToml(url);
    // Nobody dials the only member of a new cluster, so the system may choose its port.
    const bool is_undialed_member = config_.members.size() == 1 && !config_.join_existing &&
                                    !config_.policy.start.is_auto && url.ends_with(":0");
    const bool is_dialed = option.section == "cluster" && !is_undialed_member;
    if (option.demand != nullptr && !IsPeerUrl(url, is_dialed)) {
      return Fail(place, label + ": expected a URL such as \"http://10.0.0.1:2380\", got " + quoted);
    }
    if (option.demand != nullptr)
      Ask("transport", {is_dialed ? option.demand : "listen_urls", url, label, place});
  }

  void CheckCertificates(const UrlOption& option, const std::string& label, const std::string& url,
                         SourcePlace place) {
    if (!url.starts_with("https://") && !url.starts_with("unixs://")) return;
    const std::string quoted = QuoteToml(url);
    if (Section("auth") != nullptr) {
      return Ask("auth", {"tls_roles", option.tls_role, label + ": " + quoted, place});
    }
    // Without a plugin that has the certificates this would be noticed only at the start.
    Fail(place,
         label + ": " + quoted + " needs certificates; add a section [[auth]] with plugin = \"auth-mtls\"");
  }

  void Ask(std::string_view kind, const Demand& demand) {
    for (PluginSection& section : config_.plugins) {
      if (section.kind == kind) section.demands.push_back(demand);
    }
  }

  const Document& document_;
  Config& config_;
  std::vector<ConfigError>& errors_;
};

void PrintOptions(const Options& options, std::string* out) {
  for (const Option& option : options.list) {
    std::string key;
    for (std::string_view rest = option.key;;) {
      const size_t dot = rest.find('.');
      key.append(KeyToml(rest.substr(0, dot)));
      if (dot == std::string_view::npos) break;
      key.append(".");
      rest.remove_prefix(dot + 1);
    }
    out->append(key).append(" = ").append(option.literal);
    if (option.line == kOverrideLine) {
      out->append("  # environment\n");
    } else {
      out->append(option.line == 0 ? "  # default\n" : "  # line " + std::to_string(option.line) + "\n");
    }
  }
}

void SortErrors(std::vector<ConfigError>* errors) {
  std::stable_sort(errors->begin(), errors->end(), [](const ConfigError& a, const ConfigError& b) {
    return a.place.line != b.place.line ? a.place.line < b.place.line : a.place.column < b.place.column;
  });
}

bool HasConfiguredToken(const Config& config) {
  return std::any_of(
      config.kernel_sections.begin(), config.kernel_sections.end(), [](const Config::KernelSection& section) {
        const Option* const token = section.label == "cluster" ? section.options.Find("token") : nullptr;
        return token != nullptr && token->line != 0;
      });
}

}  // namespace

// Nothing is searched: a name is a file of the one plugin folder.
bool IsPluginName(std::string_view text) {
  const bool is_name =
      !text.empty() && text.size() <= 128 && text.find('/') == std::string_view::npos && text[0] != '.';
  const bool is_path = text.starts_with('/') && text.size() <= 4096;
  return (is_name || is_path) && text.find('\0') == std::string_view::npos;
}

std::span<const kw_config_field> KernelFields(std::string_view section) {
  for (const KernelSchema& schema : kKernelSchemas) {
    if (schema.name == section) return schema.fields;
  }
  return {};
}

std::optional<ConfigError> CheckSectionName(const RawSection& section) {
  const std::vector<std::string> names = SectionNames();
  if (std::find(names.begin(), names.end(), section.name) != names.end()) return std::nullopt;
  return ConfigError{section.place, "unknown section [" + section.name + "]" + DidYouMean(section.name, names)};
}

Config ParseConfig(std::string_view text, std::string_view file, std::vector<ConfigError>* errors,
                   std::span<const Override> overrides) {
  Config config;
  config.file = file;
  Document document = ParseDocument(text, errors);
  if (!errors->empty() && document.sections.empty()) return config;
  for (const Override& given : overrides) ApplyOverride(given, &document);
  Checker(document, &config, errors).Check();
  SortErrors(errors);
  return config;
}

Options CheckPluginOptions(const Config& config, const PluginSection& section,
                           std::span<const kw_config_field> fields, std::vector<ConfigError>* errors) {
  constexpr std::string_view kIgnored[] = {"plugin", "listen_urls"};
  std::map<std::string, std::string> supplied = section.defaults;
  supplied["dir"] = DefaultDirectory(config, section);
  if (section.kind == "auth") {  // Further sections of the same plugin get auth-2, auth-3 and so on.
    const auto number = 1 + std::ranges::count_if(config.plugins, [&](const PluginSection& other) {
                          return other.kind == "auth" && other.plugin == section.plugin &&
                                 other.place.line < section.place.line;
                        });
    if (number > 1) supplied["dir"].append("-").append(std::to_string(number));
  }
  if (section.kind == "api") supplied["max_request_bytes"] = std::to_string(config.request_bytes_max);
  if (section.kind == "api") {
    supplied["node_election_timeout"] = std::to_string(config.election_ms) + "ms";
    std::vector<std::string> urls = config.advertise_client_urls;
    for (const MemberConfig& member : config.members) {
      if (member.name == config.name) urls.insert(urls.end(), member.urls.begin(), member.urls.end());
    }
    std::string& joined = supplied["node_advertised_urls"];
    for (const std::string& url : urls) joined += (joined.empty() ? "" : " ") + url;
  }
  // A joining node that was given no token learns it from the cluster, and saves it for its restarts.
  if (section.plugin == "transport-tcp" && config.join_existing && !HasConfiguredToken(config)) {
    supplied["token_file"] = config.member_dir() + "/cluster-token";
  }
  const size_t ignored_count = section.kind == "transport" ? 2 : 1;
  return CheckSection(section.raw, fields, std::span(kIgnored).first(ignored_count), supplied, errors);
}

std::string PrintConfig(const Config& config, std::span<const Options> plugin_options) {
  std::string out = "# The effective configuration of " + config.file + "\n";
  for (const Config::KernelSection& section : config.kernel_sections) {
    out.append("\n[").append(section.label).append("]\n");
    PrintOptions(section.options, &out);
    if (section.label != "cluster") continue;
    out.append("\n[cluster.members]\n");
    for (const MemberConfig& member : config.members) {
      RawValue urls;
      urls.kind = RawValue::Kind::kStrings;
      urls.elements = member.urls;
      out.append(KeyToml(member.name)).append(" = ").append(urls.Literal()).append("\n");
    }
  }
  for (size_t i = 0; i < config.plugins.size(); ++i) {
    const PluginSection& section = config.plugins[i];
    const bool is_list = section.raw.is_element;
    out.append(is_list ? "\n[[" : "\n[").append(section.kind).append(is_list ? "]]\n" : "]\n");
    const bool is_set = std::any_of(section.raw.values.begin(), section.raw.values.end(),
                                    [](const RawValue& value) { return value.key == "plugin"; });
    out.append("plugin = ").append(QuoteToml(section.plugin));
    out.append(is_set ? "  # line " + std::to_string(section.place.line) + "\n" : "  # default\n");
    const bool plugin_has_urls =
        i < plugin_options.size() && plugin_options[i].Find("listen_urls") != nullptr;
    if (section.kind == "transport" && !plugin_has_urls) {
      RawValue urls;
      urls.kind = RawValue::Kind::kStrings;
      urls.elements = config.listen_peer_urls;
      uint32_t line = 0;
      for (const RawValue& value : section.raw.values) {
        if (value.key == "listen_urls") line = value.key_place.line;
      }
      out.append("listen_urls = ").append(urls.Literal());
      out.append(line != 0 ? "  # line " + std::to_string(line) + "\n" : "  # default\n");
    }
    if (i < plugin_options.size()) PrintOptions(plugin_options[i], &out);
  }
  return out;
}

std::string FormatErrors(std::string_view file, std::vector<ConfigError> errors) {
  SortErrors(&errors);
  std::string out;
  for (const ConfigError& error : errors) out.append(FormatError(file, error)).append("\n");
  return out;
}

}  // namespace keyway
