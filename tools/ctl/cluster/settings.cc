// SPDX-License-Identifier: Apache-2.0
#include "cluster/settings.h"

#include <algorithm>
#include <cstdio>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "client/endpoints.h"
#include "client/own_calls.h"
#include "cluster/checked_change.h"
#include "cluster/quota.h"
#include "cluster/rate_limits.h"
#include "doctor/settings.h"
#include "keyway/abi.h"
#include "output/quoting.h"
#include "output/result.h"
#include "output/show.h"

namespace keyway::ctl {
namespace {

using SettingList = keywaypb::ListSettingsResponse;
using ReloadAnswer = Answer<keywaypb::ReloadResponse>;

constexpr Method<keywaypb::SetSettingRequest, keywaypb::SetSettingResponse> kSetSetting{
    "/keywaypb.Settings/SetSetting"};
constexpr Method<keywaypb::ResetSettingRequest, keywaypb::ResetSettingResponse> kResetSetting{
    "/keywaypb.Settings/ResetSetting"};
constexpr Method<keywaypb::ReloadRequest, keywaypb::ReloadResponse> kReload{"/keywaypb.Settings/Reload"};

constexpr std::string_view kMaskedSecret = "***";  // A member shows this for the value of a secret option.
constexpr const char* kDashHint = "If the value starts with a dash, put -- before the name";

// Escapes text that could control the terminal. Quotes alone need no escaping, so that a list can be copied as it is.
std::string ShowSettingText(const std::string& text) {
  std::string rest = text;
  std::erase_if(rest, [](char c) { return c == '"' || c == '\\'; });
  return QuoteForTerminal(rest) == rest ? text : QuoteForTerminal(text);
}

std::string ExplainSettingsError(const Client& client) {
  return ExplainOwnCall(client,
                        "cannot change options while it runs. Change its configuration and restart it");
}

// Skips the endpoints that lack the RPC, because some members may be older than others during an upgrade.
int CallSettingsService(const Context& context, const std::function<int(Client*)>& call) {
  std::vector<std::string> endpoints = context.flags.endpoints;
  while (true) {
    Client client(context, endpoints);
    const int code = call(&client);
    if (code == kOk) return kOk;
    const bool is_skipped =
        client.status().code == KW_UNIMPLEMENTED && std::erase(endpoints, client.endpoint()) != 0;
    if (!is_skipped || endpoints.empty()) return Fail(code, ExplainSettingsError(client));
  }
}

// Adds a row for each combination of value and source that some member has.
void AddSettingRows(const SettingList& list, const keywaypb::Setting& setting, Table* table) {
  const auto show = [&](const std::string& value) {
    return setting.is_hidden() ? "(needs root)" : ShowSettingText(value);
  };
  const std::string name = ShowSettingText(setting.name());
  std::map<std::pair<std::string, std::string>, std::vector<std::string>> groups;
  bool is_in_force = false;
  for (const keywaypb::MemberSetting& member : setting.members()) {
    if (member.source().empty()) continue;  // The member does not know the option.
    is_in_force = is_in_force || member.source() == "cluster";
    groups[{member.value(), member.source()}].push_back(
        ShowSettingText(doctor::FindMemberName(list, member.member_id())));
  }
  if (setting.is_set() && !is_in_force) table->Add({name, show(setting.cluster_value()), "cluster", "none"});
  for (const auto& [state, names] : groups) {
    const bool is_all = std::cmp_equal(names.size(), list.members_size());
    table->Add({name, show(state.first), state.second, is_all ? "all" : Joined(names, " ")});
  }
}

std::vector<std::string> ListSettingNotes(const SettingList& list) {
  std::vector<std::string> notes;
  for (const keywaypb::MemberConfig& member : list.members()) {
    if (member.error().empty()) continue;
    notes.push_back(doctor::FindMemberName(list, member.id()) + " is not listed: " + member.error());
  }
  const doctor::Survey no_members;
  doctor::Diagnosis diagnosis(no_members);
  doctor::CheckSettings(list, &diagnosis);
  for (const keywaypb::Finding& finding : diagnosis.Finish().findings)
    notes.push_back(finding.member() + " " + finding.finding());
  return notes;
}

// Limits and quotas also apply to the whole cluster, but have commands of their own.
void PrintRuleCounts(const Context& context) {
  const auto limits = ReadLimitRules(context);
  if (!limits.has_value()) return;
  std::vector<std::string> parts;
  const auto add = [&](int64_t count, const std::string& noun) {
    if (count == 0) return;
    parts.push_back(std::to_string(count) + " " + noun + (count == 1 ? " rule" : " rules") + " (`keywayctl " +
                    noun + " list`)");
  };
  add(std::ranges::count(limits->limits(), false, &keywaypb::Limit::is_expired), "limit");
  if (const auto quotas = ReadQuotaRules(context); quotas.has_value()) add(quotas->quotas_size(), "quota");
  if (!parts.empty()) PrintLine("The cluster also has " + Joined(parts, " and ") + ".");
}

int RunSettingsList(const Context& context, const Arguments& arguments) {
  if (!arguments.empty()) return Fail(kBadArguments, "settings list command accepts no arguments");
  SettingList list;
  const auto call = [&](Client* client) {
    return client->Call(kListSettings, keywaypb::ListSettingsRequest(), &list);
  };
  // Even the report of the member that responds can be late. An empty list would suggest that nothing is set.
  constexpr int kAttemptsMax = 5;
  for (int attempt = 0; attempt < kAttemptsMax && list.settings().empty(); ++attempt) {
    if (const int code = CallSettingsService(context, call); code != kOk) return code;
  }
  if (list.settings().empty()) {
    return Fail(kError,
                "no member reported its settings. The members may be overloaded: run the command again (" +
                    Joined(ListSettingNotes(list), "; ") + ")");
  }
  return Show(context, list, [&] {
    Table table({"NAME", "VALUE", "SOURCE", "MEMBERS"});
    for (const keywaypb::Setting& setting : list.settings()) AddSettingRows(list, setting, &table);
    Print(context.flags.wants_table(true) ? table.ToString() : table.ToLines());
    for (const std::string& note : ListSettingNotes(list)) PrintLine(ShowSettingText(note));
    if (context.flags.wants_table(true)) PrintRuleCounts(context);
  });
}

// Returns the cluster's settings by name, with all acknowledged changes, or nothing if the member cannot prove that.
std::optional<std::map<std::string, std::string>> ReadCurrentSettings(Client* client) {
  etcdserverpb::MemberListRequest barrier;
  barrier.set_linearizable(true);
  etcdserverpb::MemberListResponse members;
  SettingList list;
  if (client->Call(kMemberList, barrier, &members) != kOk ||
      client->Call(kListSettings, keywaypb::ListSettingsRequest(), &list) != kOk)
    return std::nullopt;
  const uint64_t current_id = members.header().member_id();
  const auto report = std::ranges::find(list.members(), current_id, &keywaypb::MemberConfig::id);
  if (report == list.members().end() || !report->error().empty()) return std::nullopt;
  std::map<std::string, std::string> values;
  for (const keywaypb::Setting& setting : list.settings()) {
    if (!setting.is_set()) continue;
    if (setting.is_hidden()) return std::nullopt;
    values[setting.name()] = setting.cluster_value();
  }
  return values;
}

// Only a member can parse a value, so this sends the change in any case, and compares the settings before and after it.
template <typename Request, typename Response>
int ChangeSetting(const Context& context, const Method<Request, Response>& method, const Request& request,
                  bool is_confirmed, Response* response, bool* has_changed) {
  return CallSettingsService(context, [&](Client* client) {
    if (const int code = client->Connect(); code != kOk) return code;
    const auto before = ReadCurrentSettings(client);
    if (const int code = CallChecked(client, method, request, response, is_confirmed); code != kOk)
      return code;
    // A secret is masked, so another one would look the same.
    const bool is_secret =
        before && before->contains(request.name()) && before->at(request.name()) == kMaskedSecret;
    *has_changed = !before || is_secret || before != ReadCurrentSettings(client);
    RecordChange(*has_changed);
    return static_cast<int>(kOk);
  });
}

int RunSettingsSet(const Context& context, bool is_confirmed, const Arguments& arguments) {
  if (arguments.size() != 2) {
    return Fail(kBadArguments,
                std::string("settings set needs a name and one value, as in `settings set limits.quota_bytes "
                            "8GiB`. Quote a value that has spaces. ") +
                    kDashHint);
  }
  if (context.flags.write_out == "fields") return FailForm(context.flags);
  keywaypb::SetSettingRequest request;
  request.set_name(arguments[0]);
  request.set_value(arguments[1]);
  keywaypb::SetSettingResponse response;
  bool has_changed = false;
  if (const int code = ChangeSetting(context, kSetSetting, request, is_confirmed, &response, &has_changed);
      code != kOk)
    return code;
  return Show(context, response, [&] {
    const std::string value = ShowSettingText(arguments[1]);
    PrintLine(has_changed ? "Set " + arguments[0] + " to " + value + " for the cluster."
                          : "The cluster setting " + arguments[0] + " is already " + value + ".");
  });
}

int RunSettingsReset(const Context& context, bool is_confirmed, const Arguments& arguments) {
  if (arguments.size() != 1)
    return Fail(kBadArguments, "settings reset needs one argument, the setting's name");
  if (context.flags.write_out == "fields") return FailForm(context.flags);
  keywaypb::ResetSettingRequest request;
  request.set_name(arguments[0]);
  keywaypb::ResetSettingResponse response;
  bool has_changed = false;
  if (const int code = ChangeSetting(context, kResetSetting, request, is_confirmed, &response, &has_changed);
      code != kOk)
    return code;
  return Show(context, response, [&] {
    const std::string name = ShowSettingText(arguments[0]);
    PrintLine(has_changed
                  ? "Reset " + name + ". Each member uses its own configuration again."
                  : "The cluster has no setting " + name + ". Each member uses its own configuration.");
  });
}

void PrintReloadLines(const ReloadAnswer& answer) {
  const keywaypb::ReloadResponse& reload = answer.response;
  const bool is_unchanged = reload.applied().empty() && reload.pending_restart().empty();
  PrintLine("Reloaded " + answer.endpoint + (is_unchanged ? ". No option changed." : "."));
  if (!reload.applied().empty()) PrintLine("    Applied: " + Joined(reload.applied(), ", "));
  if (!reload.pending_restart().empty())
    PrintLine("    Waiting for a restart: " + Joined(reload.pending_restart(), ", "));
  for (const std::string& warning : reload.warnings()) PrintLine("    Warning: " + ShowSettingText(warning));
}

void PrintReloads(const Flags& flags, const std::vector<ReloadAnswer>& answers) {
  Json json = Json::array();
  Table table({"ENDPOINT", "APPLIED", "WAITING FOR A RESTART", "WARNINGS"});
  for (const ReloadAnswer& answer : answers) {
    if (answer.code != kOk) {
      json.push_back({{"endpoint", answer.endpoint}, {"error", answer.error}});
      continue;
    }
    const keywaypb::ReloadResponse& reload = answer.response;
    json.push_back({{"endpoint", answer.endpoint}, {"reload", ToJson(reload)}});
    table.Add({answer.endpoint, Joined(reload.applied(), " "), Joined(reload.pending_restart(), " "),
               ShowSettingText(Joined(reload.warnings(), " "))});
    if (!flags.is_json() && !flags.wants_table(false)) PrintReloadLines(answer);
  }
  if (flags.is_json()) PrintJson({{"endpoints", json}});
  if (flags.wants_table(false)) Print(table.ToString());
}

int RunReload(const Context& context, bool of_cluster, const Arguments& arguments) {
  if (!arguments.empty())
    return Fail(kBadArguments, "reload accepts no arguments: choose members with --endpoints or --cluster");
  const Flags& flags = context.flags;
  if (flags.write_out == "fields" || flags.write_out == "protobuf") return FailForm(flags);
  std::vector<std::string> endpoints;
  if (const int code = ListEndpoints(context, of_cluster, &endpoints); code != kOk) return code;
  if (endpoints.empty()) return Fail(kBadArguments, "no endpoints were given: set --endpoints");
  std::vector<ReloadAnswer> answers;
  for (const std::string& endpoint : endpoints) {
    Client client(context, {endpoint});
    ReloadAnswer& answer = answers.emplace_back();
    answer.endpoint = endpoint;
    answer.code = client.Call(kReload, keywaypb::ReloadRequest(), &answer.response);
    if (answer.code != kOk) answer.error = ExplainSettingsError(client);
    RecordChange(!answer.response.applied().empty());
  }
  PrintReloads(flags, answers);
  std::fflush(stdout);
  int code = kOk;
  for (const ReloadAnswer& answer : answers) {
    if (answer.code != kOk) code = Fail(kError, "cannot reload " + answer.endpoint + ": " + answer.error);
  }
  return code;
}

}  // namespace

void AddSettingsCommands(Command* root, const Context* context) {
  // Completion must not wait for a server or ask for a password, so it offers only the options that every node has.
  const std::vector<std::string> names = {
      "compaction.history_kept",  "compaction.revisions_kept", "limits.auto_disarm",   "limits.quota_bytes",
      "limits.request_bytes_max", "limits.txn_ops_max",        "node.follow_progress", "node.log_level",
      "node.slow_request"};
  const auto is_confirmed = std::make_shared<bool>(false);
  Command* const settings = root->Add("settings", "Change options on all members without a restart");
  settings
      ->Add("list", "List the live options, with their values and sources on all members",
            [=](const Arguments& arguments) { return RunSettingsList(AllowLocalLogin(*context), arguments); })
      ->Explain(
          "An option has several rows if members differ. The command needs no leader, and names the members "
          "that it\ncannot reach. Only root sees the values of plugins' options.");
  Command* const set =
      settings->Add("set <name> <value>", "Override an option on all members",
                    [=](const Arguments& words) { return RunSettingsSet(*context, *is_confirmed, words); });
  AddYesFlag(set, is_confirmed.get())->SetOutput(Command::Output::kResult);
  set->OfferFirstArguments(names);
  set->SetUnknownFlagHint(kDashHint);
  set->Explain(
      "The value has the syntax of the configuration file, and quotes are optional: `settings set "
      "limits.quota_bytes 8GiB`.\nThe command needs the role root. See "
      "/usr/share/doc/keyway/operate/settings.md.");
  Command* const reset = settings->Add(
      "reset <name>", "Remove a cluster setting, so that each member uses its own configuration",
      [=](const Arguments& words) { return RunSettingsReset(*context, *is_confirmed, words); });
  AddYesFlag(reset, is_confirmed.get())->SetOutput(Command::Output::kResult)->OfferFirstArguments(names);

  const auto of_cluster = std::make_shared<bool>(false);
  root->Add("reload", "Make members read their configuration files again",
            [=](const Arguments& arguments) { return RunReload(*context, *of_cluster, arguments); })
      ->SetOutput(Command::Output::kResult)
      ->Add("cluster", of_cluster.get(), "Reload all members of the cluster instead of only --endpoints.")
      ->Explain(
          "Live options apply at once, and other changes wait for a restart. A member with an invalid file "
          "changes\nnothing, and the exit status is then 1. The command needs the role root.");
}

}  // namespace keyway::ctl
