// SPDX-License-Identifier: Apache-2.0
#include "host/live/overlay.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "host/config/bounds.h"
#include "host/live/issuer_settings.h"
#include "host/system/stderr_logger.h"
#include "text/ambiguous_value.h"

namespace keyway {
namespace {

constexpr char kHistoryKept[] = "compaction.history_kept";
constexpr char kRevisionsKept[] = "compaction.revisions_kept";
constexpr char kBackupRetention[] = "backup.retention";
constexpr char kRequestLimit[] = "limits.request_bytes_max";
constexpr char kQuota[] = "limits.quota_bytes";

std::string ExplainDoubt(const std::string& name, const std::string& option) {
  return absl::StrCat(
      name, ": was set for an issuer that this member lacks, or that has another setting. The member ",
      "refuses the identities of the section ", option.substr(0, option.find('.')),
      ", because the setting may be meant for it. If it is, set ", option, " to the right value. Then reset ",
      name);
}

uint64_t NumberOf(const OptionTable& table, std::string_view name) {
  return std::stoull(FindOption(table, name)->option.values.front());
}

// Gives `entry` the value in `text`. Returns the reason if that is no valid value, and then changes nothing.
std::optional<std::string> AssignSetting(const std::string& text, NamedOption* entry) {
  const OptionType type = ParseOptionType(entry->field->type).value_or(OptionType{});
  RawValue raw;
  raw.kind = RawValue::Kind::kString;
  raw.text = text;
  // The TOML parser must not get text of unbounded depth.
  if (!CheckTomlBounds(text)) raw = ReadValueText(type, text);
  const bool takes_no_string = type.kind == OptionType::Kind::kInt || type.kind == OptionType::Kind::kBool;
  if (takes_no_string && raw.kind == RawValue::Kind::kString && !CheckTomlBounds(raw.text)) {
    raw = ReadValueText(type, raw.text);  // The value had quotes.
  }
  if (raw.kind == RawValue::Kind::kString && std::ranges::count(type.choices, raw.text) == 0) {
    for (const std::string& choice : type.choices) {
      if (absl::EqualsIgnoreCase(choice, raw.text)) raw.text = choice;
    }
  }
  raw.key = entry->option.key;
  raw.key_place = raw.place = {.line = kOverrideLine};
  raw.places.clear();
  RawSection section;
  section.label = entry->section;
  section.values.push_back(std::move(raw));
  std::vector<ConfigError> errors;
  Options checked = CheckSection(section, {entry->field, 1}, {}, {}, &errors);
  if (!errors.empty()) return errors.front().message;
  entry->option = std::move(checked.list.front());
  entry->source = OptionSource::kCluster;
  return std::nullopt;
}

// Only one compaction option may be set. The cluster's choice turns the file's off. Two concurrent changes can store
// both, and all members then use revisions_kept.
void ChooseCompaction(OptionTable* table) {
  if (NumberOf(*table, kHistoryKept) == 0 || NumberOf(*table, kRevisionsKept) == 0) return;
  const bool is_by_count = FindOption(table, kRevisionsKept)->source == OptionSource::kCluster;
  NamedOption& unused = *FindOption(table, is_by_count ? kHistoryKept : kRevisionsKept);
  if (unused.source == OptionSource::kCluster) {
    unused.error = absl::StrCat(kHistoryKept, ": has no effect, because the cluster also sets ",
                                kRevisionsKept, ". Reset one of the two");
  }
  unused.option.values = {"0"};
  unused.source = OptionSource::kCluster;
}

// Releases up to 0.8 took "6M" for minutes, and stored it as "6m". Later ones store the minutes of an option that deletes
// data in seconds. Returns the number in such an option's text if that may have been meant as months, or else 0.
uint32_t ParseDoubtfulMinutes(const NamedOption& entry, const std::string& text) {
  uint32_t count = 0;
  const bool deletes_data = entry.Name() == kHistoryKept || entry.Name() == kBackupRetention;
  const bool is_in_minutes = text.ends_with('m') || text.ends_with('M');
  return deletes_data && is_in_minutes && absl::SimpleAtoi(text.substr(0, text.size() - 1), &count) ? count
                                                                                                    : 0;
}

// Backups get the reading that deletes nothing. The history does not, because minutes are usual there, and months of
// history would fill the store and stop all writes.
void ResolveDoubtfulMinutes(const std::string& stored, NamedOption* entry) {
  const uint64_t count = ParseDoubtfulMinutes(*entry, stored);
  if (count == 0 || !entry->error.empty()) return;
  const bool is_months =
      entry->Name() == kBackupRetention && !AssignSetting(absl::StrCat(count * 31, "d"), entry);
  entry->error = absl::StrCat(entry->Name(), ": the stored value ", stored,
                              " is ambiguous, because an earlier release also stored ", count,
                              "M that way. It counts ", is_months ? "months" : "minutes",
                              " until you set it again, to ", count, "m or to ", count * 30, "d");
}

// Returns the canonical spelling of a size, a duration or a choice, which is what the cluster stores and lists.
std::string NormalizeQuantity(NamedOption entry, const std::string& value) {
  if (entry.field == nullptr) return value;
  const OptionType::Kind kind = ParseOptionType(entry.field->type).value_or(OptionType{}).kind;
  if (kind != OptionType::Kind::kBytes && kind != OptionType::Kind::kDuration &&
      kind != OptionType::Kind::kEnum) {
    return value;
  }
  if (AssignSetting(value, &entry)) return value;
  const uint64_t minutes = ParseDoubtfulMinutes(entry, entry.Value());
  return minutes == 0 ? entry.Value() : absl::StrCat(minutes * 60, "s");
}

// `entry` has the value of a new setting.
std::optional<std::string> FindAmbiguity(const NamedOption& entry) {
  const Option& option = entry.option;
  const bool is_path = std::string_view(entry.field->type) == "path" || IsPathName(option.key);
  for (const std::string& value : option.values) {
    if (auto reason = FindAmbiguousQuantity(entry.field->type, option.literal, value)) return reason;
    if (auto reason = FindAmbiguousPath(value, is_path)) return reason;
  }
  return std::nullopt;
}

void FollowRequestLimit(OptionTable* table) {
  const std::string limit = std::to_string(NumberOf(*table, kRequestLimit));
  for (NamedOption& entry : *table) {
    if (!entry.follows_request_limit || entry.source == OptionSource::kCluster) continue;
    NamedOption following = entry;
    entry.error = AssignSetting(limit, &following).value_or("");
    entry.option.values = std::move(following.option.values);
  }
}

}  // namespace

OptionTable OverlaySettings(OptionTable own, const core::ClusterSettings& stored_settings) {
  const core::ClusterSettings settings = RenameByIssuer(own, stored_settings);
  for (const auto& [name, value] : settings) {
    NamedOption* const entry = FindOption(&own, name);
    if (entry == nullptr || entry->liveness != Liveness::kCluster) continue;
    const StoredSetting stored =
        entry->authority.empty() ? StoredSetting{value, ""} : SplitStoredSetting(value);
    entry->error = AssignSetting(stored.value, entry).value_or("");
    ResolveDoubtfulMinutes(stored.value, entry);
  }
  for (const auto& [name, value] : settings) {
    for (const std::string& option : ListDoubtfulOptions(own, settings, name))
      FindOption(&own, option)->error = ExplainDoubt(name, option);
  }
  ChooseCompaction(&own);
  FollowRequestLimit(&own);
  return own;
}

OptionTable OverlayIgnoredSettings(OptionTable own, core::ClusterSettings settings) {
  const auto turn_off = [&](const char* name) {
    NamedOption& entry = *FindOption(&own, name);
    entry.option.values = {"0"};
    entry.source = OptionSource::kFlag;
  };
  if (settings.contains(kQuota)) turn_off(kQuota);
  if (settings.contains(kHistoryKept) || settings.contains(kRevisionsKept)) {
    turn_off(kHistoryKept);
    turn_off(kRevisionsKept);
  }
  std::erase_if(settings, [&](const auto& setting) {
    const NamedOption* const entry = FindOption(own, setting.first);
    return entry == nullptr || !entry->is_safeguard;
  });
  return OverlaySettings(std::move(own), settings);
}

std::string BindToAuthority(const OptionTable& own, const std::string& name, const std::string& value) {
  const NamedOption* const entry = FindOption(own, name);
  if (entry == nullptr) return value;
  std::string stored = NormalizeQuantity(*entry, value);
  if (entry->authority.empty()) return stored;
  if (NamedOption list = *entry; list.option.is_list && !AssignSetting(value, &list)) stored = list.Value();
  return BindToIssuer(own, *entry, std::move(stored));
}

std::optional<std::string> FindStoredFault(const OptionTable& own, const core::ClusterSettings& settings,
                                           const std::string& name) {
  const std::vector<std::string> doubtful = ListDoubtfulOptions(own, settings, name);
  if (!doubtful.empty()) return ExplainDoubt(name, doubtful.front());
  return HasSectionOf(own, name) ? FindNameFault(own, name) : std::nullopt;
}

bool HasSectionOf(const OptionTable& table, const std::string& name) {
  const std::string section = name.substr(0, name.find('.'));
  return std::ranges::count(table, section, &NamedOption::section) != 0;
}

std::optional<std::string> FindNameFault(const OptionTable& table, const std::string& name) {
  if (const NamedOption* const entry = FindOption(table, name)) {
    if (entry->liveness == Liveness::kCluster) return std::nullopt;
    const char* const step = entry->liveness == Liveness::kReload ? "reload" : "restart";
    const char* const reason = entry->option.is_secret ? "is a secret, and secrets cannot be cluster settings"
                                                       : "is not a cluster setting";
    return absl::StrCat(name, " ", reason, ". Change it in each member's configuration file, and ", step,
                        " the members");
  }
  std::vector<std::string> names;
  std::string suggestion;
  for (const NamedOption& entry : table) {
    if (entry.liveness != Liveness::kCluster) continue;
    names.push_back(entry.Name());
    // The section may be left out or wrong, as in "quota_bytes" or "observer.log".
    if (suggestion.empty() && name.substr(name.rfind('.') + 1) == entry.option.key) {
      suggestion = absl::StrCat(", did you mean \"", entry.Name(), "\"?");
    }
  }
  if (std::string nearest = DidYouMean(name, names); !nearest.empty()) suggestion = std::move(nearest);
  RawValue quoted;
  quoted.kind = RawValue::Kind::kString;
  quoted.text = name;
  const bool may_be_elsewhere = name.find('.') != std::string::npos && !HasSectionOf(table, name);
  return absl::StrCat("unknown setting ", quoted.Shown(), suggestion.empty() ? "." : suggestion,
                      may_be_elsewhere
                          ? " To set a plugin's option, connect to a member that runs the plugin."
                          : " Run `keywayctl settings list` to see the names.");
}

std::optional<std::string> FindSettingFault(const OptionTable& own, const core::ClusterSettings& current,
                                            const std::string& name, const std::string& value) {
  if (std::optional<std::string> fault = FindNameFault(own, name)) return fault;
  NamedOption entry = *FindOption(own, name);
  if (entry.option.is_list && value.empty()) {
    return absl::StrCat(name, ": the value is empty. To set an empty list, write []");
  }
  if (std::optional<std::string> fault = AssignSetting(value, &entry)) return fault;
  if (const std::optional<std::string> reason = FindAmbiguity(entry)) return name + ": " + *reason;
  if ((name != kHistoryKept && name != kRevisionsKept) || entry.option.values.front() == "0")
    return std::nullopt;
  const auto stored = current.find(name == kHistoryKept ? kRevisionsKept : kHistoryKept);
  if (stored == current.end()) return std::nullopt;
  NamedOption other = *FindOption(own, stored->first);
  if (AssignSetting(stored->second, &other) || other.option.values.front() == "0") return std::nullopt;
  return absl::StrCat(name, ": the cluster already compacts by ", stored->first,
                      ", and only one of the two can be set. Run `keywayctl settings reset ", stored->first,
                      "` first");
}

std::string ShowSetting(const OptionTable& table, const std::string& name, const std::string& stored) {
  std::string value = SplitStoredSetting(stored).value;
  const NamedOption* const found = FindOption(table, name);
  if (found == nullptr || found->field == nullptr) return value;
  if (found->option.is_secret) return found->Value();
  NamedOption entry = *found;
  return AssignSetting(value, &entry) ? value : entry.Value();
}

core::LiveOptions KernelOptionsOf(const OptionTable& table) {
  return {.request_bytes_max = NumberOf(table, kRequestLimit),
          .txn_ops_max = NumberOf(table, "limits.txn_ops_max"),
          .quota_bytes = NumberOf(table, "limits.quota_bytes"),
          .history_kept_ms = NumberOf(table, kHistoryKept),
          .revisions_kept = NumberOf(table, kRevisionsKept),
          .slow_request_ms = NumberOf(table, "node.slow_request"),
          .disarms_space_alarm = FindOption(table, "limits.auto_disarm")->option.values.front() == "true",
          .follows_progress = FindOption(table, "node.follow_progress")->option.values.front() == "true"};
}

uint32_t LogLevelOf(const OptionTable& table) {
  return ParseLogLevel(FindOption(table, "node.log_level")->option.values.front());
}

}  // namespace keyway
