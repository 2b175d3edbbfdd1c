// SPDX-License-Identifier: Apache-2.0
#include "setup/member_config.h"

#include <algorithm>
#include <cstdint>
#include <functional>
#include <string_view>
#include <utility>
#include <vector>

#include "host/config/document.h"
#include "keyway/option.h"
#include "keyway/slice.hpp"
#include "keyway/utf8.hpp"
#include "text/ambiguous_value.h"

namespace keyway::ctl {
namespace {

// The sizes and durations of release 0.4.0, by section or plugin. These lists never grow, because a member that knows a
// later option also reads every unit.
constexpr std::string_view kOldSizeOptions[] = {"raft.log_retention_bytes",
                                                "limits.request_bytes_max",
                                                "limits.quota_bytes",
                                                "cache.bytes",
                                                "api-etcd.max_request_bytes",
                                                "api-etcd.watch_buffer_bytes",
                                                "api-etcd.client_buffer_bytes",
                                                "audit-file.file_bytes",
                                                "backup.hold_bytes_max",
                                                "log-segmented.segment_bytes",
                                                "storage-lmdb.map_size",
                                                "storage-lmdb.locked_bytes",
                                                "storage-rocksdb.block_cache",
                                                "storage-rocksdb.write_buffer",
                                                "transport-grpc.send_buffer_bytes",
                                                "transport-tcp.send_buffer_bytes"};
constexpr std::string_view kOldDurationOptions[] = {"node.slow_request",
                                                    "cluster.safe_stop_timeout",
                                                    "cluster.finalize_after",
                                                    "raft.heartbeat_interval",
                                                    "raft.election_timeout",
                                                    "compaction.history_kept",
                                                    "autopilot.promote_after",
                                                    "autopilot.remove_after",
                                                    "encryption.key_command_timeout",
                                                    "check.digest_interval",
                                                    "check.deadline_core_warn",
                                                    "check.deadline_warn",
                                                    "check.deadline_stop",
                                                    "check.deadline_disk_stop",
                                                    "check.deadline_control_stop",
                                                    "api-etcd.handshake_timeout",
                                                    "api-etcd.receive_timeout",
                                                    "api-etcd.watch_progress_notify_interval",
                                                    "api-etcd.shutdown_grace",
                                                    "auth-mtls.poll_interval",
                                                    "auth-oidc.clock_skew",
                                                    "auth-oidc.download_timeout",
                                                    "auth-oidc.refresh_interval",
                                                    "auth-oidc.retry_interval",
                                                    "auth-password.token_ttl",
                                                    "auth-password.poll_interval",
                                                    "backup.every",
                                                    "backup.full_every",
                                                    "backup.upload_every",
                                                    "backup.retention",
                                                    "backup.hold_time_max",
                                                    "check-host.deadline_core_warn",
                                                    "check-host.deadline_warn",
                                                    "check-host.deadline_stop",
                                                    "check-host.deadline_disk_stop",
                                                    "check-host.deadline_control_stop",
                                                    "transport-grpc.connect_timeout",
                                                    "transport-grpc.keepalive_interval",
                                                    "transport-tcp.connect_timeout",
                                                    "transport-tcp.keepalive_interval"};

// The units of release 0.4.0. The largest comes first, except that "ms" must be tried before "m".
constexpr kw_option_unit kOldSizeUnits[] = {{"TiB", int64_t{1} << 40},
                                            {"GiB", 1 << 30},
                                            {"MiB", 1 << 20},
                                            {"KiB", 1 << 10},
                                            {"B", 1},
                                            {"", 1},
                                            {nullptr, 0}};
constexpr kw_option_unit kOldDurationUnits[] = {
    {"ms", 1}, {"h", 3'600'000}, {"m", 60'000}, {"s", 1000}, {nullptr, 0}};

// The plugin of a section that names none.
constexpr std::pair<std::string_view, std::string_view> kDefaultPlugins[] = {{"storage", "storage-lmdb"},
                                                                             {"log", "log-segmented"},
                                                                             {"transport", "transport-tcp"},
                                                                             {"auth", "auth-password"}};

bool IsInOldUnits(std::string_view text, bool is_size) {
  kw_slice rest = Slice(text);
  int64_t ignored = 0;
  for (int terms_left = is_size ? 1 : 4; terms_left > 0 && rest.len != 0; --terms_left) {
    if (kw_take_quantity(&rest, is_size ? kOldSizeUnits : kOldDurationUnits, &ignored) == 0) return false;
  }
  return rest.len == 0;
}

// Returns a TOML string with the largest unit that divides `number`.
std::string QuoteInOldUnits(int64_t number, bool is_size) {
  kw_option_unit best = {is_size ? "B" : "ms", 1};
  for (const kw_option_unit* unit = is_size ? kOldSizeUnits : kOldDurationUnits; unit->name != nullptr;
       ++unit) {
    if (number != 0 && number % unit->factor == 0 && unit->factor > best.factor) best = *unit;
  }
  return '"' + std::to_string(number / best.factor) + best.name + '"';
}

// Returns the name that the section's options have in the lists above.
std::string FindOptionOwner(const RawSection& section) {
  const auto named = std::ranges::find(section.values, "plugin", &RawValue::key);
  std::string plugin = named == section.values.end() ? "" : named->text;
  if (plugin.ends_with(".so")) plugin.resize(plugin.size() - 3);
  if (!plugin.empty()) return plugin.substr(plugin.rfind('/') + 1);
  for (const auto& [kind, default_plugin] : kDefaultPlugins) {
    if (kind == section.name) return std::string(default_plugin);
  }
  return section.name;
}

// Columns are counted in characters.
size_t FindByteOffset(std::string_view text, SourcePlace position) {
  size_t at = 0;
  for (size_t line = 1; line < position.line; ++line) at = text.find('\n', at) + 1;
  for (size_t column = 1; column < position.column; ++column) {
    at += std::max<size_t>(1, MeasureUtf8Character(text.substr(std::min(at, text.size()))));
  }
  return at;
}

}  // namespace

std::optional<MemberConfigFault> NormalizeMemberConfig(std::string* config) {
  std::vector<ConfigError> errors;
  const Document document = ParseDocument(*config, &errors);
  if (!errors.empty()) return MemberConfigFault{errors[0].place.line, "not valid TOML: " + errors[0].message};
  struct Edit {
    size_t begin, end;
    std::string literal;
  };
  std::vector<Edit> edits;
  for (const RawSection& section : document.sections) {
    for (const RawValue& value : section.values) {
      const std::string option = FindOptionOwner(section) + "." + value.key;
      const bool is_size = std::ranges::count(kOldSizeOptions, option) != 0;
      if (!is_size && std::ranges::count(kOldDurationOptions, option) == 0) continue;
      int64_t number = 0;
      if (kw_parse_number(is_size ? KW_OPTION_BYTES : KW_OPTION_DURATION, Slice(value.text), &number) == 0) {
        return MemberConfigFault{value.place.line, section.name + "." + value.key +
                                                       (is_size ? R"(: expected a size, such as "64MiB")"
                                                                : R"(: expected a duration, such as "30s")")};
      }
      if (const auto reason = is_size ? std::nullopt : FindAmbiguousDuration(value.text))
        return MemberConfigFault{value.place.line, section.name + "." + value.key + ": " + *reason};
      if (value.kind != RawValue::Kind::kFloat && IsInOldUnits(value.text, is_size)) continue;
      edits.push_back({FindByteOffset(*config, value.place), FindByteOffset(*config, value.end_place),
                       QuoteInOldUnits(number, is_size)});
    }
  }
  std::ranges::sort(edits, std::greater(), &Edit::begin);
  for (const Edit& edit : edits) config->replace(edit.begin, edit.end - edit.begin, edit.literal);
  return std::nullopt;
}

}  // namespace keyway::ctl
