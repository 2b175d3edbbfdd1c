// SPDX-License-Identifier: Apache-2.0
//
// Config: keyway.toml as the kernel uses it. The kernel's own sections are checked here; a plugin's
// options are checked by CheckPluginOptions() once its library, and with it its schema, is known.
//
//   [node]             name, data_dir, advertise_client_urls, slow_request, log_level, follow_progress
//   [cluster]          token, state, strict_reconfig_check, learners_max, read_replica, finalize_after,
//                      initial_auth, initial_root_password_file, restore_from, restore_flags, safe_stop_timeout
//   [cluster.members]  NAME = "URL" or ["URL", ...]
//   [raft]             heartbeat_interval, election_timeout, log_entries_kept, log_retention_bytes
//   [limits]           request_bytes_max, txn_ops_max, quota_bytes, auto_disarm
//   [compaction]       history_kept, revisions_kept
//   [autopilot]        promote_after, remove_after
//   [cache]            bytes
//   [check]            level, deadline_core_warn, deadline_warn, deadline_stop, deadline_disk_stop,
//                      deadline_control_stop, digest_interval
//   [storage] [log] [transport] [auth] or [[auth]] [[metrics]] [[observer]] [[admission]] [[api]] [backup]
//                      plugin = "NAME" or "/absolute/path.so"; all other keys are the plugin's,
//                      but for listen_urls of [transport]
//   [storage.wrapper] [log.wrapper] [encryption]   See stacks.h.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "host/config/document.h"
#include "host/config/schema.h"

namespace keyway {

struct MemberConfig {
  std::string name;
  std::vector<std::string> urls;
  SourcePlace place;  // Of the URLs.
};

// What other sections ask of a plugin, as an item of its check() (keyway/abi.h).
struct Demand {
  const char* key;  // "listen_urls", "member_urls" or "tls_roles"
  std::string value;
  std::string label;  // For messages: who asks.
  SourcePlace place;
};

// A section that names a plugin.
struct PluginSection {
  std::string kind;    // The name of the section, such as "storage" or "api".
  std::string label;   // For messages: the kind, or "api[1]" of several.
  std::string plugin;  // As configured: a name, or an absolute path.
  SourcePlace place;   // Of the key `plugin`, or of the section.
  RawSection raw;
  std::map<std::string, std::string> defaults;  // By option. They replace the defaults of the plugin's schema.
  std::vector<Demand> demands;
  std::vector<PluginSection> wrappers;  // Around a storage or log plugin, from the inside out.
  bool is_encryption = false;           // This is the wrapper that [encryption] adds.
};

// Returns whether `text` is a plugin's name or an absolute path.
bool IsPluginName(std::string_view text);

struct EncryptionConfig {
  SourcePlace place;
  std::string key_file;  // Exactly one of key_file and key_command is set.
  std::vector<std::string> key_command;
  uint64_t key_command_timeout_ms = 0;
  bool decrypts = false;
  bool covers_backups = false;
  bool refuses_clear_members = false;
  bool allows_core_dumps = false;
};

// The options of [cluster] by which a node starts and stops without manual steps.
struct StartConfig {
  bool is_auto = false;  // state = "auto"
  bool joins_only = false;
  bool initial_auth = false;
  std::string root_password_file;
  std::vector<std::string> restore_from, restore_flags;
  uint64_t safe_stop_ms = 0;
};

struct Config {
  // Returns the directory of the member's own files.
  [[nodiscard]] std::string member_dir() const {
    return policy.has_etcd_layout ? data_dir + (data_dir.ends_with('/') ? "member" : "/member") : data_dir;
  }

  std::string file;  // For messages.

  std::string name;
  std::string data_dir;
  std::vector<std::string> advertise_client_urls;  // Empty: what the API sections listen on.
  uint64_t slow_request_ms = 0;                    // 0: none is logged.
  std::string cluster_token;
  bool join_existing = false;
  bool force_new_cluster = false;
  std::vector<MemberConfig> members;  // Ordered by name; holds this node.
  std::vector<std::string> listen_peer_urls;
  uint64_t heartbeat_ms = 0;
  uint64_t election_ms = 0;
  uint64_t log_entries_kept = 0;
  uint64_t request_bytes_max = 0;
  uint64_t txn_ops_max = 0;
  uint64_t quota_bytes = 0;                            // 0: no quota.
  struct {
    uint64_t history_kept_ms = 0, revisions_kept = 0;  // By compactions of its own; 0: there are none.
    bool disarms_space_alarm = false;                  // [limits] auto_disarm
  } compaction;
  struct {
    uint64_t promote_after_ms = 0, remove_after_ms = 0;  // By the leader itself; 0: never.
    StartConfig start;
    bool strict_reconfig_check = true;
    uint64_t log_retention_bytes = 0;
    bool follows_progress = true;
    uint64_t learners_max = 1;
    bool is_read_replica = false;
    std::string site;
    int32_t leader_priority = 0;
    uint64_t finalize_after_ms = 0;  // 0 means that upgrades are finalized manually.
    bool has_etcd_layout = false;    // No option sets it. See host/common/etcd_layout.h.
  } policy;
  uint64_t cache_bytes = 0;
  uint64_t index_checkpoint_after = 0;
  uint64_t digest_interval_ms = 0;  // 0: no digests.
  std::string check_level = "off";  // "off", "cheap" or "full": see keyway/checker.h.

  // In starting order: auth, storage, log, transport, metrics..., observer..., api..., backup
  std::vector<PluginSection> plugins;
  std::optional<EncryptionConfig> encryption;

  // The kernel's sections as checked, for printing.
  struct KernelSection {
    std::string label;
    Options options;
  };
  std::vector<KernelSection> kernel_sections;
};

// The kernel's options that change without a restart. Each of them can be a cluster setting.
inline constexpr std::string_view kLiveOptions[] = {
    "node.slow_request",  "node.log_level",          "limits.request_bytes_max", "limits.txn_ops_max",
    "limits.quota_bytes", "compaction.history_kept", "compaction.revisions_kept",
    "limits.auto_disarm", "node.follow_progress"};

// Returns the schema of one of the kernel's sections, such as "limits".
std::span<const kw_config_field> KernelFields(std::string_view section);

// Returns the error for a section that no configuration can have.
std::optional<ConfigError> CheckSectionName(const RawSection& section);

// Reads and checks `text`. `file` is what messages call it. The result is complete only if `errors`
// stays empty; errors are in the order of the file.
// `overrides` replace values of the file.
Config ParseConfig(std::string_view text, std::string_view file, std::vector<ConfigError>* errors,
                   std::span<const Override> overrides = {});

// The options of a plugin, checked against its schema. What the kernel knows better than a default it
// gives where the file is silent: a field `dir` becomes DATA_DIR/KIND, the place of a plugin with state,
// and a field `max_request_bytes` of an API plugin becomes [limits] request_bytes_max.
Options CheckPluginOptions(const Config& config, const PluginSection& section,
                           std::span<const kw_config_field> fields, std::vector<ConfigError>* errors);

// The effective configuration as valid TOML, each value with the line that it came from, or "default".
// plugin_options[i] belongs to config.plugins[i].
std::string PrintConfig(const Config& config, std::span<const Options> plugin_options);

// All errors, one a line, in the order of the file.
std::string FormatErrors(std::string_view file, std::vector<ConfigError> errors);

}  // namespace keyway
