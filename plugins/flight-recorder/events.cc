// SPDX-License-Identifier: Apache-2.0
#include "events.h"

#include <algorithm>
#include <charconv>
#include <string>
#include <utility>

#include "keyway/slice.hpp"
#include "keyway/utf8.hpp"
#include "text/calendar_time.h"

namespace keyway::flight_recorder {
namespace {

constexpr size_t kEventValueBytesMax = 300;

enum class Scope : uint8_t {
  kMember,
  kShared,   // Several members notice the same thing.
  kCluster,  // Every member applies it from the log, and may do so again when it starts.
};

// A text names log fields in braces. Every reader sees `text`, and an administrator sees `admin_text` after it. The API
// plugin replaces an ID after the word "member" with that member's name.
struct EventRow {
  std::string_view name, kind;
  Scope scope;
  std::string_view text, admin_text;
};

// clang-format off
constexpr EventRow kEventRows[] = {
    {kStartedEvent, "restart", Scope::kMember, "started {product}", ""},
    {kStartedAfterCrashEvent, "restart", Scope::kMember,
     "started {product}. The previous run ended without a clean shutdown, and was last alive at {alive_time}", ""},
    {kStoppedEvent, "restart", Scope::kMember, "stopped", ""},
    {"node_failed", "restart", Scope::kMember, "failed", ": {reason}"},
    {"leader_elected", "election", Scope::kMember, "member {member} became the leader in term {term}", ""},
    {"leader_lost", "election", Scope::kShared, "lost the leader, member {leader}", ""},
    {"slow_leader_transfer", "election", Scope::kMember, "too slow to lead: transferring to member {to}", ""},
    {"leader_priority_transfer", "election", Scope::kMember,
     "transferring the leadership to member {to}, which has a higher priority", ""},
    {"failover_applied", "election", Scope::kCluster, "failed over to site {site} at revision {revision}", ""},
    {"alarm_raised", "alarm", Scope::kCluster, "alarm {alarm} raised for member {member}", ""},
    {"alarm_disarmed", "alarm", Scope::kCluster, "alarm {alarm} disarmed for member {member}", ""},
    {"cluster_bootstrapped", "member", Scope::kMember, "bootstrapped cluster {cluster}", ""},
    {"joined_cluster", "member", Scope::kMember, "joined cluster {cluster}", ""},
    {"membership_changed", "member", Scope::kCluster, "member {member} was {change}, which makes {members} in all", ""},
    {"autopilot_promoted", "member", Scope::kCluster, "autopilot promoted member {member}", ""},
    {"autopilot_removed", "member", Scope::kCluster, "autopilot removed member {member}", ""},
    {"upgrade_finalized", "member", Scope::kCluster, "the cluster version is now {cluster_version}", ""},
    {"snapshot_install_started", "member", Scope::kMember, "receiving a snapshot from member {from}", ""},
    {"setting_changed", "setting", Scope::kCluster, "", "{name} changed from {old} to {new} ({source})"},
    {"config_reloaded", "setting", Scope::kMember, "", "reloaded {config}"},
    {"rule_set", "setting", Scope::kMember, "", "{rule} {name} set to {value}"},
    {"rule_removed", "setting", Scope::kMember, "", "{rule} {name} removed"},
    {"connections_closed", "setting", Scope::kMember, "", "disconnected {client}"},
    {"finding_raised", "finding", Scope::kShared, "{finding} found for {subject}", ": {text}"},
    {"finding_cleared", "finding", Scope::kShared, "{finding} cleared for {subject}", ""},
    {"member_impaired", "health", Scope::kMember, "sending its clients elsewhere: {cause}", ""},
    {"member_recovered", "health", Scope::kMember, "serving its clients again", ""},
    {"peer_lost", "health", Scope::kShared, "lost the connection to member {peer}", ""},
    {"disk_stalls", "health", Scope::kMember, "its disk has stalled for {stalled_ms} ms", ""},
    {"memory_short", "health", Scope::kMember, "near its memory limit, with {used_bytes} of {limit_bytes}", ""},
    {"memory_recovered", "health", Scope::kMember, "no longer near its memory limit", ""},
    {"state_damaged", "health", Scope::kMember, "its data is damaged", ": {reason}"},
    {"site_fenced", "health", Scope::kMember, "fenced at revision {fork_revision}", ""},
    {"clock_jumped", "health", Scope::kMember, "its clock jumped by {by_ms} ms", ""},
};
// clang-format on

// The numbers are those of the kernel's ChangeKind, which the log prints.
constexpr std::pair<std::string_view, std::string_view> kMemberChanges[] = {
    {"1", "added"},    {"2", "added as a learner"},     {"3", "removed"},
    {"4", "promoted"}, {"16", "admitted as a learner"}, {"17", "made a standby"}};

const EventRow* FindEventRow(std::string_view name) {
  const auto* const row = std::ranges::find(kEventRows, name, &EventRow::name);
  return row == std::end(kEventRows) ? nullptr : row;
}

// Control characters and invalid UTF-8 become \xNN, because a protobuf string cannot hold the latter.
std::string EscapeEventValue(std::string_view value) {
  std::string text;
  while (!value.empty()) {
    const auto first = static_cast<uint8_t>(value.front());
    const size_t length = first < 0x20 || first == 0x7f ? 0 : MeasureUtf8Character(value);
    constexpr std::string_view kDigits = "0123456789abcdef";
    if (length == 0) text += {'\\', 'x', kDigits[first >> 4], kDigits[first & 15]};
    text.append(value.substr(0, length));
    value.remove_prefix(std::max<size_t>(length, 1));
  }
  return text;
}

std::string FormatEventValue(std::string_view key, std::string_view value) {
  uint64_t number = 0;
  const bool is_number = std::from_chars(value.data(), value.data() + value.size(), number).ec == std::errc();
  if (is_number && key.ends_with("_bytes")) return std::to_string(number >> 20) + " MiB";
  if (is_number && key.ends_with("_time")) {
    return FormatCalendarTime("%Y-%m-%dT%H:%M:%SZ", static_cast<int64_t>(number / 1000));
  }
  for (const auto& [code, words] : kMemberChanges) {
    if (key == "change" && value == code) return std::string(words);
  }
  return EscapeEventValue(value);
}

void AppendEventText(std::string_view pattern, const keywayrecord::Event& event,
                     keywayrecord::Answer::DescribedEvent* described) {
  std::string* const out = described->mutable_text();
  for (size_t open = pattern.find('{'); open != std::string_view::npos; open = pattern.find('{')) {
    const size_t close = pattern.find('}');
    const std::string_view key = pattern.substr(open + 1, close - open - 1);
    out->append(pattern.substr(0, open));
    for (int i = 0; i + 1 < event.fields_size(); i += 2) {
      if (event.fields(i) != key) continue;
      const std::string value = FormatEventValue(key, event.fields(i + 1));
      out->append(value);
      (*described->mutable_fields())[std::string(key)] = value;
    }
    pattern.remove_prefix(close + 1);
  }
  out->append(pattern);
}

}  // namespace

std::optional<keywayrecord::Event> SelectEvent(uint32_t level, std::string_view name,
                                               std::span<const kw_field> fields, bool is_replaying) {
  const EventRow* const row = FindEventRow(name);
  if (row == nullptr || (is_replaying && row->scope == Scope::kCluster)) return std::nullopt;
  keywayrecord::Event event;
  event.set_name(std::string(name));
  event.set_level(level);
  const std::string pattern = std::string(row->text).append(row->admin_text);
  for (const kw_field& field : fields) {
    // The log has findings at a low level, because they only repeat faults.
    if (name == "finding_raised" && std::string_view(field.key) == "severity") {
      event.set_level(View(field.value) == "critical" ? KW_LOG_ERROR : KW_LOG_WARN);
    }
    if (pattern.find(std::string("{").append(field.key).append("}")) == std::string::npos) continue;
    event.add_fields(field.key);
    event.add_fields(std::string(View(field.value).substr(0, kEventValueBytesMax)));
  }
  return event;
}

std::optional<keywayrecord::Answer::DescribedEvent> DescribeEvent(const keywayrecord::Event& event,
                                                                  bool is_for_admin) {
  const EventRow* const row = FindEventRow(event.name());
  if (row == nullptr || (row->text.empty() && !is_for_admin)) return std::nullopt;
  keywayrecord::Answer::DescribedEvent described;
  described.set_kind(std::string(row->kind));
  described.set_name(event.name());
  described.set_level(event.level() >= KW_LOG_ERROR  ? "error"
                      : event.level() == KW_LOG_WARN ? "warn"
                                                     : "info");
  described.set_is_cluster_wide(row->scope != Scope::kMember);
  AppendEventText(row->text, event, &described);
  if (is_for_admin) AppendEventText(row->admin_text, event, &described);
  return described;
}

}  // namespace keyway::flight_recorder
