// SPDX-License-Identifier: Apache-2.0
#include "host/live/settings_json.h"

#include "absl/strings/str_cat.h"
#include "host/live/overlay.h"
#include "text/quote_json.h"

namespace keyway {
namespace {

constexpr char kHiddenJson[] = R"("***")";
constexpr char kHiddenErrorJson[] = R"("only root can see the reason")";

std::string QuoteValue(const std::string& value, bool is_visible) {
  return is_visible ? QuoteJson(value) : kHiddenJson;
}

std::string QuoteError(const std::string& error, bool is_visible) {
  return is_visible ? QuoteJson(error) : kHiddenErrorJson;
}

std::string FormatChanges(const std::vector<OptionChange>& changes, bool is_for_admin) {
  std::vector<std::string> objects;
  objects.reserve(changes.size());
  for (const OptionChange& change : changes) {
    objects.push_back(absl::StrCat(R"({"name":)", QuoteJson(change.name), R"(,"old":)",
                                   QuoteValue(change.old_value, is_for_admin), R"(,"new":)",
                                   QuoteValue(change.new_value, is_for_admin), "}"));
  }
  return JoinJsonArray(objects);
}

std::string FormatReload(const ReloadReport& reload, bool is_for_admin) {
  std::vector<std::string> errors;
  errors.reserve(reload.errors.size());
  for (const std::string& error : reload.errors) errors.push_back(QuoteError(error, is_for_admin));
  return absl::StrCat(R"({"ok":)", errors.empty() ? "true" : "false", R"(,"time_ms":)", reload.time_ms,
                      R"(,"errors":)", JoinJsonArray(errors), R"(,"applied":)",
                      FormatChanges(reload.applied, is_for_admin), R"(,"overridden":)",
                      FormatChanges(reload.overridden, is_for_admin), "}");
}

// An API plugin that does not follow the request limit keeps that setting from taking full effect.
std::string FindErrorOf(const NamedOption& entry, const OptionTable& in_force) {
  if (!entry.error.empty() || entry.Name() != "limits.request_bytes_max") return entry.error;
  for (const NamedOption& other : in_force) {
    if (other.follows_request_limit && !other.error.empty()) return other.error;
  }
  return "";
}

std::string FormatOption(const MemberSettings& settings, size_t index, bool is_for_admin) {
  const NamedOption& entry = settings.in_force[index];
  const bool is_visible = is_for_admin || !entry.plugin;
  std::string json = absl::StrCat(
      R"({"name":)", QuoteJson(entry.Name()), R"(,"type":)", QuoteJson(entry.field->type),
      R"(,"description":)", QuoteJson(entry.field->doc == nullptr ? "" : entry.field->doc), R"(,"value":)",
      QuoteValue(entry.Value(), is_visible), R"(,"source":")", SourceName(entry.source), R"(","file_value":)",
      QuoteValue(settings.own[index].Value(), is_visible));
  if (const auto stored = settings.stored.find(entry.Name()); stored != settings.stored.end()) {
    absl::StrAppend(&json, R"(,"cluster_value":)",
                    QuoteValue(ShowSetting(settings.own, stored->first, stored->second), is_visible));
  }
  if (const std::string error = FindErrorOf(entry, settings.in_force); !error.empty()) {
    absl::StrAppend(&json, R"(,"error":)", QuoteError(error, is_for_admin));
  }
  return json.append("}");
}

}  // namespace

std::string FormatSettingsJson(const MemberSettings& settings, bool is_for_admin) {
  std::vector<std::string> options, unused;
  for (size_t i = 0; i < settings.in_force.size(); ++i) {
    if (settings.in_force[i].liveness != Liveness::kCluster) continue;
    options.push_back(FormatOption(settings, i, is_for_admin));
  }
  for (const auto& [name, value] : settings.stored) {
    const std::optional<std::string> fault = FindStoredFault(settings.own, settings.stored, name);
    if (!fault && HasSectionOf(settings.own, name)) continue;
    const std::string start = absl::StrCat(R"({"name":)", QuoteJson(name), R"(,"cluster_value":)",
                                           QuoteValue(ShowSetting(settings.own, name, value), is_for_admin));
    if (fault) {
      options.push_back(absl::StrCat(
          start, R"(,"type":"","description":"","value":"","source":"","file_value":"","error":)",
          QuoteJson(*fault), "}"));
    } else {
      unused.push_back(start + "}");
    }
  }
  std::string json =
      absl::StrCat(R"({"config_file":)", QuoteValue(settings.config_file, is_for_admin),
                   R"(,"ignores_cluster_settings":)", settings.ignores_cluster_settings ? "true" : "false",
                   R"(,"options":)", JoinJsonArray(options), R"(,"unused":)", JoinJsonArray(unused),
                   R"(,"pending_restart":)", FormatChanges(settings.pending_restart, is_for_admin));
  if (settings.last_reload) {
    absl::StrAppend(&json, R"(,"last_reload":)", FormatReload(*settings.last_reload, is_for_admin));
  }
  return json.append("}");
}

}  // namespace keyway
